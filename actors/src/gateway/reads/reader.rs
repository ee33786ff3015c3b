//! Follows the node's event buffer, and publishes each complete transaction in the application's window.
//!
//! After any error the window is filled again from the buffer, which may hold another history by then. Clients are not
//! reset by that, unless their own positions are gone.

use std::convert::Infallible;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use weft_core::common::scn::Scn;
use weft_core::common::time::Micros;
use weft_core::outputs::feed::error::{FeedError, FeedErrorKind};
use weft_core::outputs::feed::position::{FeedPosition, FeedStart};
use weft_core::outputs::feed::select::FeedView;
use weft_core::outputs::gateway::error::{GatewayError, ResetReason};
use weft_core::outputs::gateway::intake::WindowIntake;
use weft_core::outputs::gateway::window::WindowTransaction;
use weft_core::transport::filter::transform::Transforms;

use super::{AppReads, wake};
use crate::feed::frames::FeedFrames;
use crate::feed::reader::as_compared;
use crate::feed::start;

/// An event buffer up to this size is read whole at the start. Of a larger one, at least this much binlog is read.
const REFILL_BYTES: u64 = 128 << 20;
/// The greatest `max_binlog_size`.
const BINLOG_FILE_BYTES: u64 = 1 << 30;
/// The reader publishes, and yields to other tasks, after this many frames or bytes of them.
const FRAMES_PER_TURN: usize = 256;
const BYTES_PER_TURN: usize = 256 << 10;
/// A shorter interruption of capture is not reported, because another node may be taking over.
const INTERRUPTED_MAX: Duration = Duration::from_secs(3);
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// MariaDB logs commit times in whole seconds.
const COMMIT_TIME_ERROR_US: u64 = 1_000_000;

impl AppReads {
    pub(super) async fn keep_reading(&self) {
        let mut reported = String::new();
        loop {
            let Err(error) = self.read().await;
            if error.detail != reported {
                tracing::debug!(app = self.spec.name, %error, "the gateway reads the event buffer again");
                reported.clone_from(&error.detail);
            }
            let why =
                format!("this node cannot read the captured changes of {} at the moment", self.instance);
            self.state.send_modify(|state| state.trouble = Some(why));
            sleep(LOOK_EVERY).await;
        }
    }

    async fn read(&self) -> Result<Infallible, FeedError> {
        let (mut newest, tables) = (self.args.newest.subscribe(), self.spec.table_filter());
        let mut frames = FeedFrames::new(self.args.clone(), tables.clone());
        let (name, instance) = (self.spec.feed_name(), self.instance.clone());
        let view = FeedView {
            name,
            instance,
            tables,
            transforms: Transforms::default(),
            narrowed: None,
            origins: Vec::new(),
        };
        let view = as_compared(&self.args, view).await?;
        let first = refill_start(&mut frames)?;
        let position = start::at(&frames, first)?;
        frames.seek(first);
        frames.open().await?;
        self.restart(position.clone());
        let mut intake = WindowIntake::new(self.spec.clone(), view, position);
        let (mut transactions, mut committed) = (Vec::new(), self.args.clock.now());
        let mut interrupted_since = Instant::now().checked_sub(INTERRUPTED_MAX);
        loop {
            newest.mark_unchanged();
            let (mut count, mut bytes, mut is_current) = (0, 0, false);
            while count < FRAMES_PER_TURN && bytes < BYTES_PER_TURN && !is_current {
                match frames.next().await? {
                    Some(frame) => {
                        (count, bytes, committed) =
                            (count + 1, bytes + frame.raw.len(), frame.header.commit_time);
                        intake.take(frame, &frames.catalog, &mut transactions);
                    }
                    None => is_current = true,
                }
            }
            // New frames show that capture runs.
            let is_arriving = count > 0 && self.state.borrow().is_filled;
            interrupted_since = interrupted_since.filter(|_| !is_arriving);
            let trouble = if is_arriving { None } else { self.trouble(&mut interrupted_since) };
            self.publish(&mut transactions, is_current, trouble, committed);
            match is_current {
                true => _ = timeout(LOOK_EVERY, newest.changed()).await,
                false => tokio::task::yield_now().await,
            }
        }
    }

    /// Says why no changes arrive, once that has lasted for a while.
    fn trouble(&self, interrupted_since: &mut Option<Instant>) -> Option<String> {
        let health = self.args.status_cell.get();
        if health.stop_reason.is_none() && !health.is_interrupted() {
            *interrupted_since = None;
            return None;
        }
        let has_lasted = interrupted_since.get_or_insert_with(Instant::now).elapsed() >= INTERRUPTED_MAX;
        (has_lasted || health.is_at_gap())
            .then(|| format!("this node is not receiving changes from {}", self.instance))
    }

    /// Listeners are marked before the position is announced, so whoever has waited for a fence finds their changes.
    fn publish(
        &self,
        transactions: &mut Vec<WindowTransaction>,
        is_current: bool,
        trouble: Option<String>,
        committed: Micros,
    ) {
        let is_idle = transactions.is_empty() && is_current && trouble.is_none();
        let (woken, read_to) = {
            let mut window = self.window();
            (window.publish(transactions.drain(..)), window.position().scn)
        };
        let lag_us = self.args.clock.now().since(committed).saturating_sub(COMMIT_TIME_ERROR_US);
        self.state.send_modify(|state| {
            state.is_filled |= is_current;
            (state.read_to, state.trouble, state.lag_us) =
                (read_to, trouble, if is_idle { 0 } else { lag_us });
        });
        wake(woken);
    }

    /// Returns the SCN that an offset's position has in this node's history. After a failover, it is found by its GTID.
    pub(in crate::gateway) async fn locate(&self, position: &FeedPosition) -> Result<Scn, GatewayError> {
        if position.instance != self.args.id {
            return Err(ResetReason::Offset.into());
        } else if self.window().has_passed(position) {
            return Ok(position.scn);
        }
        let mut frames = FeedFrames::new(self.args.clone(), self.spec.table_filter());
        match start::find(&mut frames, FeedStart::After(position.clone())).await {
            Ok(found) => self.reach(found.scn).await.map(|()| found.scn),
            Err(error) if error.kind == FeedErrorKind::Unavailable => {
                Err(GatewayError::unavailable("this node cannot check the offset at the moment"))
            }
            Err(_) => Err(ResetReason::History.into()),
        }
    }
}

/// The SCN after which the window is filled. Reading a whole large buffer would delay all clients.
fn refill_start(frames: &mut FeedFrames) -> Result<Scn, FeedError> {
    let oldest = frames.oldest().ok_or_else(|| frames.not_captured())?;
    let tip = frames.args.tip();
    if frames.args.buffer.size().0 <= REFILL_BYTES {
        return Ok(oldest);
    } else if tip.log_pos >= REFILL_BYTES {
        return Ok(oldest.max(Scn { log_pos: tip.log_pos - REFILL_BYTES, ..tip }));
    }
    // The length of the previous file is not known, so its end is searched for.
    let in_previous = |log_pos| Scn::of_transaction(tip.epoch, tip.log_index.saturating_sub(1), log_pos);
    for step in (1..=BINLOG_FILE_BYTES / REFILL_BYTES).rev() {
        let probe = in_previous(step * REFILL_BYTES);
        if start::header_from(frames, probe)?.is_some_and(|next| next.scn.log_index == probe.log_index) {
            return Ok(oldest.max(in_previous((step - 1) * REFILL_BYTES)));
        }
    }
    Ok(oldest.max(in_previous(0)))
}
