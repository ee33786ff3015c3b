//! What both sides of a connection prove to each other before anything is said: certificates, the
//! cluster's token, or both.
//!
//! | file | what |
//! |---|---|
//! | `secrets` | the files of token and certificates, read again when they change |
//! | `tls` | mutual TLS, and what is wrong with a certificate |
//! | `token` | the proof of the cluster's token |

mod secrets;
mod tls;
mod token;

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use weft_actors::link::server::refuse;
use weft_actors::link::stream::{MessageReader, MessageWriter};
use weft_actors::ports::PeerError;
use weft_core::link::codec::TokensDiffer;
use weft_core::link::handshake::{HandshakeRefusal, Own};
use weft_core::link::message::Hello;
use weft_core::link::proof::ClusterTokens;

use super::watched::Watched;
use crate::config::{ConfigError, ConfigProblem, Deployment, SecurityFiles};
use secrets::Secrets;
use tls::TlsFault;

/// Both sides must have proven themselves within this.
const PROOF_MAX: Duration = Duration::from_secs(5);

/// A stream whose other end is known, as far as the configuration asks for it.
pub type SecureStream = Box<dyn ByteStream>;

/// Bytes both ways.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for S {}

/// Why a connection ends before anything was said. Displayed, each is a line about the other node.
#[derive(Debug, thiserror::Error)]
pub enum SecurityError {
    #[error("the connection was closed before the nodes had authenticated each other")]
    Closed,
    #[error("the connection failed: {0}")]
    Io(io::Error),
    #[error("the other node did not authenticate within {} s; check token_file and [tls] on both nodes", PROOF_MAX.as_secs())]
    Silent,
    #[error(transparent)]
    Tls(#[from] TlsFault),
    #[error(transparent)]
    Token(#[from] TokensDiffer),
    #[error("the caller is not a Weft node, or it has [tls] set and this node does not")]
    Stranger,
    #[error(transparent)]
    Refused(#[from] HandshakeRefusal),
    /// The other node's words.
    #[error("{0}")]
    Told(String),
}

impl SecurityError {
    /// All reasons that metrics have.
    pub(super) const LABELS: [&str; 3] = ["silent", "tls", "token"];

    /// The reason as metrics have it.
    pub(super) fn label(&self) -> &'static str {
        match self {
            SecurityError::Closed | SecurityError::Io(_) | SecurityError::Silent => "silent",
            SecurityError::Tls(_) => "tls",
            SecurityError::Token(_)
            | SecurityError::Stranger
            | SecurityError::Refused(_)
            | SecurityError::Told(_) => "token",
        }
    }
}

impl From<io::Error> for SecurityError {
    fn from(error: io::Error) -> SecurityError {
        match TlsFault::within(&error) {
            Some(fault) => SecurityError::Tls(fault),
            None if error.kind() == io::ErrorKind::UnexpectedEof => SecurityError::Closed,
            None => SecurityError::Io(error),
        }
    }
}

impl From<SecurityError> for PeerError {
    fn from(error: SecurityError) -> PeerError {
        match error {
            SecurityError::Closed | SecurityError::Io(_) | SecurityError::Silent => {
                PeerError::Unreachable(error.to_string())
            }
            _ => PeerError::Refused(error.to_string()),
        }
    }
}

/// What this node proves, and wants proven, on every connection with another. Cheap to clone. The default
/// asks for nothing, as is right between loopback addresses.
#[derive(Clone, Default)]
pub struct PeerSecurity {
    watched: Option<Arc<Watched<Secrets>>>,
}

impl fmt::Debug for PeerSecurity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerSecurity").field("is_some", &self.watched.is_some()).finish()
    }
}

impl PeerSecurity {
    /// Reads the files that the configuration names.
    ///
    /// # Errors
    /// The first that is missing or of no use, with its key and what to do.
    pub fn open(deployment: &Deployment) -> Result<PeerSecurity, ConfigError> {
        let files = deployment.security_files()?;
        PeerSecurity::read(files).map_err(|problem| ConfigError { file: deployment.file.clone(), problem })
    }

    /// The same for these files.
    ///
    /// # Errors
    /// See [`PeerSecurity::open`].
    pub fn read(files: SecurityFiles) -> Result<PeerSecurity, ConfigProblem> {
        if files == SecurityFiles::default() {
            return Ok(PeerSecurity::default());
        }
        Ok(PeerSecurity { watched: Some(Arc::new(secrets::watch(files)?)) })
    }

    /// Whether nodes prove anything to each other.
    pub fn is_some(&self) -> bool {
        self.watched.is_some()
    }

    /// Keys for what nodes say beside connections, from the tokens as their file has them now, the own one
    /// first; none without a token.
    pub fn keys(&self, purpose: &str) -> Vec<[u8; 32]> {
        self.secrets().tokens.iter().flat_map(ClusterTokens::iter).map(|token| token.key(purpose)).collect()
    }

    fn secrets(&self) -> Arc<Secrets> {
        self.watched.as_ref().map_or_else(Arc::default, |watched| watched.get())
    }

    /// The calling side: `address` is what was called, `hello` what will be said.
    ///
    /// # Errors
    /// The other node did not prove what it must, or refused this one.
    pub async fn call(
        &self,
        stream: TcpStream,
        address: &str,
        hello: &Hello,
    ) -> Result<SecureStream, SecurityError> {
        let secrets = self.secrets();
        let proving = async {
            let (mut stream, binding) = match &secrets.tls {
                Some(tls) => tls.call(stream, address).await?,
                None => (Box::new(stream) as SecureStream, Vec::new()),
            };
            if let Some(tokens) = &secrets.tokens {
                token::call(&mut stream, tokens.own(), &binding, hello).await?;
            }
            Ok(stream)
        };
        timeout(PROOF_MAX, proving).await.unwrap_or(Err(SecurityError::Silent))
    }

    /// The side that was called. The other is told in one line what stands against it.
    ///
    /// # Errors
    /// See [`PeerSecurity::call`].
    pub async fn receive(&self, stream: TcpStream, own: &Own) -> Result<SecureStream, SecurityError> {
        let secrets = self.secrets();
        let (mut stream, binding) = match &secrets.tls {
            Some(tls) => {
                let speaks_tls = timeout(PROOF_MAX, tls::begins(&stream)).await;
                if !speaks_tls.unwrap_or(Err(SecurityError::Silent))? {
                    tell(stream, "the other node accepts connections over TLS only; set [tls] on both nodes")
                        .await;
                    return Err(TlsFault::Plain.into());
                }
                timeout(PROOF_MAX, tls.receive(stream)).await.unwrap_or(Err(SecurityError::Silent))?
            }
            None => (Box::new(stream) as SecureStream, Vec::new()),
        };
        let Some(tokens) = &secrets.tokens else { return Ok(stream) };
        let proving = token::receive(&mut stream, tokens, &binding, own);
        match timeout(PROOF_MAX, proving).await.unwrap_or(Err(SecurityError::Silent)) {
            Ok(()) => Ok(stream),
            Err(error) => {
                match &error {
                    SecurityError::Token(_) | SecurityError::Refused(_) => {
                        tell(stream, &error.to_string()).await
                    }
                    // Whoever it is learns no more than that.
                    SecurityError::Stranger => tell(stream, &TokensDiffer.to_string()).await,
                    _ => {}
                }
                Err(error)
            }
        }
    }
}

async fn tell(stream: impl ByteStream, reason: &str) {
    let (read, write) = tokio::io::split(stream);
    refuse(&mut MessageReader::new(read, 0), &mut MessageWriter::new(write), reason.to_owned(), false).await;
}
