//! Streams the response to one feed request, from its first line to its last. Between two transactions, the
//! stream can switch to another reader: after a configuration change, to the node that serves the instance,
//! or back to this node.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until};
use weft_actors::feed::reader::{FeedPart, ReaderPlace};
use weft_actors::metrics;
use weft_actors::ports::Clock;
use weft_core::outputs::feed::envelope::position_line;
use weft_core::outputs::feed::error::{FeedError, FeedErrorKind};
use weft_core::outputs::feed::output::FeedOutput;
use weft_core::outputs::feed::position::FeedStart;

use super::local::{LocalReader, known};
use super::registry::{FeedRegistry, ReaderRegistration};
use super::relay::{RelayedReader, Relays};
use crate::admin::feeds::FeedRequest;
use crate::node::runtime::CurrentRuntime;
use crate::node::wall_clock::WallClock;

/// How many parts may be queued for the connection. Together with the part being built and the part being
/// sent, this limits a reader's memory.
const PARTS_AHEAD: usize = 2;
/// The connection is never silent for longer than this, whatever the reader is doing.
const SILENCE_MAX: Duration = Duration::from_millis(1_200);
/// How long a response that has started keeps trying to open another reader.
const REOPEN_WITHIN: Duration = Duration::from_secs(5);
const AGAIN_AFTER: Duration = Duration::from_millis(100);
/// If a client accepts no data for this long, its reader is closed. That frees its part of the event buffer
/// and its database session.
const STALLED_AFTER: Duration = Duration::from_secs(10);

type Begun = oneshot::Sender<Result<mpsc::Receiver<Bytes>, FeedError>>;

enum LinesFrom {
    Here(Box<LocalReader>),
    Relay(Box<RelayedReader>),
}

pub(super) struct FeedResponse {
    /// The remaining part of the request.
    request: FeedRequest,
    current: CurrentRuntime,
    relays: Arc<Relays>,
    registry: Arc<FeedRegistry>,
    from: Option<LinesFrom>,
    /// `None` before the first line.
    reached: Option<ReaderPlace>,
    /// When this node last tried to replace a relayed reader with a local one.
    tried_here: Instant,
}

impl FeedResponse {
    pub fn new(
        request: FeedRequest,
        current: CurrentRuntime,
        relays: Arc<Relays>,
        registry: Arc<FeedRegistry>,
    ) -> FeedResponse {
        FeedResponse {
            request,
            current,
            relays,
            registry,
            from: None,
            reached: None,
            tried_here: Instant::now(),
        }
    }

    pub async fn run(mut self, begun: Begun) {
        let beginning = async {
            known(&self.current.get(), &self.request.feed)?;
            let registration = self.registry.registration(self.request.clone(), WallClock.now())?;
            Ok((registration, self.next().await?))
        };
        let (registration, first) = match beginning.await {
            Ok(first) => first,
            Err(error) => return drop(begun.send(Err(self.counted(error)))),
        };
        let (lines, taken) = mpsc::channel(PARTS_AHEAD);
        let _ = begun.send(Ok(taken));
        let ended = tokio::select! {
            ended = self.send(first, &lines, &registration) => ended,
            () = lines.closed() => Ok(()),
        };
        self.from = None;
        if let Err(error) = ended {
            let _ = lines.send(self.counted(error).line().into()).await;
        }
    }

    fn counted(&self, error: FeedError) -> FeedError {
        // Unknown feed names are not counted, because any client could invent new label values.
        if known(&self.current.get(), &self.request.feed).is_ok() {
            let code = error.kind.code().to_string();
            metrics::FEED_REFUSALS.counter(&[("feed", &self.request.feed), ("code", &code)]).increment(1);
        }
        error
    }

