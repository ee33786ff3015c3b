//! What a direction shows of itself. Written by its actor, but for a stall; read by the admin API.

use std::sync::Arc;

use weft_core::feed::failover::report::ProgressReport;
use weft_core::hold::line::{LineId, SideLines};
use weft_core::scn::Scn;
use weft_core::stop::{Reason, StopCode, StopKind};
use weft_core::tables::TableName;
use weft_core::time::Micros;

use super::held::HeldLine;

/// As `/v1/status` names them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    Starting,
    /// It runs, and a copy into it is not done.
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

/// Trouble of an instance, or of the way to it, that keeps a direction's changes away.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outage {
    /// Full name.
    pub instance: String,
    /// None: it comes from the status of a node whose release has no codes.
    pub code: Option<StopCode>,
    /// What it is, and what to do.
    pub reason: String,
}

/// One direction now.
#[derive(Debug, Clone, PartialEq)]
pub struct DirectionStatus {
    pub phase: Phase,
    /// Why it is stopped or waits.
    pub reason: Option<Reason>,
    /// What it is doing, where that is no trouble: the progress of a copy, for example. Set only without a `reason`.
    pub note: Option<String>,
    /// The change that the direction stopped at, until it is past it.
    pub stopped_at: Option<Scn>,
    pub stop_kind: Option<StopKind>,
    /// The source's node answers, and does not serve the pull.
    pub is_refused: bool,
    /// No node of the source answers.
    pub is_cut_off: bool,
    /// It has waited too long for this. Written by the node, which hears what other nodes say of their databases.
    pub stalled_by: Option<Outage>,
    /// Of the main line, as the lag is.
    pub watermark: Option<Scn>,
    /// Time up to which the changes of all origins that the direction brings are applied: the source time
    /// of the watermark, or what the source passes on has come less far.
    pub passed_time: Micros,
    pub lag_us: u64,
    pub lag_bytes: u64,
    /// Of these, what was not received yet.
    pub behind_bytes: u64,
    /// The whole backlog, also while nothing is pulled; None if it is unknown. The node writes it, because it hears
    /// where the source is.
    pub backlog_bytes: Option<u64>,
    /// When the watermark moved last, by the node's clock; at first, when the direction began.
    pub watermark_moved: Micros,
    pub transactions_applied: u64,
    pub rows_applied: u64,
    pub rows_skipped: u64,
    pub conflicts: u64,
    /// The side lines.
    pub held: Vec<HeldLine>,
    pub extent: DirectionExtent,
}

/// What the instance's [progress reports](crate::node::progress) need to know of a direction.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct DirectionExtent {
    /// Of the target's server at the last recovery.
    pub server_id: u32,
    /// The main line's watermark, and the newest SCN that may have been applied. None: it has not run since the recovery.
    pub bounds: Option<(Scn, Scn)>,
    /// Where each side line began. Unlike `held`, this is complete before the main line moves on.
    pub parted: Vec<(LineId, Scn)>,
    pub is_copying: bool,
    /// The reports in the source's last heartbeat that had any.
    pub heard: Arc<Vec<ProgressReport>>,
}

impl DirectionStatus {
    /// What it stands still for, unless it has a cause of its own.
    pub fn stall(&self) -> Option<&Outage> {
        self.stalled_by.as_ref().filter(|_| !matches!(self.phase, Phase::Paused | Phase::Stopped))
    }

    /// Whether it is stopped because changes were lost.
    pub fn is_at_gap(&self) -> bool {
        self.reason.as_ref().is_some_and(Reason::is_gap)
    }

    /// As people and their scripts are told. The actor of a stalled direction runs on.
    pub fn shown_phase(&self) -> Phase {
        if self.stall().is_some() { Phase::Stopped } else { self.phase }
    }

    /// Of all its lines.
    pub fn lowest_watermark(&self) -> Option<Scn> {
        self.watermark.map(|main| self.held.iter().map(|held| held.watermark).fold(main, Scn::min))
    }

    /// Of all its lines.
    pub fn greatest_lag_us(&self) -> u64 {
        self.held.iter().map(|held| held.lag_us).fold(self.lag_us, u64::max)
    }

    /// Whether the table, by the source's name, is in a side line.
    pub fn holds(&self, table: &TableName) -> bool {
        SideLines(self.held.iter().map(|held| held.line.clone()).collect()).owner(table).is_some()
    }

    /// Everything up to there is applied.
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
