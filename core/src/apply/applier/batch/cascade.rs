//! Carries out the [foreign key cascades](crate::transport::cascade) that the source did not log, as part of applying a
//! batch.
//!
//! A *removal* is a delete or key change of a parent row. A batch with removals is cut into *stages*. Each
//! stage is planned and written like a batch, and then its removals cascade. All stages are in one
//! transaction, and start again from the first if a row is not as expected.
//!
//! | File | Contents |
//! |---|---|
//! | `stages` | Which changes may be written before the cascades of earlier removals. |
//! | `walk` | The search from removed rows to their descendants, in a one-way channel. |
//! | `two_way` | The additional steps of a two-way channel. |
//! | `screening` | Which changes of a stage must not be written. |
//! | `review` | What the planned changes of a stage mean for other rows. |
//! | `correct` | The search for descendants in a two-way channel, which makes corrections. |

mod correct;
mod review;
mod screening;
mod stages;
mod two_way;
mod walk;

use std::sync::Arc;

use super::change::{Change, Changes};
use super::{Apply, AwaitedStep, PlanMode, is_chunk};
use crate::apply::applier::step::{Report, Step};
use crate::capture::mark::{Mark, NamedKeys};
use crate::common::tables::TableName;
use crate::common::transaction::RowKind;
use crate::transport::cascade::{
    CascadeGraph, CascadeLoss, CascadeRows, CascadeStep, ChildChange, ChildQuery, ChildWrite,
};
use crate::transport::filter::decide::ConflictRule;
use stages::{BatchStage, RemovedRow};
use two_way::CorrectionState;
use walk::{CascadeWalk, WalkStep, key_hasher};

/// The cascades of one batch.
#[derive(Debug)]
pub(super) struct BatchCascades {
    graph: Arc<CascadeGraph>,
    /// The channel has a mass-delete guard.
    is_guarded: bool,
    /// The stages of the batch, or of this part of a large transaction. There are none if it has no removals
    /// or, in a two-way channel, no rows of linked tables.
    stages: Vec<BatchStage>,
    /// Index of the stage that is being applied.
    at: usize,
    /// `None` until the stage's own rows are written.
    walk: Option<CascadeWalk>,
    /// The report as it was before the first stage.
    report_before: Report,
    /// Changes that earlier parts have postponed. They belong to the first stage.
    due: Vec<Change>,
    /// This stays empty in a one-way channel.
    two_way: CorrectionState,
}

impl Apply {
    /// Makes the batch carry out the actions of these foreign keys, with which its units were
    /// [stamped](CascadeGraph::stamped). If `is_guarded`, it asks the mass-delete guard before a cascade
    /// deletes rows, and reports how many rows each table has lost.
    pub fn cascading(mut self, graph: &Arc<CascadeGraph>, is_guarded: bool) -> Apply {
        let is_two_way = self.config.rule != ConflictRule::None;
        if is_two_way == graph.is_two_way() && !graph.is_empty() && !(is_two_way && is_chunk(&self.units)) {
            let (graph, stages, report_before) = (Arc::clone(graph), Vec::new(), Report::default());
            let (due, two_way) = Default::default();
            self.cascading = Some(BatchCascades {
                graph,
                is_guarded,
                stages,
                at: 0,
                walk: None,
                report_before,
                due,
                two_way,
            });
            self.cut_stages();
        }
        self
    }

    /// Cuts newly given units into stages, if they have removals.
    pub(super) fn cut_stages(&mut self) {
        let Some(cascading) = &mut self.cascading else { return };
        for unit in self.units.iter().filter(|_| cascading.is_guarded) {
            self.report.net_deletes.time = unit.delivery.transaction.header.commit_time;
            let Some(rows) = unit.delivery.transaction.rows() else { continue };
            for (_, row) in unit.stamps().filter(|(_, row)| rows.is_of_application(row)) {
                let net = i64::from(row.kind == RowKind::Delete) - i64::from(row.kind == RowKind::Insert);
                let table = cascading.graph.table(&unit.delivery.tables[usize::from(row.table)].name);
                if let Some(child) = table.filter(|table| net != 0 && !table.own.is_empty()) {
                    *self.report.net_deletes.tables.entry(child.name.clone()).or_default() += net;
                }
            }
        }
        let graph = &cascading.graph;
        let is_needed =
            !graph.is_dormant() || self.units.iter().any(|unit| !graph.removals(&unit.delivery).is_empty());
        let stages = if is_needed { stages::cut(&self.units, graph, false) } else { Vec::new() };
        (cascading.stages, cascading.walk) = (stages, None);
        cascading.two_way = CorrectionState::of_part(&self.merge.facts.taken);
        cascading.report_before = self.report.clone();
    }

    pub(super) fn begin_stages_with(&mut self, due: Vec<Change>) {
        if let Some(cascading) = &mut self.cascading {
            cascading.due = due;
        }
    }

    /// The index of the stage that is being applied, or `None` if the batch has no stages.
    pub(super) fn stage(&self) -> Option<usize> {
        self.cascading.as_ref().filter(|cascading| !cascading.stages.is_empty()).map(|cascading| cascading.at)
    }

