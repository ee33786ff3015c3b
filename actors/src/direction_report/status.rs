//! The status of a direction: its phase, position, lag and counters. The direction's actor writes it, except
//! for the stall and the backlog, which the node adds. The admin API reads it.

use std::sync::Arc;

use weft_core::apply::hold::queue::{HeldQueues, QueueId};
use weft_core::common::scn::Scn;
use weft_core::common::stop::{Reason, StopCode, StopKind};
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;
use weft_core::outputs::feed::failover::report::ProgressReport;

use super::held::HeldQueueStatus;

/// The state of a direction, as `/v1/status` names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    Starting,
    /// The direction is running, and a copy to its target is not finished.
    Copying,
    Running,
    Paused,
    Stopped,
}

impl Phase {
    /// Whether changes are applied.
    pub fn runs(self) -> bool {
        matches!(self, Phase::Copying | Phase::Running)
    }
}

/// A failure of an instance, or of the network to it, that keeps a direction's changes from arriving.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outage {
    /// The full name of the instance.
    pub instance: String,
    /// It is `None` if the outage was reported by a node whose release has no stop codes.
    pub code: Option<StopCode>,
    /// What has failed, and what to do.
    pub reason: String,
}

/// The current state of one direction.
#[derive(Debug, Clone, PartialEq)]
pub struct DirectionStatus {
    pub phase: Phase,
    /// Why the direction is stopped or waiting.
    pub reason: Option<Reason>,
    /// Information that is not a problem, such as the progress of a copy. It is set only if there is no
    /// `reason`.
    pub note: Option<String>,
    /// The change that the direction stopped at, until it is past it.
    pub stopped_at: Option<Scn>,
    pub stop_kind: Option<StopKind>,
    /// The source's node is reachable, but refuses the pull.
    pub is_refused: bool,
    /// No node of the source's site is reachable.
    pub is_cut_off: bool,
    /// The outage for which the direction has waited too long. The node writes it, from what other nodes
    /// report about their databases.
    pub stalled_by: Option<Outage>,
    /// The watermark of the main queue. The lag is also that of the main queue.
    pub watermark: Option<Scn>,
    /// The time up to which the changes of all origins are applied. It is the source time of the watermark,
    /// or earlier if the changes that the source relays lag behind.
    pub passed_time: Micros,
    pub lag_us: u64,
    pub lag_bytes: u64,
    /// The part of `lag_bytes` that has not been received yet.
    pub behind_bytes: u64,
    /// The whole backlog, even while nothing is pulled, or `None` if it is unknown. The node writes it,
    /// because it learns the source's position from other nodes.
    pub backlog_bytes: Option<u64>,
    /// When the watermark last moved, by the node's clock. Initially it is the time at which the direction
    /// started.
    pub watermark_moved: Micros,
    pub transactions_applied: u64,
    pub rows_applied: u64,
    pub rows_skipped: u64,
    pub conflicts: u64,
    /// The held-table queues.
    pub held: Vec<HeldQueueStatus>,
    pub extent: DirectionExtent,
}

/// What the instance's [progress reports](crate::node::progress) need to know of a direction.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct DirectionExtent {
    /// The id of the target's server at the last recovery.
    pub server_id: u32,
    /// The main queue's watermark, and the newest SCN that may have been applied. It is `None` until the
    /// queue has run after a recovery.
    pub bounds: Option<(Scn, Scn)>,
    /// Where each held-table queue began. Unlike `held`, this is complete before the main queue advances.
    pub parted: Vec<(QueueId, Scn)>,
    pub is_copying: bool,
    /// The reports in the source's last heartbeat that had any.
    pub heard: Arc<Vec<ProgressReport>>,
}

impl DirectionStatus {
    /// The outage that stalls the direction, unless the direction is paused or stopped for a reason of its
    /// own.
    pub fn stall(&self) -> Option<&Outage> {
        self.stalled_by.as_ref().filter(|_| !matches!(self.phase, Phase::Paused | Phase::Stopped))
    }

    /// Whether it is stopped because changes were lost.
    pub fn is_at_gap(&self) -> bool {
        self.reason.as_ref().is_some_and(Reason::is_gap)
    }

    /// The phase that users see. A stalled direction is shown as stopped, although its actor keeps running.
    pub fn shown_phase(&self) -> Phase {
        if self.stall().is_some() { Phase::Stopped } else { self.phase }
    }

    /// The lowest watermark of all its queues.
    pub fn lowest_watermark(&self) -> Option<Scn> {
        self.watermark.map(|main| self.held.iter().map(|held| held.watermark).fold(main, Scn::min))
    }

    /// The greatest lag of all its queues.
    pub fn greatest_lag_us(&self) -> u64 {
        self.held.iter().map(|held| held.lag_us).fold(self.lag_us, u64::max)
    }

    /// Whether the table, by its name at the source, is in a held-table queue.
    pub fn holds(&self, table: &TableName) -> bool {
        HeldQueues(self.held.iter().map(|held| held.line.clone()).collect()).owner(table).is_some()
    }

    /// Records that everything up to `watermark` is applied.
    pub fn passed(&mut self, watermark: Scn, now: Micros) {
        if self.watermark != Some(watermark) {
            self.watermark_moved = now;
        }
        self.watermark = Some(watermark);
    }
}

impl Default for DirectionStatus {
    fn default() -> DirectionStatus {
        DirectionStatus {
            phase: Phase::Starting,
            reason: None,
            note: None,
            stopped_at: None,
            stop_kind: None,
            is_refused: false,
            is_cut_off: false,
            stalled_by: None,
            watermark: None,
            passed_time: Micros::ZERO,
            lag_us: 0,
            lag_bytes: 0,
            behind_bytes: 0,
            backlog_bytes: None,
            watermark_moved: Micros::ZERO,
            transactions_applied: 0,
            rows_applied: 0,
            rows_skipped: 0,
            conflicts: 0,
            held: Vec::new(),
            extent: DirectionExtent::default(),
        }
    }
}
