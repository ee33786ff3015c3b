//! Sends a feed into its sink, while this node serves its instance.
//!
//! How far it is goes to the site's group each second, so that another node repeats no more than that. A sink that commits
//! it with the messages has the last word on it.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout_at};
use weft_actors::board::Board;
use weft_actors::caught::caught;
use weft_actors::feed::reader::{FeedPart, ReaderPlace};
use weft_actors::metrics;
use weft_actors::node::post::Role;
use weft_actors::ports::Clock;
use weft_actors::site::Group;
use weft_actors::status::ChannelState;
use weft_core::feed::captured::sent_since;
use weft_core::feed::error::{FeedError, FeedErrorKind};
use weft_core::feed::outbox::{Outbox, OutgoingBatch, QueueMessage, SinkProgress};
use weft_core::feed::position::{CopyCursor, FeedPosition, FeedStart};
use weft_core::site::feed::{FeedChange, FeedState};
use weft_core::site::{SiteCommand, SiteState};
use weft_core::stop::{Reason, StopCode};
use weft_sinks::{Message, Publisher, SinkError, SinkKind};

use super::boards::{SinkStanding, SkipTo, Skippable};
use super::local::{self, capture, reconfigured};
use super::pace::PacedReader;
use crate::config::{Feed, SinkAccess};
use crate::node::runtime::Runtime;
use crate::node::wall_clock::WallClock;

const STORE_EVERY: Duration = Duration::from_secs(1);
/// Of a quiet feed, whose position would grow older than the history.
const QUIET_STORE_EVERY: Duration = Duration::from_secs(60);
const AGAIN_FIRST: Duration = Duration::from_millis(200);
const AGAIN_MAX: Duration = Duration::from_secs(5);
/// Capture that has just begun, or is taken over, is no reason to show for so long.
const UNAVAILABLE_MAX: Duration = Duration::from_secs(5);
const BATCH_LINES: usize = 5_000;
const BATCH_BYTES: usize = 4 << 20;
/// What webhooks take by default.
const POST_BYTES: usize = 512 << 10;
/// A transaction of Kafka costs two round trips and some writes, so it gathers for so long.
const GATHER_FOR: Duration = Duration::from_millis(100);
/// A larger transaction of the source goes in several of Kafka; so does one that takes longer to read.
const SPLIT_BYTES: usize = 64 << 20;
const SPLIT_AFTER: Duration = Duration::from_secs(30);

/// Why an attempt ended. All are tried again.
enum Interruption {
    Feed(FeedError),
    Sink(SinkError),
    Refused {
        id: String,
        why: String,
    },
    /// One of several messages was refused: fewer go next.
    Narrowed,
    Other(Reason),
}

struct Sending {
    runtime: Arc<Runtime>,
    feed: Feed,
    group: Group,
    board: Board<SinkStanding>,
    /// Of this node's assignment.
    epoch: u64,
    /// As it was when this began.
    agreed: FeedState,
    /// The newest, and whether the sink has committed it.
    progress: Board<Option<(SinkProgress, bool)>>,
    /// No batch goes on from what is before the message with this id into it: that one may be refused, or one before.
    cut: Board<Option<String>>,
}

/// Until it is dropped.
pub(super) async fn keep_sending(
    runtime: Arc<Runtime>,
    name: String,
    group: Group,
    board: Board<SinkStanding>,
) {
    let feed = runtime.neighbours.deployment.feeds[&name].clone();
    let Some(post) = runtime.posts.iter().find(|post| post.instance == feed.from) else { return };
    let (mut role, mut state) = (post.role.subscribe(), group.state());
    let of = |state: &SiteState| state.feeds.get(&name).cloned().unwrap_or_default();
    let ordered = |state: &FeedState| (state.is_paused, state.moves, state.skipped.len());
    board.set(SinkStanding::default());
    loop {
        let serves = role.borrow_and_update().clone();
        let agreed = of(&state.borrow_and_update());
        let (before, stored) = (ordered(&agreed), agreed.progress.as_deref().and_then(read_progress));
        board.update(|standing| {
            standing.state = if agreed.is_paused { ChannelState::Paused } else { ChannelState::Starting };
            (standing.reason, standing.skip, standing.position) =
                (None, None, stored.map(|stored| stored.position));
            standing.time = Some(standing.time.unwrap_or(WallClock.now())).filter(|_| post.is_served());
        });
        let sending = match serves {
            Role::Serve { epoch } if !agreed.is_paused => {
                let (runtime, feed, group, board) =
                    (runtime.clone(), feed.clone(), group.clone(), board.clone());
                Some(Sending {
                    runtime,
                    feed,
                    group,
                    board,
                    epoch,
                    agreed,
                    progress: Board::default(),
                    cut: Board::default(),
                })
            }
            _ => None,
        };
        let work = async {
            let Some(sending) = &sending else { return std::future::pending().await };
            tokio::join!(sending.keep_trying(), sending.keep_storing())
        };
        tokio::select! {
            _ = work => {}
            _ = role.wait_for(|role| *role != serves) => {}
            _ = state.wait_for(|state| ordered(&of(state)) != before) => {}
        }
        if let Some(sending) = &sending {
            let _ = sending.store().await;
            // The next one goes on from that.
            let _ = group.read().await;
        }
    }
}

