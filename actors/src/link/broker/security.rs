//! How nodes authenticate each other through a broker, whose operator is not trusted.
//!
//! QUIC always uses TLS. The proof of the cluster's token covers a secret that only the two ends of the TLS session
//! know, so a broker that puts itself between them cannot pass the proof on. Certificates are therefore optional.

use std::sync::Arc;

use futures::future::BoxFuture;
use quinn::Connection;
use quinn::rustls::client::Resumption;
use quinn::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use quinn::rustls::crypto::ring;
use quinn::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use quinn::rustls::sign::{CertifiedKey, SingleCertAndKey};
use quinn::rustls::version::TLS13;
use quinn::rustls::{ClientConfig, DigitallySignedStruct, Error, ServerConfig, SignatureScheme};

use super::stream::BrokerStream;
use crate::ports::PeerError;

/// The label for exporting a secret that only the two ends of a TLS session know (RFC 5705).
pub const BINDING_LABEL: &[u8] = b"EXPORTER-weft-token";
/// What precedes the 32 bytes of an Ed25519 key in PKCS #8 (RFC 8410, 10.3).
const ED25519_PREFIX: [u8; 16] =
    [0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20];

/// A node's credentials. They are requested for each connection, so they may change. The TLS settings must allow TLS 1.3
/// with its standard cipher suites, and no resumption.
pub trait LinkSecurity: Send + Sync {
    /// Derives a key from the cluster's token.
    fn key(&self, purpose: &str) -> [u8; 32];

    /// Returns the TLS settings for calling `node`, and the host name that its certificate must have.
    ///
    /// # Errors
    /// The host name is not known.
    fn client(&self, node: &str) -> Result<(Arc<ClientConfig>, String), PeerError>;

    fn server(&self) -> Arc<ServerConfig>;

    /// As the caller, proves the token, and checks that the other end is `node` and has it too.
    fn prove<'a>(
        &'a self,
        stream: BrokerStream,
        binding: [u8; 32],
        node: &'a str,
    ) -> BoxFuture<'a, Result<(), PeerError>>;

    /// As the called node, checks the caller's proof and answers it. Returns whether the caller may be served.
    fn verify(&self, stream: BrokerStream, binding: [u8; 32]) -> BoxFuture<'_, bool>;
}

/// Returns the secret to which the proof of the token is bound.
pub(super) fn binding(connection: &Connection) -> [u8; 32] {
    let mut secret = [0; 32];
    connection.export_keying_material(&mut secret, BINDING_LABEL, &[]).expect("TLS can export 32 bytes");
    secret
}

/// TLS settings for nodes without certificates. They encrypt, and leave all authentication to the proof of the token.
#[derive(Clone)]
pub struct AnonymousTls {
    pub client: Arc<ClientConfig>,
    pub server: Arc<ServerConfig>,
}

impl AnonymousTls {
    /// The host name to call. It is neither sent nor checked.
    pub const HOST: &str = "weft";

    /// Generates a throwaway key, because a TLS server must sign its handshake.
    pub fn generate() -> AnonymousTls {
        let provider = Arc::new(ring::default_provider());
        let key = [&ED25519_PREFIX[..], &rand::random::<[u8; 32]>()[..]].concat();
        let key = provider.key_provider.load_private_key(PrivateKeyDer::Pkcs8(key.into()));
        let unread_certificate = CertificateDer::from(vec![0]);
        let key = CertifiedKey::new(vec![unread_certificate], key.expect("any 32 bytes are an Ed25519 key"));
        let mut server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])
            .expect("ring supports TLS 1.3")
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
        server.send_tls13_tickets = 0;
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .expect("ring supports TLS 1.3")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyServer))
            .with_no_client_auth();
        client.resumption = Resumption::disabled();
        client.enable_sni = false;
        AnonymousTls { client: Arc::new(client), server: Arc::new(server) }
    }
}

/// Accepts any server, which must then prove the token.
#[derive(Debug)]
struct AnyServer;

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General("TLS 1.2 is not used between nodes".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ring::default_provider().signature_verification_algorithms.supported_schemes()
    }
}
