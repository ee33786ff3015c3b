//! Works out what the planned changes of a stage mean for related rows in a two-way channel with foreign
//! keys.
//!
//! It decides which removals cascade, whose descendants are restated or requested from other sites, and which
//! rows may be orphans. It also completes the conflict records and the mark.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use super::correct::{WalkCause, WalkRoots};
use super::screening::{StageFacts, cause_of};
use super::stages::{BatchStage, RemovedRow};
use super::walk::LoggedRows;
use crate::apply::applier::batch::StaleTables;
use crate::apply::applier::batch::cannot_plan::CannotPlan;
use crate::apply::applier::batch::carried_events::EventCarrier;
use crate::apply::applier::batch::change::Change;
use crate::apply::applier::batch::plan::Plan;
use crate::apply::applier::compensation_versions::by_version;
use crate::apply::applier::step::{ConflictRecord, WriteOp};
use crate::capture::binlog::rows::RowsKind;
use crate::capture::mark::Carried;
use crate::common::key_hash::{KeyHash, KeyMap, removal_decided};
use crate::common::transaction::note::{RemovalId, RowNote};
use crate::common::transaction::{RowKind, Span};
use crate::common::version::Version;
use crate::transport::cascade::{CascadeKey, CascadeRow, CorrectionKind, LinkedTable};
use crate::transport::delivery::Delivery;
use crate::transport::filter::decide::Action;
use crate::transport::filter::verdict::Verdict;

/// The written rows that may lack their parents, by foreign key.
pub(super) type OrphanSuspects = BTreeMap<Arc<CascadeKey>, LoggedRows>;

/// The changes that were taken out of a stage before it was planned.
#[derive(Debug, Default)]
pub(super) struct SetAside {
    /// Updates that are not written. Only their versions are recorded.
    pub passed: Vec<Change>,
    /// Removals that a foreign key forbids.
    pub refused: Vec<Change>,
}

pub(super) struct StageReview<'a> {
    pub facts: StageFacts<'a>,
    /// The changes as they arrived, without those that are set aside.
    pub changes: &'a [Change],
    pub aside: &'a SetAside,
    /// The removals whose cascades were blocked at an earlier try.
    pub blocked: &'a HashSet<RemovalId>,
    pub stale: &'a StaleTables,
    pub carrier: EventCarrier,
}

