//! Mutual TLS between nodes. Each node presents a certificate that is signed by a CA which the other trusts.

use std::io;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::ServerName;
use rustls::server::WebPkiClientVerifier;
use rustls::version::TLS13;
use rustls::{AlertDescription, CertificateError, ClientConfig, Error, ServerConfig};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};
use weft_actors::link::broker::security::BINDING_LABEL;

use super::{SecureStream, SecurityError};
use crate::cause::of_tls;
use crate::config::{ConfigProblem, TlsFiles};
use crate::peer::pem;

/// First byte of a TLS connection: a record of the handshake (RFC 8446, 5.1).
const HANDSHAKE: u8 = 22;
/// The byte that the server sends once it has accepted the client's certificate.
const TAKEN: u8 = 1;

/// A TLS problem between two nodes, worded as a statement about the other node.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum TlsFault {
    #[error("the other node does not use TLS; set [tls] on both nodes")]
    Plain,
    #[error("{0:?} cannot be checked against a certificate; use a host name or an IP address")]
    NoName(String),
    #[error(
        "the other node's certificate is not signed by a CA in tls.ca; sign the certificates of all nodes with the \
         same CA"
    )]
    UnknownAuthority,
    #[error(
        "the other node's certificate has expired; replace the file tls.cert on that node, which needs no restart"
    )]
    Expired,
    #[error("the other node's certificate is not valid yet; compare the clocks of both machines")]
    NotYetValid,
    #[error(
        "the other node's certificate does not match the name or address used to reach it{0}; issue a certificate \
         that does"
    )]
    OtherName(String),
    #[error(
        "the other node's certificate is not valid for both clients and servers; issue one with the extended key \
         usages clientAuth and serverAuth"
    )]
    OtherPurpose,
    #[error("the other node rejects this node's certificate: {0}")]
    RefusesOurs(&'static str),
    #[error("TLS failed: {0}")]
    Other(Error),
}

impl TlsFault {
    /// Extracts the TLS problem from an I/O error of a TLS stream.
    pub(super) fn within(error: &io::Error) -> Option<TlsFault> {
        of_tls(error).map(TlsFault::of)
    }

    fn of(error: &Error) -> TlsFault {
        match error {
            Error::InvalidMessage(_) => TlsFault::Plain,
            Error::InvalidCertificate(error) => TlsFault::of_certificate(error),
            Error::NoCertificatesPresented => TlsFault::UnknownAuthority,
            Error::AlertReceived(alert) => match alert {
                AlertDescription::UnknownCA | AlertDescription::DecryptError => TlsFault::RefusesOurs(
                    "it is not signed by a CA in that node's tls.ca; sign the certificates of all nodes with the \
                     same CA",
                ),
                AlertDescription::CertificateExpired => TlsFault::RefusesOurs(
                    "it has expired or is not valid yet; replace the file tls.cert on this node",
                ),
                AlertDescription::BadCertificate => {
                    TlsFault::RefusesOurs("it does not match the name or address used to reach this node")
                }
                AlertDescription::UnsupportedCertificate => {
                    TlsFault::RefusesOurs("it lacks the extended key usage clientAuth or serverAuth")
                }
                _ => TlsFault::Other(error.clone()),
            },
            _ => TlsFault::Other(error.clone()),
        }
    }

    fn of_certificate(error: &CertificateError) -> TlsFault {
        match error {
            // A bad signature means that another CA has the same name.
            CertificateError::UnknownIssuer | CertificateError::BadSignature => TlsFault::UnknownAuthority,
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => TlsFault::Expired,
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                TlsFault::NotYetValid
            }
            CertificateError::NotValidForName => TlsFault::OtherName(String::new()),
            CertificateError::NotValidForNameContext { presented, .. } => {
                TlsFault::OtherName(format!(" (it is for {})", presented.join(", ")))
            }
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
                TlsFault::OtherPurpose
            }
            other => TlsFault::Other(Error::InvalidCertificate(other.clone())),
        }
    }
}

/// A stream, and the exported secret that only its two ends know.
type Bound = (SecureStream, Vec<u8>);

/// This node's TLS settings as a client and as a server.
pub(super) struct TlsSides {
    calling: TlsConnector,
    called: TlsAcceptor,
}

impl TlsSides {
    /// Builds the settings. Only TLS 1.3 is enabled, because both ends are Weft. Sessions are never resumed,
    /// because that would not notice an expired certificate or a removed CA.
    pub fn read(files: &TlsFiles) -> Result<TlsSides, ConfigProblem> {
        let provider: Arc<CryptoProvider> = Arc::new(ring::default_provider());
        let authorities = Arc::new(pem::authorities(&files.ca)?);
        let chain = pem::certificates(&files.cert)?;
        let key = pem::private_key(&files.key)?;
        let refused = |error: Error| match error {
            Error::InconsistentKeys(_) => {
                pem::unfit(&files.key, &"the private key does not match the certificate in tls.cert")
            }
            other => pem::unfit(&files.cert, &other),
        };

        let mut calling = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])
            .map_err(refused)?
            .with_root_certificates(authorities.clone())
            .with_client_auth_cert(chain.clone(), key.clone_key())
            .map_err(refused)?;
        calling.resumption = Resumption::disabled();

        let verifier = WebPkiClientVerifier::builder_with_provider(authorities, provider.clone())
            .build()
            .map_err(|error| pem::unfit(&files.ca, &error))?;
        let mut called = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .map_err(refused)?
            .with_client_cert_verifier(verifier)
            .with_single_cert(chain, key)
            .map_err(refused)?;
        called.send_tls13_tickets = 0;
        Ok(TlsSides { calling: Arc::new(calling).into(), called: Arc::new(called).into() })
    }

    pub fn client_config(&self) -> &Arc<ClientConfig> {
        self.calling.config()
    }

    pub fn server_config(&self) -> &Arc<ServerConfig> {
        self.called.config()
    }

    /// Connects as the client. The server's certificate must match the host of `address`.
    pub async fn call(&self, stream: TcpStream, address: &str) -> Result<Bound, SecurityError> {
        let host = host_of(address);
        let name = ServerName::try_from(host.to_owned()).map_err(|_| TlsFault::NoName(host.to_owned()))?;
        let mut stream = self.calling.connect(name, stream).await?;
        // The client's handshake ends before the server has checked the client's certificate. Waiting for
        // this byte makes a refusal show up now, instead of in some later read.
        stream.read_u8().await?;
        let binding = stream.get_ref().1.export_keying_material(vec![0; 32], BINDING_LABEL, None);
        Ok((Box::new(stream), binding.map_err(TlsFault::Other)?))
    }

    /// Accepts a connection as the server.
    pub async fn receive(&self, stream: TcpStream) -> Result<Bound, SecurityError> {
        let mut stream = self.called.accept(stream).await?;
        stream.write_u8(TAKEN).await?;
        stream.flush().await?;
        let binding = stream.get_ref().1.export_keying_material(vec![0; 32], BINDING_LABEL, None);
        Ok((Box::new(stream), binding.map_err(TlsFault::Other)?))
    }
}

/// The host of a `host:port`, without the brackets of an IPv6 address.
pub(super) fn host_of(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']')
}

/// Returns whether the incoming bytes are a TLS handshake, without consuming any.
pub(super) async fn begins(stream: &TcpStream) -> Result<bool, SecurityError> {
    let mut first = [0];
    match stream.peek(&mut first).await? {
        0 => Err(SecurityError::Closed),
        _ => Ok(first[0] == HANDSHAKE),
    }
}
