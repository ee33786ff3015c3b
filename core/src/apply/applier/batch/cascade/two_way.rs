//! The additional steps of a batch in a two-way channel with [cascading foreign keys](crate::transport::cascade).
//!
//! Each stage is screened once its rows are locked, and reviewed once it is planned. After its writes, a walk
//! finds the descendants. When the walk has locked children, it waits for the ledger again, so that their
//! versions are known. If a cascade turns out to be blocked, all stages start again and refuse that removal.

use std::collections::HashSet;
use std::sync::Arc;

use super::correct::{CorrectingStep, CorrectingWalk, MarkContent, WalkSite};
use super::review::{OrphanSuspects, SetAside, StageReview};
use super::screening::StageFacts;
use super::{BatchCascades, stages};
use crate::apply::applier::batch::cannot_plan::CannotPlan;
use crate::apply::applier::batch::change::Change;
use crate::apply::applier::batch::ledger_views::WithUncommitted;
use crate::apply::applier::batch::{AfterRollback, Apply, AwaitedStep};
use crate::apply::applier::merge::RowProgress;
use crate::apply::applier::step::{LockRow, ReadRow, RetryCause, RowSeen, Step};
use crate::capture::ledger::LedgerView;
use crate::capture::mark::{Mark, NamedKeys};
use crate::common::key_hash::{KeyHash, KeyMap};
use crate::common::transaction::note::RemovalId;
use crate::common::version::Version;
use crate::transport::cascade::{CascadeRow, CascadeRows, CascadeStep};

/// The state of the corrections for a batch, or for one part of a large transaction.
#[derive(Debug, Default)]
pub(super) struct CorrectionState {
    /// The removals whose cascades were blocked.
    blocked: HashSet<RemovalId>,
    /// The transaction's uncommitted versions as they were before the stages changed them, for undoing the
    /// stages.
    overwritten: Vec<(KeyHash, Option<Version>)>,
    taken_before: KeyMap<RowProgress>,
    suspects: OrphanSuspects,
    stage: CorrectingStage,
}

#[derive(Debug, Default)]
struct CorrectingStage {
    /// How the rows of updates that the target's own removals caused were found. They are compared first with
    /// the before-images, and then with the after-images.
    own_updates: Vec<Vec<RowSeen>>,
    /// Those of the updates whose rows match neither image. The target restates these rows.
    gone_further: Vec<Change>,
    is_screened: bool,
    aside: SetAside,
    walk: CorrectingWalk,
    /// The walk comes before the stage's writes.
    is_early: bool,
    /// The locked children, while the batch waits for the ledger.
    locked: Option<Arc<CascadeRows>>,
}

impl CorrectionState {
    pub fn of_part(taken: &KeyMap<RowProgress>) -> CorrectionState {
        CorrectionState { taken_before: taken.clone(), ..CorrectionState::default() }
    }

    pub fn enter_stage(&mut self) {
        self.stage = CorrectingStage::default();
    }
}

/// The changes whose rows did not match the images that they were compared with. `seen` is `None` if no rows
/// were read.
fn unlike<'a>(changes: impl Iterator<Item = &'a Change>, seen: Option<&Vec<RowSeen>>) -> Vec<&'a Change> {
    let compared = changes.zip(seen.into_iter().flatten());
    compared.filter(|(_, seen)| **seen != RowSeen::AsBefore).map(|(change, _)| change).collect()
}

impl Apply {
    /// Whether the channel is two-way, and these units have rows of tables that foreign keys link.
    pub(in crate::apply::applier::batch) fn is_correcting(&self) -> bool {
        self.cascading
            .as_ref()
            .is_some_and(|cascading| cascading.graph.is_two_way() && !cascading.stages.is_empty())
    }

    /// Whether rows are being restated before the stage has written anything, and so perhaps before its savepoint.
    pub(in crate::apply::applier::batch) fn restates_early(&self) -> bool {
        self.cascading.as_ref().is_some_and(|cascading| cascading.two_way.stage.is_early)
    }

    /// Makes this version known to the rest of the open transaction. The ledger does not have it yet.
    pub(in crate::apply::applier::batch) fn remember(&mut self, key: KeyHash, version: Version) {
        let before = self.uncommitted.get(&key).copied();
        self.uncommitted.insert(key, before.map_or(version, |before| before.max(version)));
        if let Some(cascading) = self.cascading.as_mut().filter(|cascading| !cascading.stages.is_empty()) {
            cascading.two_way.overwritten.push((key, before));
        }
    }

    pub(in crate::apply::applier::batch) fn remember_named(&mut self, named: &[NamedKeys]) {
        for NamedKeys { version, keys } in named {
            keys.iter().filter(|key| **key != KeyHash::NONE).for_each(|key| self.remember(*key, *version));
        }
    }