impl StageReview<'_> {
    /// Completes the plan, and returns the starting points of the walk that follows its writes.
    pub fn of(
        &self,
        stage: &BatchStage,
        plan: &mut Plan,
        suspects: &mut OrphanSuspects,
    ) -> Result<WalkRoots, CannotPlan> {
        let mut roots = WalkRoots::default();
        let deletes = plan.writes.iter().map(|write| (write.key, matches!(write.op, WriteOp::Delete { .. })));
        let deletes: KeyMap<bool> = deletes.collect();
        self.removals(&stage.removals, &deletes, &mut roots)?;
        for (request, cause) in stage.requests.iter().zip(0..) {
            let image = request.delivery.transaction.bytes(request.stamp().after);
            roots.asked.push(&request.delivery, request.stamp().table, CascadeRow { cause, ..whole(image) });
        }
        self.drop_false_conflicts(plan);
        let mut seen: KeyMap<Version> = KeyMap::default();
        for change in self.changes {
            let Some(table) = self.facts.graph.table(&change.table().name) else { continue };
            let earlier = seen.insert(change.key, change.version());
            let is_first = earlier.is_none();
            if is_first {
                self.record_eviction(change, table, plan);
                self.surprises(change, table, &mut roots)?;
                self.record_unseen(change, &deletes, plan);
            }
            // A row that was written without foreign key checks may legitimately lack its parent.
            let is_checked = change.note().is_some() || is_first && self.is_repair(change);
            if is_checked && change.present && deletes.contains_key(&change.key) {
                self.suspect(change, earlier, table, suspects);
            }
        }
        for change in &self.aside.refused {
            plan.record(change, Verdict::Restricted, None, change.row_by_primary_key());
            plan.skipped += change.counted();
            roots.refused.push(
                &change.delivery,
                change.table,
                whole(change.delivery.transaction.bytes(change.stamp().before)),
            );
        }
        self.name(stage, plan)?;
        Ok(roots)
    }

    /// `deletes` tells for each key that is written whether its last write is a delete.
    fn removals(
        &self,
        removals: &[RemovedRow],
        deletes: &KeyMap<bool>,
        roots: &mut WalkRoots,
    ) -> Result<(), CannotPlan> {
        if removals.is_empty() {
            return Ok(());
        }
        let StageFacts { config, ledger, .. } = self.facts;
        let changes: KeyMap<&Change> = self.changes.iter().map(|change| (change.key, change)).collect();
        for (removal, cause) in removals.iter().zip(0..) {
            let (id, table, (before, after)) = (removal.id(), removal.stamp().table, removal.images());
            let is_own = removal.cause().is_none();
            let is_relayed = is_own && id.version.origin != config.source;
            roots.causes.push(WalkCause { removal: removal.cause().unwrap_or(id), is_relayed });
            if let Some(update) = removal.update().filter(|_| is_own) {
                self.ask(&removal.delivery, (table, update.after), (update.key, update.version), roots)?;
            }
            let Some(change) = changes.get(&id.key) else { continue };
            let has_row = self.facts.has(id.key);
            // The plan tells, because a site that merges does not go by versions alone.
            let has_won = match has_row {
                true => deletes.get(&id.key) == Some(&!change.present),
                false => self.facts.decision(change).action == Action::Apply,
            };
            if has_won && !self.blocked.contains(&id) {
                let is_deleted = |key: KeyHash| {
                    changes.contains_key(&key) && !self.facts.has(key) && !deletes.contains_key(&key)
                };
                let after = after.filter(|_| !removal.update().is_some_and(|update| is_deleted(update.key)));
                roots.removed.push(&removal.delivery, table, CascadeRow { before, after, cause });
            } else if is_own && has_row && ledger.newest(&id.key) != Some(id.version) {
                roots.surviving.push(&removal.delivery, table, whole(before));
            }
        }
        Ok(())
    }

    /// Handles a row that its first change does not find as the writer had it. The row's descendants may then
    /// differ too.
    fn surprises(
        &self,
        change: &Change,
        table: &LinkedTable,
        roots: &mut WalkRoots,
    ) -> Result<(), CannotPlan> {
        if table.referring.is_empty()
            || change.evicts()
            || self.facts.ledger.newest(&change.key) == Some(change.version())
        {
            return Ok(());
        }
        let (has_row, is_correction) = (self.facts.has(change.key), change.is_correction());
        // This does not apply to a repair, which has no note. The target's descendants may be as wrong as the
        // row was.
        if has_row && !change.expected && change.note() == Some(RowNote::Checked) {
            roots.surviving.push(
                &change.delivery,
                change.table,
                whole(change.delivery.transaction.bytes(change.image)),
            );
        }
        let misses =
            !has_row && (change.expected || self.is_repair(change)) && (change.present || !is_correction);
        let conflicts = !change.present && !is_correction && self.facts.decision(change).conflict.is_some();
        if misses || conflicts {
            self.ask(&change.delivery, (change.table, change.image), (change.key, change.version()), roots)?;
        }
        Ok(())
    }

    /// Asks for the descendants of the row with this image, unless a copy will compare its table anyway.
    fn ask(
        &self,
        delivery: &Delivery,
        (table, image): (u16, Span),
        (key, version): (KeyHash, Version),
        roots: &mut WalkRoots,
    ) -> Result<(), CannotPlan> {
        if self.facts.graph.has_actions() && !self.stale.contains(&delivery.tables[usize::from(table)].name) {
            let events = (self.carrier.row_events)(delivery, table, image, RowsKind::Write);
            let events =
                events.map_err(|cause| CannotPlan::Unreadable(delivery.transaction.header.scn, cause))?;
            roots.requests.push(Carried {
                key,
                version: Version::new(version.time, self.facts.config.target),
                events,
            });
        }
        Ok(())
    }

    /// `earlier` is the version of the stage's previous change of the row, which the ledger does not have yet.
    fn suspect(
        &self,
        change: &Change,
        earlier: Option<Version>,
        table: &LinkedTable,
        suspects: &mut OrphanSuspects,
    ) {
        let bytes = |image: Span| change.delivery.transaction.bytes(image);
        // The server checks only the references that a write changes. That is enough if the row here was the same.
        // Ledgers forget at different times, so a version that only one site still has is no other write.
        let is_upon_local = || {
            let (local, floor) =
                (self.facts.ledger.newest(&change.key).max(earlier), self.facts.ledger.eviction_floor());
            local.is_none_or(|local| change.base().map_or(local.time < floor, |base| base == local))
        };
        let is_same = change.expected && (earlier.is_some() || self.facts.has(change.key)) && is_upon_local();
        let before = is_same.then(|| bytes(change.stamp().before));
        for key in table.own.iter().filter(|key| key.refers_anew(change.table(), before, bytes(change.image)))
        {
            suspects.entry(Arc::clone(key)).or_default().push(
                &change.delivery,
                change.table,
                whole(bytes(change.image)),
            );
        }
    }

    /// Whether a repair has restated the row. This must be the stage's first change of it.
    fn is_repair(&self, change: &Change) -> bool {
        let version = Some(change.version());
        !change.expected
            && change.note().is_none()
            && change.base() == version
            && self.facts.ledger.newest(&change.key) != version
    }

    /// Records the eviction of a parent row, even if the target never had that row, because its children
    /// remain.
    fn record_eviction(&self, change: &Change, table: &LinkedTable, plan: &mut Plan) {
        if !change.evicts() || table.referring.is_empty() || self.facts.has(change.key) {
            return;
        }
        let local = self.facts.ledger.newest(&change.key);
        if local < Some(change.version()) {
            plan.record(change, Verdict::IncomingEvicted, local, change.row_by_primary_key());
            plan.conflicts.last_mut().expect("just recorded").incoming = Some(change.image);
        }
    }

    /// Records a row that was lost to a removal made at the target. The target's own cascade deleted every
    /// row that it had then. So a row is lost if another site's cascade still finds it, or if the target has
    /// only just deleted it for another site's removal.
    fn record_unseen(&self, change: &Change, deletes: &KeyMap<bool>, plan: &mut Plan) {
        let target = self.facts.config.target;
        // A row that follows its parent's key is lost only if it loses under the new one.
        let has_moved = change.half && deletes.contains_key(&change.stamp().key);
        if change.present || has_moved || cause_of(change).is_none_or(|cause| cause.version.origin != target)
        {
            return;
        }
        let local = self.facts.ledger.newest(&change.key);
        let is_near = |local: Version| {
            local.time.0.abs_diff(change.version().time.0) < 2 * CorrectionKind::Restatement as u64
        };
        let was_corrected = !change.half
            && !self.facts.has(change.key)
            && local != change.base()
            && local.is_some_and(|local| local.origin == target && is_near(local));
        if was_corrected || deletes.contains_key(&change.key) {
            plan.record(change, Verdict::ParentDeleted, local, change.row_by_primary_key());
            plan.conflicts.last_mut().expect("just recorded").incoming =
                was_corrected.then_some(change.image);
        }
    }

    /// Drops conflicts in which no write is lost. That is true of a correction, and of a write that meets a
    /// correction which has left the row as the writer had it.
    fn drop_false_conflicts(&self, plan: &mut Plan) {
        let is_of_child = |conflict: &ConflictRecord| {
            let table = self.facts.graph.table(&conflict.delivery.tables[usize::from(conflict.table)].name);
            self.facts.graph.has_actions() && table.is_some_and(|table| !table.own.is_empty())
        };
        let has_won = |conflict: &ConflictRecord| conflict.verdict == Verdict::IncomingWon;
        let is_new_key = |conflict: &ConflictRecord| {
            conflict.stamp().is_some_and(|row| {
                row.kind == RowKind::Insert || row.moved.is_some() && row.key == conflict.key
            })
        };
        plan.keep_on_record(|conflict| {
            let note = conflict
                .delivery
                .transaction
                .rows()
                .zip(conflict.stamp())
                .and_then(|(rows, row)| rows.note(row));
            let is_eviction = matches!(conflict.verdict, Verdict::IncomingEvicted | Verdict::LocalEvicted);
            let fills_gap = is_of_child(conflict)
                && has_won(conflict)
                && is_new_key(conflict)
                && !self.facts.has(conflict.key);
            is_eviction || !fills_gap && !note.is_some_and(RowNote::is_correction)
        });
        for conflict in plan.conflicts.iter().filter(|conflict| is_of_child(conflict)) {
            let Some((at, row)) = conflict.local.zip(conflict.stamp()) else { continue };
            if has_won(conflict) && !is_new_key(conflict) {
                plan.to_read[at as usize].before = Some(row.before);
            } else if conflict.verdict == Verdict::LocalWon && !self.facts.graph.mesh().is_empty() {
                // A third site's restatement of this very write may have overtaken it.
                plan.to_read[at as usize].before = conflict.incoming;
            }
        }
    }

    /// Adds the versions and notes that the ledger and the sites beyond a relay need.
    fn name(&self, stage: &BatchStage, plan: &mut Plan) -> Result<(), CannotPlan> {
        let passed = &self.aside.passed;
        plan.named.extend(by_version(passed.iter().map(|change| (change.key, change.version()))));
        plan.skipped += passed.len() as u64;
        if self.carrier.passes_on {
            for change in passed {
                let events = self.carrier.events(change, RowsKind::Write)?;
                plan.carried.push(Carried { key: change.key, version: change.version(), events });
            }
            let named =
                plan.named.iter().flat_map(|named| named.keys.iter().map(|key| (*key, named.version)));
            let named: HashSet<(KeyHash, Version)> = named.collect();
            let noted = self
                .changes
                .iter()
                .chain(passed)
                .filter_map(|change| Some(((change.key, change.version()), passed_on(change)?)));
            plan.notes.extend(noted.filter(|(change, _)| named.contains(change)));
            // A carried row looks like an insert, all of whose references would be checked. The relay had it already.
            plan.carried_notes.clone_from(&plan.notes);
            for change in self.changes.iter().filter(|change| change.present && !change.is_correction()) {
                plan.carried_notes.remove(&(change.key, change.version()));
            }
        }
        if self.facts.graph.has_actions() && !self.facts.graph.mesh().is_empty() {
            let decided =
                stage.removals.iter().filter(|removal| removal.cause().is_none()).map(RemovedRow::id);
            plan.named.extend(by_version(
                decided.map(|id| (removal_decided(id.key, id.version.origin), id.version)),
            ));
        }
        Ok(())
    }
}

/// A row that is neither deleted nor updated.
fn whole(image: &[u8]) -> CascadeRow<'_> {
    CascadeRow { before: image, after: None, cause: 0 }
}

/// The note that the change has in a relay's binlog, where a change of the primary key is a delete and an insert.
fn passed_on(change: &Change) -> Option<RowNote> {
    Some(match change.note()? {
        RowNote::Checked if change.half => RowNote::Rekeyed { to: change.stamp().key },
        RowNote::Cascaded { .. } if change.half => RowNote::Restated,
        RowNote::Cascaded { cause, .. } => RowNote::Cascaded { cause, vacated: None },
        note => note,
    })
}
