//! Shared state through which a direction sees what a shard is doing. A shard that is waiting for its target
//! sends no messages.

use tokio::time::Instant;
use weft_core::delivery::Unit;
use weft_core::scn::Scn;
use weft_core::sink::held_up::{Doing, InHand};
use weft_core::sink::step::{RetryCause, Step};

use crate::board::Board;

/// Written by a shard and the task that applies its batch, read by the direction.
#[derive(Debug, Clone, Default)]
pub struct ShardProgress(Board<At>);

#[derive(Debug, Clone, Default)]
struct At {
    /// When the shard took its current changes, or `None` if it has none.
    since: Option<Instant>,
    doing: Option<(Doing, Instant)>,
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
        let doing = Some((Doing::Connecting, now));
        self.0.update(|at| *at = At { since: Some(now), doing, ..At::default() });
    }

    /// The shard has taken new changes.
    pub fn takes(&self) {
        self.0.update(|at| *at = At { since: Some(Instant::now()), ..At::default() });
    }

    /// The session is open, and the changes are committed or written as a part of a large transaction.
    pub fn done(&self) {
        self.0.update(|at| *at = At::default());
    }

    pub fn step(&self, step: &Step) {
        let doing = Doing::of(step).map(|doing| (doing, Instant::now()));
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
    pub fn in_hand(&self) -> Option<InHand> {
        let at = self.0.get();
        Some(InHand {
            taken: at.since?.elapsed(),
            doing: at.doing.map(|(doing, since)| (doing, since.elapsed())),
            retried: at.retried,
        })
    }
}
