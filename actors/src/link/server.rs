//! The server side of a connection from another node. It checks the handshake, and then serves a pull, a
//! follower, calls or status requests. If it ends with an error, it tells the client why.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::transport::link::handshake::{LocalIdentity, accept, accept_protocol};
use weft_core::transport::link::message::{FromClient, FromServer, Hello, Purpose};

use super::Sources;
use super::calls::serve_calls;
use super::serve_follow::serve_follow;
use super::serve_pull::serve_pull;
use super::stream::{LinkError, MessageReader, MessageWriter, hear};
use crate::metrics;
use crate::panics::catch_panic;
use crate::ports::{CallHandler, Clock};
use crate::timing::DEAD_AFTER;

/// The size limit of a hello. Its filters may name many tables.
const HELLO_BYTES_MAX: u32 = 4 << 20;
/// The size limit of the client's later messages.
const CLIENT_MESSAGE_BYTES_MAX: u32 = 64 << 10;
/// How long a refused peer may take to read why.
const REFUSAL_READ_MAX: Duration = Duration::from_secs(2);

/// What a node serves to its peers.
#[derive(Clone)]
pub struct LinkServer {
    pub own: LocalIdentity,
    pub sources: Arc<dyn Sources>,
    pub clock: Arc<dyn Clock>,
    /// The node's own part of `/v1/status`, as JSON.
    pub status: Arc<dyn Fn() -> String + Send + Sync>,
    /// Handles the calls of other nodes. With `None`, calls are refused.
    pub answers: Option<Arc<dyn CallHandler>>,
}

impl LinkServer {
    /// Serves one connection until it ends. To stop it early, drop the future.
    ///
    /// # Errors
    /// Why the connection ended. [`LinkError::Closed`] is the normal end. The peer has been notified if that
    /// was possible.
    pub async fn serve<S>(&self, stream: S) -> Result<(), LinkError>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin,
    {
        self.serve_delayed(stream, Duration::ZERO).await
    }

    /// Like [`LinkServer::serve`], on a path whose round trips may take `delay_max`.
    ///
    /// # Errors
    /// See [`LinkServer::serve`].
    pub async fn serve_delayed<S>(&self, stream: S, delay_max: Duration) -> Result<(), LinkError>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin,
    {
        let (read, write) = tokio::io::split(stream);
        let mut reader = MessageReader::new(read, HELLO_BYTES_MAX);
        let mut writer = MessageWriter::new(write);
        (reader.dead_after, writer.dead_after) = (DEAD_AFTER + delay_max, DEAD_AFTER + delay_max);
        // A panic is reported to the client, which would otherwise take it for a network problem.
        let outcome = catch_panic(self.converse(&mut reader, &mut writer)).await.unwrap_or_else(|panicked| {
            let node = &self.own.node;
            Err(LinkError::CannotServe(Reason::internal(
                format!("serving a request on node {node}"),
                panicked,
            )))
        });
        if let Err(cause) = &outcome
            && let Some((reason, retry)) = worth_telling(cause)
        {
            refuse(&mut reader, &mut writer, reason, retry).await;
        }
        outcome
    }