    /// Whether a cascade or a later stage needs to find these units' changes written.
    pub(super) fn depends_on_order(&self) -> bool {
        let stages = self.cascading.as_ref().map_or(&[][..], |cascading| &cascading.stages);
        stages.len() > 1 || stages.iter().any(|stage| !stage.removals.is_empty())
    }

    /// Returns to the first stage. None of these units' writes may still be in effect.
    pub(super) fn rewind_stages(&mut self) {
        let Some(cascading) = self.cascading.as_ref().filter(|cascading| !cascading.stages.is_empty()) else {
            return;
        };
        self.report = cascading.report_before.clone();
        self.forget_stages();
        self.enter_stage(0);
    }

    fn enter_stage(&mut self, at: usize) {
        let cascading = self.cascading.as_mut().expect("only batches that cascade have stages");
        (cascading.at, cascading.walk) = (at, None);
        self.changes = Changes::of(&cascading.stages[at].units);
        if at == 0 && !cascading.due.is_empty() {
            self.changes.follow(cascading.due.clone());
        }
        cascading.two_way.enter_stage();
        (self.ahead, self.merge.came) = (None, None);
    }

    /// The next step once the rows of a stage are written: of its cascades, of the next stage, or of the batch's end.
    pub(super) fn cascade(&mut self) -> Step {
        if self.is_correcting() {
            return self.correct();
        }
        let Some(BatchCascades { graph, stages, at, walk, .. }) =
            self.cascading.as_mut().filter(|cascading| !cascading.stages.is_empty())
        else {
            return self.all_written();
        };
        let (removals, next) = (&stages[*at].removals, *at + 1);
        let makes_room =
            |table: &TableName| self.plan_mode == PlanMode::Evicting && self.stale.contains(table);
        match walk.get_or_insert_with(|| CascadeWalk::of(removals, graph)).next(graph, makes_room) {
            Some(WalkStep::Lock(query)) => {
                self.awaits = AwaitedStep::Children;
                Step::Cascade(CascadeStep::Lock(query))
            }
            Some(WalkStep::Name(write)) => {
                let named = named(&write, removals);
                self.awaits = AwaitedStep::Cascade;
                Step::WriteMark(Box::new(Mark { named, ..self.bare_mark() }))
            }
            Some(WalkStep::Write(write)) => {
                self.awaits = AwaitedStep::Cascade;
                Step::Cascade(CascadeStep::Write(write))
            }
            None if next == stages.len() => self.all_written(),
            None => {
                self.enter_stage(next);
                self.look()
            }
        }
    }

    /// Handles the result of a query for children.
    pub(super) fn children_locked(&mut self, rows: &Arc<CascadeRows>) -> Step {
        let Some(BatchCascades { graph, walk: Some(walk), .. }) = &mut self.cascading else {
            unreachable!("only a walk asks for children")
        };
        let query = walk.found(rows, graph, self.config.names());
        self.admit(&query, rows)
    }

    /// Counts the children that are about to be written, and asks the mass-delete guard first if they are deleted.
    fn admit(&mut self, query: &ChildQuery, rows: &CascadeRows) -> Step {
        let BatchCascades { is_guarded, stages, at, .. } =
            self.cascading.as_ref().expect("only cascades find children");
        self.report.rows_applied += rows.len() as u64;
        if !*is_guarded || query.change != ChildChange::Delete || rows.is_empty() {
            return self.cascade();
        }
        let table = query.key.child.clone();
        let net = self.report.net_deletes.tables.entry(table.clone()).or_default();
        *net += rows.len() as i64;
        let removal = &stages[*at].removals[rows.get(0).cause as usize];
        let header = &removal.delivery.transaction.header;
        self.awaits = AwaitedStep::Cascade;
        Step::Cascade(CascadeStep::Admit(CascadeLoss {
            table,
            rows: u64::try_from(*net).unwrap_or(0),
            parent: removal.table().name.clone(),
            scn: header.scn.transaction(),
            time: header.commit_time,
        }))
    }

    /// Whether the rows that a cascade is writing are in a table that a copy has yet to compare.
    pub(super) fn cascades_into_stale_table(&self) -> bool {
        let walk = self.cascading.as_ref().and_then(|cascading| cascading.walk.as_ref());
        walk.and_then(CascadeWalk::table).is_some_and(|table| self.stale.contains(table))
    }
}

/// Gives each row the version of its removal, so that it counts as the source's change wherever the target's binlog is read.
fn named(write: &ChildWrite, removals: &[RemovedRow]) -> Vec<NamedKeys> {
    let mut key_of = key_hasher(&write.rows.table);
    let mut named: Vec<NamedKeys> = Vec::new();
    for row in write.rows() {
        let version = removals[row.cause as usize].stamp().version;
        if named.last().is_none_or(|last| last.version != version) {
            named.push(NamedKeys { version, keys: Vec::new() });
        }
        let old = key_of(row.before);
        let new = row.after.map(&mut key_of).filter(|new| *new != old);
        let group = named.last_mut().expect("one was just added");
        // All rows of a table without a key have the same hash.
        let old = Some(old).filter(|old| group.keys.last() != Some(old));
        group.keys.extend(old.into_iter().chain(new));
    }
    named
}
