//! Authenticates both sides of a connection between nodes before any message is exchanged, with certificates,
//! the cluster's token, or both.
//!
//! | Module | Purpose |
//! |---|---|
//! | `secrets` | Loads the token and the certificates, and reloads them when they change. |
//! | `tls` | Mutual TLS, and the explanations of certificate errors. |
//! | `brokered` | The same credentials on connections through a message broker. |
//! | `token` | The challenge and response that prove knowledge of the cluster's token. |

pub mod brokered;
mod secrets;
mod tls;
mod token;

use std::fmt;
use std::io;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use weft_actors::link::server::refuse;
use weft_actors::link::stream::{MessageReader, MessageWriter};
use weft_actors::ports::PeerError;
use weft_actors::timing::PROOF_MAX;
use weft_core::transport::link::codec::TokensDiffer;
use weft_core::transport::link::handshake::{HandshakeRefusal, LocalIdentity};
use weft_core::transport::link::message::Hello;
use weft_core::transport::link::proof::ClusterTokens;

use super::reload::Watched;
use crate::config::{ConfigError, ConfigProblem, Deployment, SecurityFiles};
use secrets::Secrets;
use tls::TlsFault;

/// A stream whose other end has been authenticated as the configuration requires.
pub type SecureStream = Box<dyn ByteStream>;

/// A bidirectional stream of bytes.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for S {}

/// Why a connection failed before or during authentication. Each message is one line about the other node.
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
    /// The reason that the other node gave for its refusal.
    #[error("{0}")]
    Told(String),
}

impl SecurityError {
    /// All values of the metric's label `reason`.
    pub(super) const LABELS: [&str; 3] = ["silent", "tls", "token"];

    /// Returns the value of the metric's label `reason`.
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

/// The credentials that this node presents and requires on every connection with another node. It is cheap to
/// clone. The default requires none, which is suitable between loopback addresses.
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
    /// A file is missing or invalid. The error names its key and the fix.
    pub fn open(deployment: &Deployment) -> Result<PeerSecurity, ConfigError> {
        let files = deployment.security_files()?;
        PeerSecurity::read(files).map_err(|problem| ConfigError { file: deployment.file.clone(), problem })
    }

    /// Reads these files.
    ///
    /// # Errors
    /// See [`PeerSecurity::open`].
    pub fn read(files: SecurityFiles) -> Result<PeerSecurity, ConfigProblem> {
        if files == SecurityFiles::default() {
            return Ok(PeerSecurity::default());
        }
        Ok(PeerSecurity { watched: Some(Arc::new(secrets::watch(files)?)) })
    }

    /// Returns whether nodes authenticate each other.
    pub fn is_some(&self) -> bool {
        self.watched.is_some()
    }

    /// Derives keys for messages outside connections, such as gossip, from the current tokens. The key of
    /// this node's own token comes first. The list is empty without a token.
    pub fn keys(&self, purpose: &str) -> Vec<[u8; 32]> {
        self.secrets().tokens.iter().flat_map(ClusterTokens::iter).map(|token| token.key(purpose)).collect()
    }

    fn secrets(&self) -> Arc<Secrets> {
        self.watched.as_ref().map_or_else(Arc::default, |watched| watched.get())
    }

    /// Authenticates as the client. `address` is the address that was dialled, and `hello` is the first
    /// message that will be sent.
    ///
    /// # Errors
    /// The other node failed to authenticate, or refused this node.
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

    /// Authenticates as the server. A refused client is sent the reason in one line.
    ///
    /// # Errors
    /// See [`PeerSecurity::call`].
    pub async fn receive(
        &self,
        stream: TcpStream,
        own: &LocalIdentity,
    ) -> Result<SecureStream, SecurityError> {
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
                tell_why(stream, &error).await;
                Err(error)
            }
        }
    }
}

/// Tells a caller why its proof of the token was refused.
async fn tell_why(stream: impl ByteStream, error: &SecurityError) {
    match error {
        SecurityError::Token(_) | SecurityError::Refused(_) => tell(stream, &error.to_string()).await,
        // An unknown caller must not learn any more than this.
        SecurityError::Stranger => tell(stream, &TokensDiffer.to_string()).await,
        _ => {}
    }
}

async fn tell(stream: impl ByteStream, reason: &str) {
    let (read, write) = tokio::io::split(stream);
    refuse(&mut MessageReader::new(read, 0), &mut MessageWriter::new(write), reason.to_owned(), false).await;
}
