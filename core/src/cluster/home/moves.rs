//! The steps of moving buckets to a new home site, from storing its claim to opening the buckets for writes.
//!
//! No progress is stored. Every step may be repeated, so a node that takes over starts again at the first.

use std::collections::BTreeSet;

use super::buckets::BucketSet;
use super::claims::{HomeClaim, SharedMap};

/// What a move must do next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MoveStep {
    /// Exchange maps with each site until it [confirms](BucketMove::is_confirmed_by).
    Confirm,
    /// Wait until everything that the sites have committed has been applied at all of them.
    Barrier,
    /// Wait until the deciding site has resolved the conflicts that are open now.
    Settle,
    /// Open the buckets that still have this move's claim.
    Open,
}

const PLAIN: &[MoveStep] = &[MoveStep::Confirm, MoveStep::Barrier, MoveStep::Open];
/// Once the new home opens, it outranks the earlier ones. So their conflicts are resolved first, and the rulings are
/// delivered. The second barrier delivers the misrouted writes that were made before the first had finished.
const WITH_DECIDER: &[MoveStep] = &[
    MoveStep::Confirm,
    MoveStep::Barrier,
    MoveStep::Barrier,
    MoveStep::Settle,
    MoveStep::Barrier,
    MoveStep::Open,
];

/// The move of the buckets that have one claim.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketMove {
    pub claim: HomeClaim,
    /// The sites that take part, including the new home.
    pub sites: BTreeSet<String>,
    steps: &'static [MoveStep],
}

impl BucketMove {
    /// `sites` are all sites of the map, and `decider` is the one that decides conflicts, if there is one.
    pub fn new(
        map: &SharedMap,
        claim: HomeClaim,
        mut sites: BTreeSet<String>,
        decider: Option<&str>,
    ) -> BucketMove {
        let left_out = map.left_out(&map.moving_under(&claim));
        sites.retain(|site| !left_out.contains_key(site));
        let steps = if decider.is_some_and(|site| sites.contains(site)) { WITH_DECIDER } else { PLAIN };
        BucketMove { claim, sites, steps }
    }

    /// `None` once the move has finished.
    pub fn step(&self) -> Option<MoveStep> {
        self.steps.first().copied()
    }

    /// The current step has been carried out.
    pub fn advance(&mut self) {
        self.steps = self.steps.get(1..).unwrap_or_default();
    }

    /// Whether a site that has stored `theirs`, and lets applications write `writable`, can no longer write the moving
    /// buckets. `own` is the new home's map, into which `theirs` has been merged.
    pub fn is_confirmed_by(&self, own: &SharedMap, theirs: &SharedMap, writable: &BucketSet) -> bool {
        let moving = own.moving_under(&self.claim);
        !moving.overlaps(writable) && !moving.overlaps(&theirs.select(|state| state.claim < self.claim))
    }
}
