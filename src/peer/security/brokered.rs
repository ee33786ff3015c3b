//! Authenticates the nodes behind a message broker, with the same token and certificates as on a direct link.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use rustls::{ClientConfig, ServerConfig};
use weft_actors::link::broker::security::{AnonymousTls, LinkSecurity};
use weft_actors::link::broker::stream::BrokerStream;
use weft_actors::metrics;
use weft_actors::ports::PeerError;
use weft_core::transport::link::handshake::LocalIdentity;
use weft_core::transport::link::message::{Hello, Purpose};

use super::{PeerSecurity, tell_why, tls, token};

/// Returns the `host:port` that a node has at its own site, or `None` if the node is unknown.
pub type AdvertisedAddressOf = Arc<dyn Fn(&str) -> Option<String> + Send + Sync>;

/// This node's credentials on the connections through a broker.
pub struct BrokerSecurity {
    security: PeerSecurity,
    own: LocalIdentity,
    address_of: AdvertisedAddressOf,
    /// It applies if `[tls]` is not set.
    anonymous: AnonymousTls,
}

impl BrokerSecurity {
    /// `security` must have a token. Otherwise no connection is authenticated.
    pub fn new(
        security: PeerSecurity,
        own: LocalIdentity,
        address_of: AdvertisedAddressOf,
    ) -> BrokerSecurity {
        BrokerSecurity { security, own, address_of, anonymous: AnonymousTls::generate() }
    }
}

impl LinkSecurity for BrokerSecurity {
    fn key(&self, purpose: &str) -> [u8; 32] {
        self.security.keys(purpose).first().copied().unwrap_or_else(rand::random)
    }

    /// As on a direct link, a node's certificate must match the host of its peer address.
    fn client(&self, node: &str) -> Result<(Arc<ClientConfig>, String), PeerError> {
        let secrets = self.security.secrets();
        let Some(sides) = &secrets.tls else {
            return Ok((self.anonymous.client.clone(), AnonymousTls::HOST.to_owned()));
        };
        let unknown = || PeerError::Unreachable(format!("node {node} is not known at this site yet"));
        let address = (self.address_of)(node).ok_or_else(unknown)?;
        // The first packet is not encrypted, and must not show host names to the broker.
        let mut client = ClientConfig::clone(sides.client_config());
        client.enable_sni = false;
        Ok((Arc::new(client), tls::host_of(&address).to_owned()))
    }

    fn server(&self) -> Arc<ServerConfig> {
        let secrets = self.security.secrets();
        secrets.tls.as_ref().map_or(&self.anonymous.server, tls::TlsSides::server_config).clone()
    }

    fn prove<'a>(
        &'a self,
        mut stream: BrokerStream,
        binding: [u8; 32],
        node: &'a str,
    ) -> BoxFuture<'a, Result<(), PeerError>> {
        async move {
            let secrets = self.security.secrets();
            let no_token = || PeerError::Refused("a message broker requires token_file".to_owned());
            let tokens = secrets.tokens.as_ref().ok_or_else(no_token)?;
            let (cluster, own) = (self.own.cluster.clone(), self.own.node.clone());
            let hello = Hello { protocol: self.own.protocol, cluster, node: own, purpose: Purpose::Status };
            let called = token::call(&mut stream, tokens.own(), &binding, &hello).await?;
            // The names in a message's header are not protected, so the broker could redirect it to another node.
            if called != node {
                return Err(PeerError::Refused(format!(
                    "the broker delivered the messages for {node} to {called}"
                )));
            }
            Ok(())
        }
        .boxed()
    }

    fn verify(&self, mut stream: BrokerStream, binding: [u8; 32]) -> BoxFuture<'_, bool> {
        async move {
            let secrets = self.security.secrets();
            let Some(tokens) = &secrets.tokens else { return false };
            let Err(cause) = token::receive(&mut stream, tokens, &binding, &self.own).await else {
                return true;
            };
            metrics::LINK_STRANGERS.counter(&[("reason", cause.label())]).increment(1);
            tracing::debug!(%cause, "refused a connection through a message broker");
            tell_why(stream, &cause).await;
            false
        }
        .boxed()
    }
}
