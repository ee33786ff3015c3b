//! Limits how far a held-table queue may advance, given where the other held-table queues are.
//!
//! | Rule | Reason |
//! |---|---|
//! | Two [tied](super::ties) queues stop at the newest change that either has started. | They are joined there. |
//! | The older of the two never passes the newer one. | The newer one has the parents of its tables. |
//! | A write to a migration table waits until all other queues have applied what came before it. | A framework must not find a migration recorded whose statements have not run. |
//!
//! These rules cannot block each other, because the queue that is furthest behind can always advance or be
//! joined.

use std::collections::BTreeMap;

use super::queue::{HeldQueues, QueueId};
use super::ties::QueueTies;
use crate::common::scn::Scn;

/// Where a held-table queue was when it last ran.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueueProgress {
    /// Everything up to here (inclusive) is applied.
    pub watermark: Scn,
    /// The newest transaction of which anything was started.
    pub reached: Scn,
    /// Everything before this (exclusive) is applied.
    pub applied_before: Scn,
    /// Its next change writes to a migration table, and waits for another queue.
    pub waits_at_migration_table: bool,
}

/// Both limits are inclusive. None means that there is no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueueLimit {
    pub until: Option<Scn>,
    /// For transactions that write to a migration table.
    pub migration_tables_until: Option<Scn>,
}

/// A queue does not move until it has been given its limit.
impl Default for QueueLimit {
    fn default() -> QueueLimit {
        QueueLimit { until: Some(Scn::ZERO), migration_tables_until: Some(Scn::ZERO) }
    }
}

/// All held-table queues of a direction at one moment.
#[derive(Debug)]
pub struct QueuePositions<'a> {
    pub lines: &'a HeldQueues,
    pub ties: &'a QueueTies,
    /// A queue that has not run yet has no entry.
    pub progress: BTreeMap<QueueId, QueueProgress>,
}

impl QueuePositions<'_> {
    pub fn limit(&self, line: QueueId) -> QueueLimit {
        let beside = |other: QueueId| match (self.progress.get(&line), self.progress.get(&other)) {
            (Some(_), Some(theirs)) if line < other => theirs.watermark,
            (Some(own), Some(theirs)) => own.reached.max(theirs.reached),
            _ => Scn::ZERO,
        };
        QueueLimit {
            until: self.ties.of(line).map(beside).min(),
            migration_tables_until: self.furthest_behind(line).map(|(applied_before, _)| applied_before),
        }
    }

    /// The queue that keeps this one from continuing, if there is one.
    pub fn awaited(&self, line: QueueId) -> Option<QueueId> {
        let own = self.progress.get(&line)?;
        let is_behind =
            |other: &QueueId| self.progress.get(other).is_some_and(|it| it.watermark < own.watermark);
        let for_bookkeeping = self.furthest_behind(line).filter(|_| own.waits_at_migration_table);
        self.ties.of(line).find(is_behind).or(for_bookkeeping.map(|(_, other)| other))
    }

    /// Two tied queues that are at the same position and can be joined, the older one first.
    pub fn meeting(&self) -> Option<(QueueId, QueueId)> {
        let place = |line: &QueueId| {
            self.progress.get(line).filter(|it| it.reached == it.watermark).map(|it| it.watermark)
        };
        self.ties
            .0
            .iter()
            .copied()
            .find(|(older, newer)| place(older).is_some() && place(older) == place(newer))
    }

    fn furthest_behind(&self, except: QueueId) -> Option<(Scn, QueueId)> {
        let others = self.lines.0.iter().map(|line| line.id).filter(|id| *id != except);
        others.map(|id| (self.progress.get(&id).map_or(Scn::ZERO, |it| it.applied_before), id)).min()
    }
}