fn code_of(error: &SinkError) -> StopCode {
    match error {
        SinkError::Unreachable { .. } => StopCode::SinkUnreachable,
        SinkError::Stopped(_) | SinkError::Refused { .. } => StopCode::SinkRefused,
        SinkError::Fenced(_) => StopCode::TakenOver,
    }
}

pub(super) fn read_progress(text: &str) -> Option<SinkProgress> {
    serde_json::from_str(text).ok()
}

pub(super) fn progress_text(progress: &SinkProgress) -> String {
    serde_json::to_string(progress).expect("plain data is always JSON")
}

impl Sending {
    fn sink(&self) -> &SinkAccess {
        &self.runtime.sinks[&self.feed.name]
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
        let (instance, epoch, moves) = (self.feed.from.clone(), self.epoch, self.agreed.moves);
        let reach =
            FeedChange::Reach { instance, epoch, moves, progress: progress_text(&progress), is_committed };
        let agreed = self.group.propose(SiteCommand::Feed(self.feed.name.clone(), reach)).await;
        agreed
            .map(drop)
            .map_err(|error| Interruption::Other(StopCode::NodeNotReady.because(error.to_string())))
    }

    async fn keep_trying(&self) {
        let (mut pause, mut failing_since) = (AGAIN_FIRST, Instant::now());
        loop {
            let before = self.progress.get();
            let ended = match caught(self.attempt()).await {
                Ok(Err(Interruption::Narrowed)) => continue,
                Ok(Err(ended)) => ended,
                Err(panic) => Interruption::Other(Reason::internal("sending the feed", panic)),
            };
            if self.progress.get() != before
                || self.board.get().state != ChannelState::Stopped && pause == AGAIN_FIRST
            {
                (pause, failing_since) = (AGAIN_FIRST, Instant::now());
            }
            let is_brief = matches!(&ended, Interruption::Feed(error) if error.kind.passes());
            if !is_brief || failing_since.elapsed() > UNAVAILABLE_MAX {
                self.tell(&ended);
            }
            match ended {
                Interruption::Sink(SinkError::Unreachable { retry_after: Some(asked), .. }) => {
                    sleep(asked.max(pause)).await
                }
                _ => sleep(pause).await,
            }
            pause = (pause * 2).min(AGAIN_MAX);
        }
    }

    fn tell(&self, ended: &Interruption) {
        let name = &self.feed.name;
        let resend = format!("To send all rows again, run weft feed rewind {name} --to copy");
        let (reason, skip) = match ended {
            Interruption::Feed(error) => {
                let cause = error.cause();
                let reason = error.kind.stop_code().because(cause);
                match (error.position.as_deref(), error.kind) {
                    (Some(position), _) => (
                        reason
                            .and(format!("To continue without these changes, run weft feed skip {name}"))
                            .and(resend),
                        Some(Skippable { to: SkipTo::Position(position.clone()), cause: cause.to_owned() }),
                    ),
                    (None, FeedErrorKind::Lost | FeedErrorKind::Foreign) => (reason.and(resend), None),
                    (None, _) => (reason, None),
                }
            }
            Interruption::Refused { id, why } => (
                StopCode::FeedChangeRejected
                    .because(format!("{why}. To continue without this message, run weft feed skip {name}")),
                Some(Skippable { to: SkipTo::Message(id.clone()), cause: why.clone() }),
            ),
            Interruption::Sink(error) => (code_of(error).because(error.to_string()), None),
            Interruption::Narrowed => return,
            Interruption::Other(why) => (why.clone(), None),
        };
        self.board.update(|standing| {
            if standing.reason.as_ref() != Some(&reason) {
                let code = reason.code.as_str();
                tracing::warn!(
                    feed = name,
                    code,
                    reason = reason.text,
                    "the feed is stopped, and Weft keeps retrying"
                );
            }
            (standing.state, standing.reason, standing.skip) = (ChannelState::Stopped, Some(reason), skip);
        });
    }

