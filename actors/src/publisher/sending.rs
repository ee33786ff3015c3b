//! Sends a feed for one assignment of this node, attempt after attempt, and stores the progress.

use std::convert::Infallible;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout_at};
use weft_core::cluster::site::SiteCommand;
use weft_core::cluster::site::feed::{FeedChange, FeedState};
use weft_core::common::stop::{Reason, StopCode};
use weft_core::outputs::feed::batching::{BatchRejection, ReadMore, UnsentLines, find_rejected, is_urgent};
use weft_core::outputs::feed::captured::sent_since;
use weft_core::outputs::feed::error::{FeedError, FeedErrorKind, reconfigured};
use weft_core::outputs::feed::outbox::{Outbox, OutgoingBatch, QueueMessage, SinkProgress};
use weft_core::outputs::feed::position::{CopyCursor, FeedPosition};

use super::PublisherArgs;
use super::interruption::Interruption;
use super::status::SinkStatus;
use crate::feed::reader::{FeedPart, ReaderPlace};
use crate::metrics;
use crate::panics::catch_panic;
use crate::ports::sink::{Publisher, SinkError};
use crate::shared_cell::SharedCell;
use crate::status::ChannelState;
use crate::timing::Backoff;

const STORE_EVERY: Duration = Duration::from_secs(1);
/// An idle feed stores its position too, or the position would become older than the history.
const IDLE_STORE_EVERY: Duration = Duration::from_secs(60);
const RETRY: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(5));
/// A capture that is starting, or moving to another node, is not reported for this long.
const UNAVAILABLE_MAX: Duration = Duration::from_secs(5);

pub(super) struct Sending<'a> {
    args: &'a PublisherArgs,
    /// The epoch of this node's assignment.
    epoch: u64,
    /// The feed's shared state when sending began.
    agreed: FeedState,
    /// The newest progress, and whether the sink has committed it.
    progress: SharedCell<Option<(SinkProgress, bool)>>,
    /// Batches end before the message with this id, to isolate a rejected message.
    cut: SharedCell<Option<String>>,
}

