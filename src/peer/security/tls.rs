//! Mutual TLS between nodes: each shows a certificate that an authority of the other has signed.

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

use super::{SecureStream, SecurityError};
use crate::cause::of_tls;
use crate::config::{ConfigProblem, TlsFiles};
use crate::peer::pem;

/// First byte of a TLS connection: a record of the handshake (RFC 8446, 5.1).
const HANDSHAKE: u8 = 22;
/// What the side that was called says once it has taken the other's certificate.
const TAKEN: u8 = 1;
/// Names the value that only both ends of a connection know (RFC 5705).
const BINDING_LABEL: &[u8] = b"EXPORTER-weft-token";

/// What is wrong between the certificates of two nodes, said of the other one.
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
    /// The fault that an error of a TLS stream carries.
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
            // An authority of the same name with another key is another authority.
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

/// A stream, and what its ends alone know.
type Bound = (SecureStream, Vec<u8>);

/// This node as the one that calls and as the one that is called.
pub(super) struct TlsSides {
    calling: TlsConnector,
    called: TlsAcceptor,
}

impl TlsSides {
    /// Both ends are Weft: only TLS 1.3 is spoken. No session is resumed, as that would skip
    /// certificates that expired or lost their authority meanwhile.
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

    /// The calling side. The other's certificate must be for the host of `address`.
    pub async fn call(&self, stream: TcpStream, address: &str) -> Result<Bound, SecurityError> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let name = ServerName::try_from(host.to_owned()).map_err(|_| TlsFault::NoName(host.to_owned()))?;
        let mut stream = self.calling.connect(name, stream).await?;
        // This side's handshake ends before the other has looked at its certificate: without a word from
        // there, a refusal would be met by whoever reads first.
        stream.read_u8().await?;
        let binding = stream.get_ref().1.export_keying_material(vec![0; 32], BINDING_LABEL, None);
        Ok((Box::new(stream), binding.map_err(TlsFault::Other)?))
    }

    /// The side that was called.
    pub async fn receive(&self, stream: TcpStream) -> Result<Bound, SecurityError> {
        let mut stream = self.called.accept(stream).await?;
        stream.write_u8(TAKEN).await?;
        stream.flush().await?;
        let binding = stream.get_ref().1.export_keying_material(vec![0; 32], BINDING_LABEL, None);
        Ok((Box::new(stream), binding.map_err(TlsFault::Other)?))
    }
}

/// Whether what comes is TLS; nothing of it is taken.
pub(super) async fn begins(stream: &TcpStream) -> Result<bool, SecurityError> {
    let mut first = [0];
    match stream.peek(&mut first).await? {
        0 => Err(SecurityError::Closed),
        _ => Ok(first[0] == HANDSHAKE),
    }
}