    /// Forgets the effects of the stages, after their writes were rolled back.
    pub(super) fn forget_stages(&mut self) {
        let Some(BatchCascades { two_way, .. }) = &mut self.cascading else { return };
        for (key, before) in two_way.overwritten.drain(..).rev() {
            match before {
                Some(version) => self.uncommitted.insert(key, version),
                None => self.uncommitted.remove(&key),
            };
        }
        self.merge.facts.taken.clone_from(&two_way.taken_before);
        two_way.suspects.clear();
    }

    /// Returns the next step that is needed before the stage can be planned, or `None` if it can be planned
    /// now.
    pub(in crate::apply::applier::batch) fn screen_stage(&mut self, ledger: &dyn LedgerView) -> Option<Step> {
        if !self.is_correcting() {
            return None;
        }
        let BatchCascades { graph, stages, at, two_way, .. } =
            self.cascading.as_mut().filter(|cascading| !cascading.two_way.stage.is_screened)?;
        let ledger =
            &WithUncommitted { ledger, uncommitted: &self.uncommitted, came_again: &self.came_again };
        let facts = StageFacts { config: &self.config, graph, there: &self.there, ledger };
        if let Some(early) = self.changes.all.iter().find(|change| facts.is_ahead_of_its_cause(change)) {
            // Otherwise two sites could each wait for a removal in the batch that waits at the other.
            let then = match self.units.len() {
                1 => AfterRollback::Retry(RetryCause::AheadOfRemoval),
                _ => AfterRollback::Stop(CannotPlan::AheadOfRemoval(early.table().name.clone()).stop()),
            };
            return Some(self.roll_back(then));
        }
        let own_updates = || self.changes.all.iter().filter(|change| facts.is_own_update(change));
        let to_compare = || own_updates().filter(|change| change.expected && facts.has(change.key));
        let seen = &two_way.stage.own_updates;
        if seen.is_empty() && to_compare().next().is_some() {
            let read = |change: &Change| ReadRow {
                row: change.row_by_primary_key(),
                before: Some(change.stamp().before),
                only_changed: true,
            };
            let rows = to_compare().map(read).collect();
            self.awaits = AwaitedStep::OwnUpdates;
            return Some(Step::ReadRows(rows));
        }
        let changed = unlike(to_compare(), seen.first());
        let in_doubt = || changed.iter().copied().filter(|change| facts.may_have_come_late(change));
        if seen.len() == 1 && in_doubt().next().is_some() {
            let read = |change: &Change| ReadRow {
                row: LockRow { image: change.stamp().before, ..change.row_by_primary_key() },
                before: Some(change.image),
                only_changed: true,
            };
            let rows = in_doubt().map(read).collect();
            self.awaits = AwaitedStep::OwnUpdates;
            return Some(Step::ReadRows(rows));
        }
        let gone_further = Vec::from_iter(unlike(in_doubt(), seen.get(1)).into_iter().cloned());
        let gone = own_updates()
            .filter(|change| !facts.has(StageFacts::old_key(change)) && !facts.must_return(change));
        let passed: HashSet<KeyHash> = changed.iter().copied().chain(gone).map(|change| change.key).collect();
        let removals = &stages[*at].removals;
        let refused = removals
            .iter()
            .map(|removal| removal.id())
            .filter(|id| two_way.blocked.contains(id) && facts.has(id.key));
        let refused: KeyMap<Version> = refused.map(|id| (id.key, id.version)).collect();
        let roots = facts.outlived_results(removals);
        let stage = &mut two_way.stage;
        stage.gone_further = gone_further;
        (stage.is_screened, stage.is_early) = (true, !roots.surviving.0.is_empty());
        if passed.is_empty() && refused.is_empty() && !stage.is_early {
            return None;
        }
        stage.aside.passed = self.changes.all.extract_if(.., |change| passed.contains(&change.key)).collect();
        stage.aside.refused =
            self.changes.all.extract_if(.., |change| refused.contains_key(&change.key)).collect();
        stage.walk = CorrectingWalk::of(roots, graph);
        let is_early = stage.is_early;
        // The restated row must get a version above that of the removal.
        refused.into_iter().for_each(|(key, version)| self.remember(key, version));
        Some(if is_early { self.correct() } else { self.look() })
    }

    pub(in crate::apply::applier::batch) fn own_updates_read(
        &mut self,
        rows: Vec<RowSeen>,
        ledger: &dyn LedgerView,
    ) -> Step {
        self.correcting().two_way.stage.own_updates.push(rows);
        self.decide(ledger)
    }

    fn correcting(&mut self) -> &mut BatchCascades {
        self.cascading.as_mut().expect("only batches that cascade make corrections")
    }

