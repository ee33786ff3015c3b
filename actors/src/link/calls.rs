//! Calls between nodes of a site: questions with one answer each, over connections that are kept.
//!
//! A connection carries one call at a time; while it is busy, another call opens the next one, so that a
//! slow answer holds nobody up.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, timeout};
use weft_core::link::handshake::Own;
use weft_core::link::message::{CALL_BYTES_MAX, FromClient, FromServer, Hello, Purpose};
use weft_core::site::Member;
use weft_core::stop::{Reason, StopCode};

use super::stream::{LinkError, MessageReader, MessageWriter, hear};
use crate::pace::DEAD_AFTER;
use crate::ports::{Answers, CallError, Calls, PeerError, PeerStream, Peers};

/// The longest that a call takes, connecting included.
const CALL_MAX: Duration = Duration::from_secs(5);
const PATIENT_CALL_MAX: Duration = Duration::from_secs(60);
/// A connection is not used again after this; the other side closes it after [`DEAD_AFTER`].
const IDLE_MAX: Duration = Duration::from_secs(5);
/// Idle connections kept to one node.
const KEPT_MAX: usize = 4;
/// What a message takes beside the question in it.
const ENVELOPE_BYTES: u32 = 64;

/// Answers the calls of one connection until it ends.
pub(super) async fn serve_calls<R, W>(
    answers: &dyn Answers,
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
            // The other side keeps what it does not need, and forgets it.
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
            // Each MiB gets a second more: the line between two sites may be thin.
            let patience = DEAD_AFTER + Duration::from_secs(answer.len() as u64 >> 20);
            timeout(patience, writer.send(&FromServer::Answer(answer)))
                .await
                .map_err(|_| LinkError::Silent(patience))??;
        }
    }
}

/// Calls other nodes. One serves a whole node.
pub struct PeerCalls {
    peers: Arc<dyn Peers>,
    own: Own,
    /// Idle connections by address, the one used last at the end.
    kept: Mutex<HashMap<String, Vec<IdleStream>>>,
}

struct IdleStream {
    stream: Box<dyn PeerStream>,
    since: Instant,
}

impl PeerCalls {
    pub fn new(peers: Arc<dyn Peers>, own: Own) -> PeerCalls {
        PeerCalls { peers, own, kept: Mutex::default() }
    }

    fn kept(&self) -> MutexGuard<'_, HashMap<String, Vec<IdleStream>>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take(&self, address: &str) -> Option<Box<dyn PeerStream>> {
        let mut kept = self.kept();
        let idle = kept.get_mut(address)?;
        idle.retain(|kept| kept.since.elapsed() < IDLE_MAX);
        let newest = idle.pop();
        if idle.is_empty() {
            kept.remove(address);
        }
        newest.map(|kept| kept.stream)
    }

    fn keep(&self, address: &str, stream: Box<dyn PeerStream>) {
        let mut kept = self.kept();
        let idle = kept.entry(address.to_owned()).or_default();
        if idle.len() < KEPT_MAX {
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
            // The node was restarted, most likely: then the others are broken too. What it heard before, nobody knows.
            unreached = CallError::Unanswered;
            self.kept().remove(&to.peer);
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
            // The first answer on a new connection. What another node says must not count for this one.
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
