//! Reads a feed through the node that serves its instance. This is necessary when a reader needs the database
//! itself, or older history than this node has.
//!
//! A reply between nodes consists of a JSON header, a newline, and the feed's lines.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use weft_actors::feed::reader::{FeedPart, ReaderPlace};
use weft_core::cluster::site::Member;
use weft_core::outputs::feed::error::{FeedError, FeedErrorKind};
use weft_core::outputs::feed::output::FeedOutput;
use weft_core::transport::link::message::CALL_BYTES_MAX;

use super::local::{LocalReader, known};
use super::threads;
use crate::admin::feeds::FeedRequest;
use crate::node::rpc::{NodeRequest, Payload, RequestKind, Rpc};
use crate::node::runtime::CurrentRuntime;

/// How long a request waits for new lines.
const NEXT_WITHIN: Duration = Duration::from_secs(2);
/// The other node counts as dead if it sends no reply within this time, not even an empty one.
const SILENCE_MAX: Duration = Duration::from_secs(8);
/// A reader that gets no request for this long is closed.
const IDLE_MAX: Duration = Duration::from_secs(30);
const READER_CLOSED: &str = "the node that serves the feed's instance has closed this reader";

#[derive(Debug, Serialize, Deserialize)]
pub struct RelayRequest {
    /// A random id, chosen by the requesting node.
    reader: u64,
    /// The number of earlier requests. A request may arrive twice, and must not consume two parts.
    turn: u64,
    /// Set only in the first request.
    opens: Option<FeedRequest>,
    /// Takes the place of `opens` if the format is not the default. A node of release e7a59f37 then refuses the request,
    /// whereas it would ignore the format.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    opens_in_format: Option<FeedRequest>,
}

/// The next part of the feed, or `None` if there is none yet.
pub struct RelayedPart(Result<Option<FeedPart>, FeedError>);

type RelayedHead = Result<Option<(ReaderPlace, u64)>, FeedError>;

impl Payload for RelayedPart {
    fn encode(&self) -> Vec<u8> {
        let part = self.0.as_ref().ok().and_then(Option::as_ref);
        let told = part.map(|part| (part.reached.clone(), part.output.records));
        let head: RelayedHead = self.0.as_ref().map(|_| told).map_err(FeedError::clone);
        [&head.encode()[..], b"\n", part.map_or(&[], |part| &part.output.bytes)].concat()
    }

    fn decode(bytes: &[u8]) -> Result<RelayedPart, String> {
        let end = bytes.iter().position(|byte| *byte == b'\n').ok_or("it has no header")?;
        let part = |(reached, records)| FeedPart {
            output: FeedOutput { bytes: bytes[end + 1..].to_vec(), records, lines: None },
            reached,
        };
        Ok(RelayedPart(RelayedHead::decode(&bytes[..end])?.map(|told| told.map(part))))
    }
}

impl NodeRequest for RelayRequest {
    const KIND: RequestKind = RequestKind::FeedLines;
    const IS_SLOW: bool = true;
    type Answer = RelayedPart;
}

type RelayedParts = mpsc::Receiver<Result<FeedPart, FeedError>>;
/// The open readers by id, each with the next expected request number. A reader is taken out while a request
/// for it is handled.
type OpenRelays = Arc<Mutex<HashMap<u64, (u64, RelayedParts)>>>;

/// Both ends of relaying: reads through other nodes, and reads on their behalf.
pub struct Relays {
    current: CurrentRuntime,
    rpc: Rpc,
    open: OpenRelays,
}

fn lock(open: &OpenRelays) -> MutexGuard<'_, HashMap<u64, (u64, RelayedParts)>> {
    open.lock().unwrap_or_else(PoisonError::into_inner)
}

fn broken(why: &str) -> FeedError {
    FeedErrorKind::Elsewhere.error(format!("{why}. Try again, or try another node"))
}

impl Relays {
    pub(super) fn new(current: CurrentRuntime, rpc: Rpc) -> Relays {
        Relays { current, rpc, open: Arc::default() }
    }

