//! What a shard is at, for its direction to look at: a shard that waits for its target says nothing by itself.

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
    /// When the changes in hand were taken; None: there are none.
    since: Option<Instant>,
    doing: Option<(Doing, Instant)>,
    retried: Option<RetryCause>,
    broke_at: Option<Broken>,
}

/// The changes that a shard broke an invariant with.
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

    /// Changes are taken in hand.
    pub fn takes(&self) {
        self.0.update(|at| *at = At { since: Some(Instant::now()), ..At::default() });
    }

    /// They are in the target, or written as a part of what is to be committed; the session is open.
    pub fn done(&self) {
        self.0.update(|at| *at = At::default());
    }

    pub fn step(&self, step: &Step) {
        let doing = Doing::of(step).map(|doing| (doing, Instant::now()));
        self.0.update(|at| at.doing = doing);
    }

    /// Something of what was done is to be done again.
    pub fn retried(&self, cause: RetryCause) {
        self.0.update(|at| at.retried = Some(cause));
    }

    /// If the shard dies now, it is for these.
    pub fn risks(&self, units: &[Unit]) {
        let broken = units
            .first()
            .filter(|first| first.chunk().is_none())
            .map(|first| Broken { first: first.scn, units: units.len() });
        self.0.update(|at| at.broke_at = broken);
    }

    /// That went well.
    pub fn survived(&self) {
        self.0.update(|at| at.broke_at = None);
    }

    pub fn broke_at(&self) -> Option<Broken> {
        self.0.get().broke_at
    }

    /// None: nothing is in hand.
    pub fn in_hand(&self) -> Option<InHand> {
        let at = self.0.get();
        Some(InHand {
            taken: at.since?.elapsed(),
            doing: at.doing.map(|(doing, since)| (doing, since.elapsed())),
            retried: at.retried,
        })
    }
}