    async fn converse<R, W>(
        &self,
        reader: &mut MessageReader<R>,
        writer: &mut MessageWriter<W>,
    ) -> Result<(), LinkError>
    where
        R: AsyncRead + Send + Unpin,
        W: AsyncWrite + Send + Unpin,
    {
        let patience = reader.dead_after;
        let hello =
            timeout(patience, self.greet(reader)).await.unwrap_or(Err(LinkError::Silent(patience)))?;
        reader.set_max(CLIENT_MESSAGE_BYTES_MAX);
        writer.send(&FromServer::Welcome { protocol: hello.protocol, node: self.own.node.clone() }).await?;
        let asks_for_source = matches!(hello.purpose, Purpose::Pull(_) | Purpose::Follow(_));
        if asks_for_source && !self.sources.are_open() {
            // This passes quickly. Closing makes the client retry, instead of reporting a missing source.
            return Err(LinkError::Closed);
        }
        match hello.purpose {
            Purpose::Status => self.serve_status(reader, writer).await,
            Purpose::Calls => {
                let none = || {
                    LinkError::CannotServe(
                        StopCode::NodeNotReady
                            .because(format!("node {} does not accept requests", self.own.node)),
                    )
                };
                serve_calls(self.answers.as_deref().ok_or_else(none)?, reader, writer).await
            }
            Purpose::Pull(pull) => {
                // The client has received the welcome, so compression starts here, and also covers refusals.
                let labels = [("channel", pull.channel.as_str())];
                let before = metrics::LINK_BYTES_UNPACKED.counter(&labels);
                writer.set_line(pull.packed, before, metrics::LINK_BYTES_PACKED.counter(&labels));
                if let Some(why) = self.sources.objection(&pull) {
                    return Err(LinkError::CannotBegin(
                        StopCode::PeerRefused
                            .because(format!("node {} refuses the connection: {why}", self.own.node)),
                    ));
                }
                let source = self.sources.source(&pull.source).ok_or_else(|| {
                    LinkError::CannotServe(StopCode::NodeNotReady.because(format!(
                        "node {} is not reading {} at the moment",
                        self.own.node, pull.source
                    )))
                })?;
                serve_pull(pull, &source, self.clock.as_ref(), reader, writer).await
            }
            Purpose::Follow(follow) => {
                let master = self.sources.master(&follow.source).ok_or_else(|| {
                    LinkError::CannotServe(StopCode::NodeNotReady.because(format!(
                        "node {} is not capturing {} at the moment",
                        self.own.node, follow.source
                    )))
                })?;
                serve_follow(follow, &master, reader, writer).await
            }
        }
    }

    async fn greet<R: AsyncRead + Unpin>(&self, reader: &mut MessageReader<R>) -> Result<Hello, LinkError> {
        accept_protocol(reader.preamble().await?, &self.own)?;
        let hello: Hello = reader.next().await?;
        accept(&hello, &self.own)?;
        Ok(hello)
    }

    async fn serve_status<R, W>(
        &self,
        reader: &mut MessageReader<R>,
        writer: &mut MessageWriter<W>,
    ) -> Result<(), LinkError>
    where
        R: AsyncRead + Unpin,
        W: AsyncWrite + Unpin,
    {
        loop {
            match hear(reader).await? {
                FromClient::StatusRequest => {
                    writer.answer(&FromServer::Status((self.status)())).await?;
                }
                FromClient::Credit { .. } | FromClient::Call(_) => {}
            }
        }
    }
}

/// Tells the other side why the connection ends, in one line. Takes at most two seconds.
pub async fn refuse<R, W>(
    reader: &mut MessageReader<R>,
    writer: &mut MessageWriter<W>,
    reason: String,
    retry: bool,
) where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    // The stream is drained, or the kernel would answer unread bytes with a reset that overtakes the reason.
    // Errors are ignored, because the peer may have disconnected.
    let _ = timeout(REFUSAL_READ_MAX, async {
        writer.queue(&FromServer::Refused { reason, retry }).await?;
        writer.finish().await?;
        reader.drain().await;
        Ok::<(), LinkError>(())
    })
    .await;
}

/// Returns the text for the peer and whether it should retry, or `None` if the connection is gone.
fn worth_telling(cause: &LinkError) -> Option<(String, bool)> {
    let (reason, retry) = match cause {
        LinkError::Closed | LinkError::Io(_) => return None,
        // A caller that fails the handshake may be anybody, so it gets plain text without a stop code.
        LinkError::Refused(_) | LinkError::Codec(_) => return Some((cause.to_string(), false)),
        LinkError::Silent(_) => return Some((cause.to_string(), true)),
        LinkError::CannotServe(reason) => (reason, true),
        LinkError::CannotBegin(reason) => (reason, false),
    };
    Some((reason.to_tagged(), retry))
}