    async fn send(
        &mut self,
        mut part: FeedPart,
        lines: &mpsc::Sender<Bytes>,
        registration: &ReaderRegistration,
    ) -> Result<(), FeedError> {
        let labels = [("feed", registration.status_cell.request.feed.as_str())];
        let (records, bytes) = (metrics::FEED_RECORDS.counter(&labels), metrics::FEED_BYTES.counter(&labels));
        let (until, mut sent) = (self.request.wait.map(|wait| Instant::now() + wait), 0);
        loop {
            let FeedPart { output, reached } = part;
            sent += output.records;
            records.increment(output.records);
            bytes.increment(output.bytes.len() as u64);
            self.hand_over(output.bytes, lines).await;
            registration.status_cell.reached.set((Some(reached.clone()), sent));
            let has_all = until.is_some() && reached.is_current && sent > 0;
            if !reached.is_midway && (has_all || self.request.limit == Some(0)) {
                return Ok(());
            }
            // Changes that are already available are sent, however short the requested wait is.
            let until = until.filter(|until| {
                !reached.is_midway && (reached.is_current || Instant::now() > *until + SILENCE_MAX)
            });
            let mut next = pin!(self.next());
            part = loop {
                tokio::select! {
                    biased;
                    () = async { sleep_until(until.unwrap_or_else(Instant::now)).await }, if until.is_some() => return Ok(()),
                    part = &mut next => break part?,
                    () = sleep(SILENCE_MAX) => drop(lines.try_send(keep_alive_line(&reached))),
                }
            };
        }
    }

    /// Sends the bytes, waiting until the connection has room for them.
    async fn hand_over(&mut self, bytes: Vec<u8>, lines: &mpsc::Sender<Bytes>) {
        if bytes.is_empty() {
            return;
        }
        let (mut sending, is_midway) = (pin!(lines.send(bytes.into())), self.is_midway());
        let closed = match &self.from {
            Some(LinesFrom::Here(reader)) => reader.closed.clone(),
            _ => Default::default(),
        };
        tokio::select! {
            biased;
            _ = &mut sending => return,
            () = closed.cancelled() => {}
            () = sleep(STALLED_AFTER), if !is_midway => {}
        }
        self.from = None;
        let _ = sending.await;
    }

    fn is_midway(&self) -> bool {
        self.reached.as_ref().is_some_and(|reached| reached.is_midway)
    }

    async fn next(&mut self) -> Result<FeedPart, FeedError> {
        let mut failing_since = None;
        let part = loop {
            let error = match self.next_of_reader().await {
                Ok(part) => break part,
                Err(error) => error,
            };
            self.from = None;
            let since = *failing_since.get_or_insert_with(Instant::now);
            let may_go_on = self.reached.is_some() && !self.is_midway() && since.elapsed() < REOPEN_WITHIN;
            // Capture restarts with each new configuration, and needs a moment.
            let is_reopened = since.elapsed() >= AGAIN_AFTER && error.kind.is_transient();
            if !may_go_on || error.kind != FeedErrorKind::Elsewhere && !is_reopened {
                return Err(error);
            }
            sleep(AGAIN_AFTER).await;
        };
        self.request.after = FeedStart::After(part.reached.position.clone());
        self.request.limit = self.request.limit.map(|left| left.saturating_sub(part.output.records));
        self.reached = Some(part.reached.clone());
        Ok(part)
    }

    async fn next_of_reader(&mut self) -> Result<FeedPart, FeedError> {
        let is_current =
            self.reached.as_ref().is_some_and(|reached| reached.is_current && !reached.is_midway);
        if matches!(self.from, Some(LinesFrom::Relay(_)))
            && is_current
            && self.tried_here.elapsed() > REOPEN_WITHIN
        {
            self.from = self.open_here().await.ok().or(self.from.take());
        }
        let from = match self.from.take() {
            Some(from) => from,
            None if self.is_midway() => {
                return Err(FeedErrorKind::Unavailable.error(
                    "the response was interrupted in the middle of a transaction. Repeat the request to \
                     receive the whole transaction again",
                ));
            }
            None => match self.open_here().await {
                Err(error) if error.kind == FeedErrorKind::Elsewhere => {
                    LinesFrom::Relay(Box::new(self.relays.reader(self.request.clone())?.ok_or(error)?))
                }
                here => here?,
            },
        };
        match self.from.insert(from) {
            LinesFrom::Here(reader) => reader.next(self.request.limit.unwrap_or(u64::MAX)).await,
            LinesFrom::Relay(reader) => reader.next().await,
        }
    }

    async fn open_here(&mut self) -> Result<LinesFrom, FeedError> {
        self.tried_here = Instant::now();
        Ok(LinesFrom::Here(Box::new(LocalReader::open(&self.current.get(), &self.request).await?)))
    }
}

/// Returns a keep-alive line. It has no position in the middle of a transaction, where a client must not
/// resume.
fn keep_alive_line(reached: &ReaderPlace) -> Bytes {
    let mut out = FeedOutput::default();
    position_line(&reached.position, &mut out);
    if reached.is_midway { Bytes::from_static(b"\n") } else { out.bytes.into() }
}