    /// What the site has, or this node since. A feed that has not begun does so where it was given its sink.
    async fn agreed_progress(&self) -> Result<(SinkProgress, bool), Interruption> {
        if let Some(known) = self.progress.get() {
            return Ok(known);
        }
        // This node's own copy of the state may lack what another one stored last.
        let state = self
            .group
            .read()
            .await
            .map_err(|error| Interruption::Other(StopCode::NodeNotReady.because(error.to_string())))?;
        let state = state.feeds.get(&self.feed.name).cloned().unwrap_or_default();
        if let Some(stored) = &state.progress {
            let odd = || {
                Interruption::Other(StopCode::FeedPositionLost.because(
                    "the feed's position was stored by a later release of Weft. Run that release on this \
                     node",
                ))
            };
            return Ok((read_progress(stored).ok_or_else(odd)?, state.is_committed));
        }
        let args = capture(&self.runtime, &self.feed).ok_or_else(|| Interruption::Feed(reconfigured()))?;
        let waits = || {
            FeedErrorKind::Unavailable
                .error(format!("Weft has not started to read the binlog of {} yet", self.feed.from))
        };
        let scn =
            sent_since(&args.buffer.catalog(), &self.feed.name).ok_or_else(|| Interruption::Feed(waits()))?;
        let copy = self.feed.copies.then(CopyCursor::before_all);
        let position = FeedPosition { copy, ..FeedPosition::new(args.id, scn, None) };
        let first = (SinkProgress { moves: self.agreed.moves, position, partly: None }, false);
        self.progress.set(Some(first.clone()));
        self.store().await.map(|()| first)
    }

    async fn attempt(&self) -> Result<Infallible, Interruption> {
        let (agreed, was_committed) = self.agreed_progress().await?;
        self.board.update(|standing| standing.position = Some(agreed.position.clone()));
        let mut publisher =
            weft_sinks::connect(&self.sink().options, self.epoch).await.map_err(Interruption::Sink)?;
        let committed = publisher.recover().await.map_err(Interruption::Sink)?;
        let committed = committed.as_deref().and_then(read_progress);
        let must_have = was_committed && self.sink().is_exact;
        let progress = agreed.clone().or_committed(committed, must_have).ok_or_else(|| {
            Interruption::Other(StopCode::FeedPositionLost.because(format!(
                "the sink has lost the feed's position, and may have lost messages too. To send all rows \
                 again, run weft feed rewind {} --to copy. To continue from the last known position, use \
                 --to {} instead",
                self.feed.name, agreed.position
            )))
        })?;
        let after = FeedStart::After(progress.position.clone());
        let reader = local::open(&self.runtime, &self.feed.name, after, None).await;
        let mut reader = PacedReader::new(reader.map_err(Interruption::Feed)?.describing(), &self.runtime);
        if !self.sink().is_exact && progress.position.copy.is_some() {
            // The sink will have lines beyond the stored position, so the next attempt must not leave changes out.
            let mut stored = progress.clone();
            stored.position.allow_repeats();
            self.progress.set(Some((stored, false)));
            self.store().await?;
        }
        let digest = self.runtime.neighbours.deployment.view(&self.feed, None).digest();
        let outbox = Outbox::new(self.sink().routing.clone(), digest, progress, self.agreed.skipped.clone());
        let outbox = outbox.for_tables(self.sink().topic_tables.clone());
        let (parts, taken) = mpsc::channel(4);
        let reading = async {
            let mut goes_on = true;
            while goes_on {
                let part = reader.next(u64::MAX).await;
                goes_on = part.is_ok() & parts.send(part).await.is_ok();
            }
            std::future::pending().await
        };
        tokio::select! {
            never = reading => never,
            ended = self.send(&mut *publisher, outbox, taken) => ended,
        }
    }

    async fn send(
        &self,
        publisher: &mut dyn Publisher,
        mut outbox: Outbox,
        mut parts: mpsc::Receiver<Result<FeedPart, FeedError>>,
    ) -> Result<Infallible, Interruption> {
        let SinkStanding { state, messages: sent_before, .. } = self.board.get();
        let (mut quiet_due, mut is_proven) = (Instant::now(), state != ChannelState::Stopped);
        loop {
            let (lines, reached) = self.gather(&mut outbox, &mut parts).await;
            let first = self.before_cut(&outbox, lines);
            for lines in [first, lines - first].into_iter().filter(|lines| *lines > 0) {
                let batch = outbox.batch(lines);
                let ends_copy =
                    batch.progress.position.copy.is_none() && outbox.progress().position.copy.is_some();
                if batch.messages.is_empty() && Instant::now() < quiet_due && !ends_copy {
                    outbox.sent(lines, batch.progress);
                } else {
                    outbox.sent(lines, self.publish(publisher, batch).await?);
                    quiet_due = Instant::now() + QUIET_STORE_EVERY;
                }
            }
            // The first line only says where it is, and proves nothing of the sink.
            is_proven |=
                self.board.get().messages > sent_before || reached.as_ref().is_ok_and(|at| at.is_current);
            let is_copying = outbox.progress().position.copy.is_some();
            let (reached, position) =
                (reached.map_err(Interruption::Feed)?, outbox.progress().position.clone());
            self.board.update(|standing| {
                standing.position = Some(position);
                if is_proven {
                    standing.state = if is_copying { ChannelState::Copying } else { ChannelState::Running };
                    (standing.reason, standing.skip, standing.time) = (None, None, Some(reached.time));
                }
            });
        }
    }