impl<'a> Sending<'a> {
    pub fn new(args: &'a PublisherArgs, epoch: u64, agreed: FeedState) -> Sending<'a> {
        Sending { args, epoch, agreed, progress: SharedCell::default(), cut: SharedCell::default() }
    }

    /// Runs until it is dropped.
    pub async fn run(&self) {
        tokio::join!(self.keep_trying(), self.keep_storing());
    }

    /// Stores the last progress and reads it back, so that the next run starts from it.
    pub async fn hand_over(&self) {
        let _ = self.store().await;
        let _ = self.args.group.read().await;
    }

    async fn keep_storing(&self) {
        let mut stored = None;
        loop {
            sleep(STORE_EVERY).await;
            let now = self.progress.get();
            if now != stored && self.store().await.is_ok() {
                stored = now;
            }
        }
    }

    async fn store(&self) -> Result<(), Interruption> {
        let Some((progress, is_committed)) = self.progress.get() else { return Ok(()) };
        let (instance, epoch, moves) = (self.args.worker.instance.clone(), self.epoch, self.agreed.moves);
        let reach = FeedChange::Reach { instance, epoch, moves, progress: progress.to_json(), is_committed };
        let agreed = self.args.group.propose(SiteCommand::Feed(self.args.feed.clone(), reach)).await;
        agreed.map(drop).map_err(Interruption::of_group)
    }

    async fn keep_trying(&self) {
        let (mut backoff, mut failing_since) = (RETRY, Instant::now());
        loop {
            let before = self.progress.get();
            let ended = match catch_panic(self.attempt()).await {
                Ok(Err(Interruption::Narrowed)) => continue,
                Ok(Err(ended)) => ended,
                Err(panic) => Interruption::Other(Reason::internal("sending the feed", panic)),
            };
            if self.progress.get() != before
                || self.args.status_cell.get().state != ChannelState::Stopped && !backoff.has_failed()
            {
                (backoff, failing_since) = (RETRY, Instant::now());
            }
            let is_brief = matches!(&ended, Interruption::Feed(error) if error.kind.is_transient());
            if !is_brief || failing_since.elapsed() > UNAVAILABLE_MAX {
                self.report(&ended);
            }
            sleep(backoff.next_pause().max(ended.requested_pause())).await;
        }
    }

    fn report(&self, ended: &Interruption) {
        let name = &self.args.feed;
        let Some((reason, skip)) = ended.explain(name) else { return };
        self.args.status_cell.update(|status| {
            if status.reason.as_ref() != Some(&reason) {
                let code = reason.code.as_str();
                tracing::warn!(
                    feed = name,
                    code,
                    reason = reason.text,
                    "the feed is stopped, and Weft keeps retrying"
                );
            }
            (status.state, status.reason, status.skip) = (ChannelState::Stopped, Some(reason), skip);
        });
    }

    /// The newest progress that this node or its site knows. A new feed starts at the SCN where it was given its sink.
    async fn agreed_progress(&self) -> Result<(SinkProgress, bool), Interruption> {
        if let Some(known) = self.progress.get() {
            return Ok(known);
        }
        let PublisherArgs { feed, worker, group, .. } = self.args;
        // This node's own copy of the state may lack what another node stored last.
        let site = group.read().await.map_err(Interruption::of_group)?;
        let state = self.args.state_in(&site);
        if let Some(stored) = &state.progress {
            let unreadable = || {
                Interruption::Other(StopCode::FeedPositionLost.because(
                    "the feed's position was stored by a later release of Weft. Run that release on this \
                     node",
                ))
            };
            return Ok((SinkProgress::from_json(stored).ok_or_else(unreadable)?, state.is_committed));
        }
        let capture = &worker.captured.as_ref().ok_or_else(|| Interruption::Feed(reconfigured()))?.args;
        let not_started = || {
            let why = format!("Weft has not started to read the binlog of {} yet", worker.instance);
            Interruption::Feed(FeedErrorKind::Unavailable.error(why))
        };
        let scn = sent_since(&capture.buffer.catalog(), feed).ok_or_else(not_started)?;
        let copy = self.args.copies.then(CopyCursor::before_all);
        let position = FeedPosition { copy, ..FeedPosition::new(capture.id, scn, None) };
        let first = (SinkProgress { moves: self.agreed.moves, position, partly: None }, false);
        self.progress.set(Some(first.clone()));
        self.store().await.map(|()| first)
    }

    async fn attempt(&self) -> Result<Infallible, Interruption> {
        let args = self.args;
        let (agreed, was_committed) = self.agreed_progress().await?;
        args.status_cell.update(|status| status.position = Some(agreed.position.clone()));
        let mut publisher = args.ports.connect(self.epoch).await.map_err(Interruption::Sink)?;
        let committed = publisher.recover().await.map_err(Interruption::Sink)?;
        let committed = committed.as_deref().and_then(SinkProgress::from_json);
        let must_have = was_committed && args.is_exact;
        let progress = agreed.clone().or_committed(committed, must_have).ok_or_else(|| {
            Interruption::Other(StopCode::FeedPositionLost.because(format!(
                "the sink has lost the feed's position, and may have lost messages too. To send all rows \
                 again, run weft feed rewind {} --to copy. To continue from the last known position, use \
                 --to {} instead",
                args.feed, agreed.position
            )))
        })?;
        let mut reader = args.ports.read(progress.position.clone()).await.map_err(Interruption::Feed)?;
        if !args.is_exact && progress.position.copy.is_some() {
            // The sink will have lines beyond the stored position, so the next attempt must not leave changes out.
            let mut stored = progress.clone();
            stored.position.allow_repeats();
            self.progress.set(Some((stored, false)));
            self.store().await?;
        }
        let outbox = Outbox::new(args.routing.clone(), args.digest, progress, self.agreed.skipped.clone());
        let outbox = outbox.for_tables(args.topic_tables.clone());
        let (parts, taken) = mpsc::channel(4);
        let reading = async {
            let mut has_more = true;
            while has_more {
                let part = reader.next_part().await;
                has_more = part.is_ok() & parts.send(part).await.is_ok();
            }
            std::future::pending().await
        };
        let hindrance = publisher.hindrance();
        let reporting = async {
            loop {
                hindrance.wait_for(Option::is_some).await;
                if let Some(error) = hindrance.update(Option::take) {
                    self.report(&Interruption::Sink(error));
                }
            }
        };
        tokio::select! {
            never = reading => never,
            never = reporting => never,
            ended = self.send(&mut *publisher, outbox, taken) => ended,
        }
    }

    async fn send(
        &self,
        publisher: &mut dyn Publisher,
        mut outbox: Outbox,
        mut parts: mpsc::Receiver<Result<FeedPart, FeedError>>,
    ) -> Result<Infallible, Interruption> {
        let SinkStatus { state, messages: sent_before, .. } = self.args.status_cell.get();
        let (mut idle_due, mut is_proven) = (Instant::now(), state != ChannelState::Stopped);
        loop {
            let (lines, reached) = self.gather(&mut outbox, &mut parts).await;
            let cut = self.cut.get().and_then(|id| outbox.before(&id));
            let first = self.args.batching.lines_before_cut(lines, cut, |lines| outbox.whole(lines));
            for lines in [first, lines - first].into_iter().filter(|lines| *lines > 0) {
                let batch = outbox.batch(lines);
                if !is_urgent(&batch, outbox.progress()) && Instant::now() < idle_due {
                    outbox.sent(lines, batch.progress);
                } else {
                    outbox.sent(lines, self.publish(publisher, batch).await?);
                    idle_due = Instant::now() + IDLE_STORE_EVERY;
                }
            }
            // The first line only reports the position, so it does not prove that the sink works again.
            is_proven |= self.args.status_cell.get().messages > sent_before
                || reached.as_ref().is_ok_and(|at| at.is_current);
            let is_copying = outbox.progress().position.copy.is_some();
            let (reached, position) =
                (reached.map_err(Interruption::Feed)?, outbox.progress().position.clone());
            self.args.status_cell.update(|status| {
                status.position = Some(position);
                if is_proven {
                    status.state = if is_copying { ChannelState::Copying } else { ChannelState::Running };
                    (status.reason, status.skip, status.time) = (None, None, Some(reached.time));
                }
            });
        }
    }

    /// Reads lines into the outbox. Returns how many to send next, and where the reader is or why it has stopped.
    async fn gather(
        &self,
        outbox: &mut Outbox,
        parts: &mut mpsc::Receiver<Result<FeedPart, FeedError>>,
    ) -> (usize, Result<ReaderPlace, FeedError>) {
        let (mut part, mut began) = (parts.recv().await, None);
        loop {
            let reached = match part.unwrap_or_else(|| Err(reconfigured())) {
                Ok(FeedPart { output, reached }) => {
                    outbox.take(output);
                    reached
                }
                Err(error) => return (outbox.whole(usize::MAX), Err(error)),
            };
            let ((lines, bytes), began) = (outbox.waiting(), *began.get_or_insert_with(Instant::now));
            let unsent =
                UnsentLines { lines, bytes, whole_lines: outbox.whole(lines), is_midway: reached.is_midway };
            let (ready, more) = self.args.batching.next_batch(unsent);
            part = match more {
                ReadMore::UntilAge(age) => match timeout_at(began + age, parts.recv()).await {
                    Ok(next) => next,
                    Err(_) => return (ready, Ok(reached)),
                },
                ReadMore::IfAvailable if !parts.is_empty() => parts.recv().await,
                ReadMore::IfAvailable | ReadMore::No => return (ready, Ok(reached)),
            };
        }
    }

    async fn publish(
        &self,
        publisher: &mut dyn Publisher,
        batch: OutgoingBatch,
    ) -> Result<SinkProgress, Interruption> {
        let OutgoingBatch { mut messages, mut progress } = batch;
        if !self.args.is_exact {
            progress.position.allow_repeats();
        }
        let (progress_json, mut backoff) = (progress.to_json(), RETRY);
        while let Err(error) = publisher.publish(&messages, &progress_json).await {
            let Some(unsent) = publisher.take_unsent() else { return Err(self.failed(&messages, error)) };
            // A new attempt would start with the whole batch, and repeat what the sink has accepted.
            self.count_sent(messages.len() - unsent.len());
            messages = unsent;
            let ended = Interruption::Sink(error);
            self.report(&ended);
            sleep(backoff.next_pause().max(ended.requested_pause())).await;
        }
        self.count_sent(messages.len());
        self.progress.set(Some((progress.clone(), self.args.is_exact)));
        Ok(progress)
    }

    fn count_sent(&self, messages: usize) {
        metrics::FEED_MESSAGES.counter(&[("feed", &self.args.feed)]).increment(messages as u64);
        self.args.status_cell.update(|status| status.messages += messages as u64);
    }

    fn failed(&self, messages: &[QueueMessage], error: SinkError) -> Interruption {
        let SinkError::Refused { index, why } = &error else { return Interruption::Sink(error) };
        let rejection = find_rejected(messages, *index, self.cut.get().as_deref());
        match rejection {
            Some(BatchRejection::CutBefore(message)) => {
                self.cut.set(Some(message.id.clone()));
                Interruption::Narrowed
            }
            Some(BatchRejection::StopAt(message)) => Interruption::refused(message, why),
            None => Interruption::Sink(error),
        }
    }
}