    /// Completes the plan of a stage, and prepares its walk. `there` is what the plan was made from.
    pub(in crate::apply::applier::batch) fn review(
        &mut self,
        there: &KeyMap<bool>,
        ledger: &dyn LedgerView,
    ) -> Result<(), CannotPlan> {
        let Some(BatchCascades { graph, stages, at, two_way, .. }) = &mut self.cascading else {
            return Ok(());
        };
        let ledger =
            &WithUncommitted { ledger, uncommitted: &self.uncommitted, came_again: &self.came_again };
        let review = StageReview {
            facts: StageFacts { config: &self.config, graph, there, ledger },
            changes: &self.merge.came.as_ref().unwrap_or(&self.changes).all,
            aside: &two_way.stage.aside,
            blocked: &two_way.blocked,
            stale: &self.stale,
            carrier: self.carrier,
        };
        let mut roots = review.of(&stages[*at], &mut self.plan, &mut two_way.suspects)?;
        for change in &two_way.stage.gone_further {
            let row =
                CascadeRow { before: change.delivery.transaction.bytes(change.image), after: None, cause: 0 };
            roots.refused.push(&change.delivery, change.table, row);
        }
        two_way.stage.walk = CorrectingWalk::of(roots, graph);
        Ok(())
    }

    /// The next step of the walk, or what follows it.
    pub(super) fn correct(&mut self) -> Step {
        self.awaits = AwaitedStep::Cascade;
        let BatchCascades { graph, stages, at, two_way, .. } = self.correcting();
        match two_way.stage.walk.next(graph) {
            Some(CorrectingStep::Mark(MarkContent { named, notes, carried, requests })) => {
                self.remember_named(&named);
                self.marked = true;
                Step::WriteMark(Box::new(Mark { named, notes, carried, requests, ..self.bare_mark() }))
            }
            Some(CorrectingStep::Take(step)) => {
                if matches!(step, CascadeStep::Lock(_)) {
                    self.awaits = AwaitedStep::Children;
                }
                Step::Cascade(step)
            }
            None if !two_way.stage.walk.blocked.is_empty() => {
                let removals = &stages[*at].removals;
                two_way
                    .blocked
                    .extend(two_way.stage.walk.blocked.iter().map(|cause| removals[*cause as usize].id()));
                self.look_again()
            }
            None if std::mem::take(&mut two_way.stage.is_early) => self.look(),
            None if *at + 1 < stages.len() => {
                let next = *at + 1;
                self.enter_stage(next);
                self.look()
            }
            None => self.note_orphans(),
        }
    }

    /// Parents are looked for at the very end, as they may follow their children in a transaction.
    fn note_orphans(&mut self) -> Step {
        while let Some(mut first) = self.correcting().two_way.suspects.first_entry() {
            match first.get_mut().0.pop() {
                Some(rows) => {
                    return Step::Cascade(CascadeStep::NoteOrphans {
                        key: Arc::clone(first.key()),
                        rows: Arc::new(rows),
                    });
                }
                None => drop(first.remove()),
            }
        }
        self.all_written()
    }

    pub(in crate::apply::applier::batch) fn fence_children(
        &mut self,
        rows: Arc<CascadeRows>,
        ledger: &dyn LedgerView,
    ) -> Step {
        let is_empty = rows.is_empty();
        self.correcting().two_way.stage.locked = Some(rows);
        if is_empty {
            return self.correct_children(ledger);
        }
        self.awaits = AwaitedStep::ChildrenPosition;
        Step::ReadPosition
    }

    pub(in crate::apply::applier::batch) fn correct_children(&mut self, ledger: &dyn LedgerView) -> Step {
        let BatchCascades { graph, two_way, .. } =
            self.cascading.as_mut().expect("only a walk asks for children");
        let ledger =
            &WithUncommitted { ledger, uncommitted: &self.uncommitted, came_again: &self.came_again };
        let rows = two_way.stage.locked.take().expect("children are locked before their fence");
        match two_way.stage.walk.found(&rows, WalkSite { graph, target: self.config.target, ledger }) {
            Some((query, rows)) => self.admit(&query, &rows),
            None => self.correct(),
        }
    }

    /// A child cannot follow its parent's key, because another row has its new values. That blocks the removal, once it is
    /// known which one it is.
    pub(in crate::apply::applier::batch) fn cascade_met_a_row(&mut self) -> Step {
        let units = Arc::clone(&self.units);
        let BatchCascades { graph, stages, at, two_way, .. } = self.correcting();
        let removals = &stages[*at].removals;
        let causes =
            Vec::from_iter(two_way.stage.walk.writing.iter().map(|cause| &removals[*cause as usize]));
        if causes.len() > 1 && causes.iter().all(|removal| removal.update().is_some()) {
            *stages = stages::cut(&units, graph, true);
        } else {
            two_way.blocked.extend(causes.iter().map(|removal| removal.id()));
        }
        self.look_again()
    }
}
