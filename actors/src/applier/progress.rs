//! Shared state through which a direction sees what a shard is doing. A shard that is waiting for its target
//! sends no messages.

use tokio::time::Instant;
use weft_core::apply::applier::delay_reason::{CurrentBatch, ShardActivity};
use weft_core::apply::applier::step::{RetryCause, Step};
use weft_core::common::scn::Scn;
use weft_core::transport::delivery::Unit;

use crate::shared_cell::SharedCell;

/// Written by a shard and the task that applies its batch, read by the direction.
#[derive(Debug, Clone, Default)]
pub struct ShardProgress(SharedCell<ProgressState>);

#[derive(Debug, Clone, Default)]
struct ProgressState {
    /// When the shard took its current changes, or `None` if it has none.
    since: Option<Instant>,
    doing: Option<(ShardActivity, Instant)>,
    retried: Option<RetryCause>,
    broke_at: Option<Broken>,
}

/// The changes that a shard was working on when it panicked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Broken {
    pub first: Scn,
    pub units: usize,
}

impl ShardProgress {
    /// The session is being opened.
    pub fn connects(&self) {
        let now = Instant::now();
        let doing = Some((ShardActivity::Connecting, now));
        self.0.update(|at| *at = ProgressState { since: Some(now), doing, ..ProgressState::default() });
    }

    /// The shard has taken new changes.
    pub fn takes(&self) {
        self.0.update(|at| *at = ProgressState { since: Some(Instant::now()), ..ProgressState::default() });
    }

    /// The session is open, and the changes are committed or written as a part of a large transaction.
    pub fn done(&self) {
        self.0.update(|at| *at = ProgressState::default());
    }

    pub fn step(&self, step: &Step) {
        let doing = ShardActivity::of(step).map(|doing| (doing, Instant::now()));
        self.0.update(|at| at.doing = doing);
    }

    /// The batch, or one of its steps, is being retried.
    pub fn retried(&self, cause: RetryCause) {
        self.0.update(|at| at.retried = Some(cause));
    }

    /// Notes the units to blame if the shard panics now.
    pub fn risks(&self, units: &[Unit]) {
        let broken = units
            .first()
            .filter(|first| first.chunk().is_none())
            .map(|first| Broken { first: first.scn, units: units.len() });
        self.0.update(|at| at.broke_at = broken);
    }

    /// Clears what [`ShardProgress::risks`] has noted.
    pub fn survived(&self) {
        self.0.update(|at| at.broke_at = None);
    }

    pub fn broke_at(&self) -> Option<Broken> {
        self.0.get().broke_at
    }

    /// Returns `None` if the shard is idle.
    pub fn in_hand(&self) -> Option<CurrentBatch> {
        let at = self.0.get();
        Some(CurrentBatch {
            taken: at.since?.elapsed(),
            doing: at.doing.map(|(doing, since)| (doing, since.elapsed())),
            retried: at.retried,
        })
    }
}