    /// Handles another node's request for the next part.
    pub async fn answer(&self, request: RelayRequest) -> RelayedPart {
        let (reader, turn, opens) = (request.reader, request.turn, request.opens.or(request.opens_in_format));
        let known =
            lock(&self.open).remove(&reader).filter(|(next, _)| *next == turn).map(|(_, parts)| parts);
        let Some(mut parts) = opens.map(|request| self.begin(reader, request)).or(known) else {
            return RelayedPart(Err(broken(READER_CLOSED)));
        };
        let part = match timeout(NEXT_WITHIN, parts.recv()).await {
            Ok(Some(Ok(part))) if part.output.bytes.len() + (64 << 10) > CALL_BYTES_MAX as usize => {
                Err(FeedErrorKind::Unavailable.error(
                    "a line of the feed is larger than 64 MiB, which is too large to pass between nodes. \
                     Read from the node that serves the instance, which weft feed list shows",
                ))
            }
            Ok(Some(part)) => part.map(Some),
            Ok(None) => Err(broken(READER_CLOSED)),
            Err(_) => Ok(None),
        };
        if part.is_ok() {
            lock(&self.open).insert(reader, (turn + 1, parts));
        }
        RelayedPart(part)
    }

    fn begin(&self, id: u64, request: FeedRequest) -> RelayedParts {
        let ((parts, taken), runtime, open) = (mpsc::channel(1), self.current.get(), self.open.clone());
        let reading = async move {
            let (mut left, closed) = (request.limit.unwrap_or(u64::MAX), runtime.closed.clone());
            let mut reader = LocalReader::open(&runtime, &request).await;
            drop(runtime);
            while let Some(Ok(Ok(room))) =
                closed.run_until_cancelled(timeout(IDLE_MAX, parts.reserve())).await
            {
                let part = match &mut reader {
                    Ok(reader) => reader.next(left).await,
                    Err(error) => Err(error.clone()),
                };
                let records = part.as_ref().ok().map(|part| part.output.records);
                room.send(part);
                let Some(records) = records else { break };
                left = left.saturating_sub(records);
            }
            drop((reader, parts));
            // The last part stays available, because the other node may not have fetched it yet.
            sleep(IDLE_MAX).await;
            lock(&open).remove(&id);
        };
        threads::handle().spawn(reading.boxed());
        taken
    }

    /// Returns `None` if this node serves the instance itself.
    pub(super) fn reader(&self, request: FeedRequest) -> Result<Option<RelayedReader>, FeedError> {
        let runtime = self.current.get();
        let instance = &known(&runtime, &request.feed)?.from;
        if runtime.serves(instance) {
            return Ok(None);
        }
        let node = runtime
            .neighbours
            .toward(instance)
            .ok_or_else(|| broken(&format!("no reachable node serves {instance}")))?;
        Ok(Some(RelayedReader {
            rpc: self.rpc.clone(),
            node,
            id: rand::random(),
            turn: 0,
            opens: Some(request),
        }))
    }
}

pub(super) struct RelayedReader {
    rpc: Rpc,
    node: Member,
    id: u64,
    turn: u64,
    opens: Option<FeedRequest>,
}

impl RelayedReader {
    pub async fn next(&mut self) -> Result<FeedPart, FeedError> {
        loop {
            let opens_in_format = self.opens.take_if(|request| !request.format.is_default());
            let request =
                RelayRequest { reader: self.id, turn: self.turn, opens: self.opens.take(), opens_in_format };
            self.turn += 1;
            match timeout(SILENCE_MAX, self.rpc.ask(&self.node, &request)).await {
                Ok(Ok(RelayedPart(Ok(None)))) => {}
                Ok(Ok(RelayedPart(Ok(Some(part))))) => return Ok(part),
                Ok(Ok(RelayedPart(Err(error)))) => return Err(error),
                Ok(Err(_)) | Err(_) => {
                    let node = &self.node.name;
                    return Err(broken(&format!(
                        "the feed is read through node {node}, which does not respond"
                    )));
                }
            }
        }
    }
}
