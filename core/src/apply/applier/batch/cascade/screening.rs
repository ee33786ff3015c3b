//! Screens the changes of a stage in a two-way channel with foreign keys, before the stage is planned.
//!
//! Some incoming changes are the results of cascades. The target must not write one that its own server has
//! already made, and must wait if the removal that caused it has not arrived yet.

use super::correct::WalkRoots;
use super::stages::RemovedRow;
use crate::apply::applier::batch::ApplyConfig;
use crate::apply::applier::batch::change::Change;
use crate::capture::ledger::LedgerView;
use crate::common::key_hash::{KeyHash, KeyMap, removal_decided};
use crate::common::transaction::note::{RemovalId, RowNote};
use crate::transport::cascade::{CascadeGraph, CascadeRow};
use crate::transport::filter::decide::{Action, ConflictRule, Decision, decide};

/// The results of a cascade wait this long after their commit for the removal that caused them, in
/// microseconds.
const CAUSE_AWAITED_US: u64 = 60_000_000;

/// The target as a stage finds it, with its rows locked.
#[derive(Clone, Copy)]
pub(super) struct StageFacts<'a> {
    pub config: &'a ApplyConfig,
    pub graph: &'a CascadeGraph,
    pub there: &'a KeyMap<bool>,
    pub ledger: &'a dyn LedgerView,
}

/// The removal of which the change is a result.
pub(super) fn cause_of(change: &Change) -> Option<RemovalId> {
    match change.note() {
        Some(RowNote::Cascaded { cause, .. }) => Some(cause),
        _ => None,
    }
}

impl StageFacts<'_> {
    pub fn has(&self, key: KeyHash) -> bool {
        self.there.get(&key) == Some(&true)
    }

    pub fn decision(&self, change: &Change) -> Decision {
        let local = self.ledger.newest(&change.key);
        decide(ConflictRule::LastWriteWins, change.version(), change.base(), local, self.ledger.horizon())
    }

    /// Whether the change is the result of a third site's removal that is still on its way. If the target refuses that, or
    /// has a later change, it must still have the descendants to restate them.
    pub fn is_ahead_of_its_cause(&self, change: &Change) -> bool {
        let Some(RemovalId { key, version }) = cause_of(change) else { return false };
        let committed = change.delivery.transaction.header.commit_time;
        version.origin != self.config.source
            && self.graph.mesh().contains(&version.origin)
            && self.ledger.newest(&removal_decided(key, version.origin)) < Some(version)
            && self.ledger.now().is_some_and(|now| now.since(committed) < CAUSE_AWAITED_US)
    }

    /// Whether the change is an update that a removal of the target has caused, made upon the version that the target has.
    /// The target's server has made it too, unless the row has arrived since. It may have gone further.
    pub fn is_own_update(&self, change: &Change) -> bool {
        let is_returning = change.present
            && (change.expected || change.stamp().moved.is_some())
            && cause_of(change).is_some_and(|cause| cause.version.origin == self.config.target);
        if !is_returning {
            return false;
        }
        let local = self.ledger.newest(&change.key);
        // Another site of a mesh has sent the same correction.
        let is_twin = local
            .is_some_and(|local| local.time == change.version().time && local.origin != self.config.target);
        (local == change.base() || is_twin) && self.decision(change).action == Action::Apply
    }

    /// Whether the row of an [own update](StageFacts::is_own_update) may have arrived after the removal,
    /// because another site wrote it last. A later removal of the same parent key may then have changed it at
    /// the target, but not at sites where it has followed the first one.
    pub fn may_have_come_late(&self, change: &Change) -> bool {
        let stamp = change.stamp();
        let base = stamp.moved.as_ref().map_or(stamp.base, |moved| moved.base);
        base.is_some_and(|base| base.origin != self.config.target)
    }

    /// Whether an own update is written although its row is gone, because that row follows a parent's key and
    /// may have arrived late.
    pub fn must_return(&self, change: &Change) -> bool {
        let bytes = |image| change.delivery.transaction.bytes(image);
        let (before, after) = (bytes(change.stamp().before), bytes(change.image));
        let follows = self.graph.table(&change.table().name).is_some_and(|table| {
            table.own.iter().any(|key| key.refers_anew(change.table(), Some(before), after))
        });
        follows && !self.has(change.key) && self.may_have_come_late(change)
    }

    /// The key under which an own update expects its row.
    pub fn old_key(change: &Change) -> KeyHash {
        change.stamp().old_key().unwrap_or(change.key)
    }

    /// Finds the results of cascades that lose to a row of the target. The descendants of such a row are
    /// restated before their own results are decided, which follow in the same stage.
    pub fn outlived_results(&self, removals: &[RemovedRow]) -> WalkRoots {
        let mut roots = WalkRoots::default();
        for removal in removals.iter().filter(|removal| removal.cause().is_some()) {
            let RemovalId { key, version } = removal.id();
            let local = self.ledger.newest(&key);
            // The site of the removal has created the row again, without its former descendants.
            let is_new = local
                .zip(removal.cause())
                .is_some_and(|(local, cause)| local.origin == cause.version.origin && local >= cause.version);
            if self.has(key) && local > Some(version) && !is_new {
                let row = CascadeRow { before: removal.images().0, after: None, cause: 0 };
                roots.surviving.push(&removal.delivery, removal.stamp().table, row);
            }
        }
        roots
    }
}