    /// How many of these lines go by themselves.
    fn before_cut(&self, outbox: &Outbox, lines: usize) -> usize {
        let before = self.cut.get().and_then(|id| outbox.before(&id)).unwrap_or(lines).min(lines);
        if self.sink().options.exactly_once && before < lines { outbox.whole(before) } else { before }
    }

    /// How many lines go out next, and where the reader is or why it got no further.
    async fn gather(
        &self,
        outbox: &mut Outbox,
        parts: &mut mpsc::Receiver<Result<FeedPart, FeedError>>,
    ) -> (usize, Result<ReaderPlace, FeedError>) {
        let in_transactions = self.sink().options.exactly_once;
        let bytes_max = if self.sink().kind == SinkKind::Webhook { POST_BYTES } else { BATCH_BYTES };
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
            let is_full = lines >= BATCH_LINES || bytes >= bytes_max;
            let (ready, until) = match outbox.whole(lines) {
                0 if in_transactions && reached.is_midway && bytes < SPLIT_BYTES => {
                    (lines, began + SPLIT_AFTER)
                }
                0 => (lines, began),
                whole if in_transactions && bytes > 0 && !is_full => (whole, began + GATHER_FOR),
                whole => (if in_transactions { whole } else { lines }, began),
            };
            part = match until > began {
                true => match timeout_at(until, parts.recv()).await {
                    Ok(next) => next,
                    Err(_) => return (ready, Ok(reached)),
                },
                false if is_full || parts.is_empty() => return (ready, Ok(reached)),
                false => parts.recv().await,
            };
        }
    }

    async fn publish(
        &self,
        publisher: &mut dyn Publisher,
        mut batch: OutgoingBatch,
    ) -> Result<SinkProgress, Interruption> {
        if !self.sink().is_exact {
            batch.progress.position.allow_repeats();
        }
        let message = |QueueMessage { topic, key, value, id }| Message { topic, key, value, id };
        let mut messages: Vec<Message> = batch.messages.into_iter().map(message).collect();
        let (progress, mut pause) = (progress_text(&batch.progress), AGAIN_FIRST);
        while let Err(error) = publisher.publish(&messages, &progress).await {
            let Some(unsent) = publisher.take_unsent() else {
                return Err(match error {
                    SinkError::Refused { index, why } if !messages.is_empty() => {
                        self.refused(&messages, index, &why)
                    }
                    error => Interruption::Sink(error),
                });
            };
            // A new attempt would begin with the whole batch, and repeat what the sink has taken.
            self.count_sent(messages.len() - unsent.len());
            messages = unsent;
            self.tell(&Interruption::Sink(error));
            sleep(pause).await;
            pause = (pause * 2).min(AGAIN_MAX);
        }
        self.count_sent(messages.len());
        self.progress.set(Some((batch.progress.clone(), self.sink().is_exact)));
        Ok(batch.progress)
    }

    fn count_sent(&self, messages: usize) {
        metrics::FEED_MESSAGES.counter(&[("feed", &self.feed.name)]).increment(messages as u64);
        self.board.update(|standing| standing.messages += messages as u64);
    }

    /// What stands before the message goes out first. Where the sink does not say which one it is, halves tell.
    fn refused(&self, messages: &[Message], index: Option<usize>, why: &str) -> Interruption {
        let (first, meant) =
            (&messages[0].id, &messages[index.unwrap_or(messages.len() / 2).min(messages.len() - 1)]);
        let is_cut = index.is_some() && self.cut.get().as_ref() == Some(&meant.id);
        if meant.id != *first && !is_cut {
            self.cut.set(Some(meant.id.clone()));
            return Interruption::Narrowed;
        }
        let shown = |text: &Option<Bytes>| {
            let json: serde_json::Value = serde_json::from_slice(text.as_deref()?).ok()?;
            let line = json.get("payload").unwrap_or(&json);
            let (schema, table) = (line["source"]["db"].as_str()?, line["source"]["table"].as_str()?);
            Some(format!(" of {schema}.{table} with the key {:.200}", line["key"].to_string()))
        };
        let why = format!(
            "the sink rejected message {}{}: {why}",
            meant.id,
            shown(&meant.value).unwrap_or_default()
        );
        Interruption::Refused { id: meant.id.clone(), why }
    }
}
