//! Request-reply calls between nodes, over pooled connections.
//!
//! A connection carries one call at a time. A concurrent call opens another connection, so that a slow reply
//! delays no other call.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, timeout};
use weft_core::cluster::site::Member;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::transport::link::handshake::LocalIdentity;
use weft_core::transport::link::message::{CALL_BYTES_MAX, FromClient, FromServer, Hello, Purpose};

use super::stream::{LinkError, MessageReader, MessageWriter, hear};
use crate::ports::{CallError, CallHandler, Calls, PeerError, PeerStream, Peers};

/// The timeout of a call, including the time to connect.
const CALL_MAX: Duration = Duration::from_secs(5);
const PATIENT_CALL_MAX: Duration = Duration::from_secs(60);
/// An idle connection is not reused after this time. The other side closes it after
/// [`DEAD_AFTER`](crate::timing::DEAD_AFTER).
const IDLE_MAX: Duration = Duration::from_secs(5);
/// The most idle connections that are kept to one node.
const POOLED_MAX: usize = 4;
/// The space that a message needs besides its request.
const ENVELOPE_BYTES: u32 = 64;

/// Answers the calls of one connection until it ends.
pub(super) async fn serve_calls<R, W>(
    answers: &dyn CallHandler,
    reader: &mut MessageReader<R>,
    writer: &mut MessageWriter<W>,
) -> Result<(), LinkError>
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    reader.set_max(CALL_BYTES_MAX + ENVELOPE_BYTES);
    loop {
        let heard = match hear(reader).await {
            // This is the normal end of an idle connection in the client's pool.
            Err(LinkError::Silent(_)) => return Ok(()),
            heard => heard?,
        };
        if let FromClient::Call(question) = heard {
            let answer = answers.answer(question).await;
            if answer.len() > CALL_BYTES_MAX as usize {
                let cause = format!(
                    "the reply has {} bytes, which exceeds the limit of {CALL_BYTES_MAX}",
                    answer.len()
                );
                return Err(LinkError::CannotServe(StopCode::InternalError.because(cause)));
            }
            // Each MiB gets another second, because the link between two sites may be slow.
            let patience = writer.dead_after + Duration::from_secs(answer.len() as u64 >> 20);
            timeout(patience, writer.send(&FromServer::Answer(answer)))
                .await
                .map_err(|_| LinkError::Silent(patience))??;
        }
    }
}

/// The client for calls to other nodes. A node needs only one.
pub struct PeerCalls {
    peers: Arc<dyn Peers>,
    own: LocalIdentity,
    /// The idle connections by address, with the most recently used one last.
    pooled: Mutex<HashMap<String, Vec<IdleStream>>>,
}

struct IdleStream {
    stream: Box<dyn PeerStream>,
    since: Instant,
}

impl PeerCalls {
    pub fn new(peers: Arc<dyn Peers>, own: LocalIdentity) -> PeerCalls {
        PeerCalls { peers, own, pooled: Mutex::default() }
    }

    fn pooled(&self) -> MutexGuard<'_, HashMap<String, Vec<IdleStream>>> {
        self.pooled.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take(&self, address: &str) -> Option<Box<dyn PeerStream>> {
        let mut pooled = self.pooled();
        let idle = pooled.get_mut(address)?;
        idle.retain(|pooled| pooled.since.elapsed() < IDLE_MAX);
        let newest = idle.pop();
        if idle.is_empty() {
            pooled.remove(address);
        }
        newest.map(|pooled| pooled.stream)
    }

    fn keep(&self, address: &str, stream: Box<dyn PeerStream>) {
        let mut pooled = self.pooled();
        let idle = pooled.entry(address.to_owned()).or_default();
        if idle.len() < POOLED_MAX {
            idle.push(IdleStream { stream, since: Instant::now() });
        }
    }

    async fn exchange(&self, to: &Member, question: Vec<u8>) -> Result<Vec<u8>, CallError> {
        let mut unreached: fn(String) -> CallError = CallError::Unheard;
        if let Some(mut stream) = self.take(&to.peer) {
            if let Ok(answer) = ask(stream.as_mut(), to, question.clone()).await {
                self.keep(&to.peer, stream);
                return Ok(answer);
            }
            // The node has probably restarted, so the other pooled connections are broken too. It may have
            // received the request.
            unreached = CallError::Unanswered;
            self.pooled().remove(&to.peer);
        }
        let hello = Hello {
            protocol: self.own.protocol,
            cluster: self.own.cluster.clone(),
            node: self.own.node.clone(),
            purpose: Purpose::Calls,
        };
        let connected = self.peers.connect(to.peer.clone(), hello).await;
        let mut stream = connected.map_err(|error| unreached(error.to_string()))?;
        let answer = ask(stream.as_mut(), to, question).await;
        let answer = answer.map_err(|error| CallError::Unanswered(error.to_string()))?;
        self.keep(&to.peer, stream);
        Ok(answer)
    }

    async fn call_within(
        &self,
        patience: Duration,
        to: &Member,
        question: Vec<u8>,
    ) -> Result<Vec<u8>, CallError> {
        if question.len() > CALL_BYTES_MAX as usize {
            let bytes = question.len();
            return Err(CallError::Unheard(format!(
                "the request has {bytes} bytes, which exceeds the limit of {CALL_BYTES_MAX}"
            )));
        }
        // Status requests keep the connection through a broker open, so the call needs one round trip. The second
        // allows for a message that must be sent again.
        let patience = patience + 2 * self.peers.delay_max(&to.peer);
        let silent = || format!("node {} did not respond within {} s", to.name, patience.as_secs());
        timeout(patience, self.exchange(to, question))
            .await
            .unwrap_or_else(|_| Err(CallError::Unanswered(silent())))
    }
}

impl Calls for PeerCalls {
    fn call<'a>(&'a self, to: &'a Member, question: Vec<u8>) -> BoxFuture<'a, Result<Vec<u8>, CallError>> {
        self.call_within(CALL_MAX, to, question).boxed()
    }

    fn call_patiently<'a>(
        &'a self,
        to: &'a Member,
        question: Vec<u8>,
    ) -> BoxFuture<'a, Result<Vec<u8>, CallError>> {
        self.call_within(PATIENT_CALL_MAX, to, question).boxed()
    }
}

async fn ask(stream: &mut dyn PeerStream, to: &Member, question: Vec<u8>) -> Result<Vec<u8>, PeerError> {
    stream.send(FromClient::Call(question)).await?;
    loop {
        match stream.receive().await? {
            FromServer::Answer(answer) => return Ok(answer),
            FromServer::Refused { reason, .. } => {
                return Err(PeerError::Refused(Reason::from_tagged(&reason, StopCode::Other).text));
            }
            // The welcome precedes the first reply on a new connection. A reply from the wrong node must not
            // be accepted.
            FromServer::Welcome { node, .. } if node != to.name => {
                return Err(PeerError::Refused(format!(
                    "the node at {} is {node}, not {}; check the peer address in the configuration",
                    to.peer, to.name
                )));
            }
            FromServer::Welcome { .. } => {}
            other => return Err(PeerError::Refused(format!("the node sent an unexpected reply: {other:?}"))),
        }
    }
}
