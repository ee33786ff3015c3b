//! Finds the descendants of some rows in a two-way channel, and makes [corrections](crate::transport::cascade) for them.
//!
//! Cascades run first. Foreign keys without an action are checked afterwards, because a row that restricts a
//! removal on one path may be deleted on another. Last, rows are *restated* as the cascades have left them:
//! they are logged unchanged with a new version, so that the other sites receive them.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use super::walk::{
    LoggedRows, PARENTS_MAX, WRITE_ROWS_MAX, change_by, key_hasher, next_parents, referenced_in, referring,
};
use crate::apply::applier::batch::carried_events::{MARK_EVENTS_BYTES, for_one_mark};
use crate::apply::applier::compensation_versions::by_version;
use crate::capture::binlog::rows::RowsKind;
use crate::capture::binlog::write::row_event;
use crate::capture::ledger::LedgerView;
use crate::capture::mark::{Carried, NamedKeys, NotedKeys};
use crate::common::instance::InstanceId;
use crate::common::key_hash::KeyHash;
use crate::common::transaction::note::{RemovalId, RowNote};
use crate::common::version::Version;
use crate::transport::cascade::{
    CascadeGraph, CascadeKey, CascadeRow, CascadeRows, CascadeStep, ChildChange, ChildQuery, ChildWrite,
    CorrectionKind,
};

/// A third site's row that is at most this much older than a removal may have been written after it, as clocks differ.
const OVERTAKING_US: u64 = 3_000_000;

/// The cause of restated rows whose ancestor is missing. All others have 0.
const ORPHANED: u32 = 1;

/// The contents of a mark that the walk writes, besides the position.
#[derive(Debug, Default)]
pub(super) struct MarkContent {
    pub named: Vec<NamedKeys>,
    pub notes: Vec<NotedKeys>,
    pub carried: Vec<Carried>,
    pub requests: Vec<Carried>,
}

#[derive(Debug)]
pub(super) enum CorrectingStep {
    Mark(MarkContent),
    Take(CascadeStep),
}

#[derive(Debug)]
enum CorrectingTask {
    Take(CorrectingStep),
    /// Look for the children by this key of the rows from this index on.
    Descend(Arc<CascadeRows>, Arc<CascadeKey>, usize),
}

/// Why the walk looks for rows. Tasks run in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum WalkPurpose {
    Cascade,
    Probe,
    /// Finds out which of the rows that another site asks about exist at the target.
    Reply,
    Restate,
}

/// The application's removal that a cascade started from.
#[derive(Debug, Clone, Copy)]
pub(super) struct WalkCause {
    pub removal: RemovalId,
    pub is_relayed: bool,
}

/// Where a walk starts.
#[derive(Debug, Default)]
pub(super) struct WalkRoots {
    /// The removals that have won. Their causes are indexes into `causes`.
    pub removed: LoggedRows,
    pub causes: Vec<WalkCause>,
    /// Rows whose descendants are restated.
    pub surviving: LoggedRows,
    /// Rows that are restated themselves too.
    pub refused: LoggedRows,
    /// Rows whose descendants another site asks for. Each has a cause of its own.
    pub asked: LoggedRows,
    pub requests: Vec<Carried>,
}

/// What a walk needs to know of the target.
#[derive(Clone, Copy)]
pub(super) struct WalkSite<'a> {
    pub graph: &'a CascadeGraph,
    pub target: InstanceId,
    /// It has read past the locking of the rows, and includes the versions of the open transaction.
    pub ledger: &'a dyn LedgerView,
}

#[derive(Debug, Default)]
pub(super) struct CorrectingWalk {
    /// One stack of tasks for each purpose.
    tasks: [Vec<CorrectingTask>; 4],
    causes: Vec<WalkCause>,
    /// The last query.
    asked: Option<(WalkPurpose, ChildQuery)>,
    restated: HashSet<KeyHash>,
    /// The causes of the last write.
    pub writing: BTreeSet<u32>,
    /// The causes whose cascade is blocked by a foreign key without an action.
    pub blocked: BTreeSet<u32>,
}

impl CorrectingWalk {
    pub fn of(roots: WalkRoots, graph: &CascadeGraph) -> CorrectingWalk {
        let WalkRoots { removed, causes, surviving, refused, asked, mut requests } = roots;
        let mut walk = CorrectingWalk { causes, ..CorrectingWalk::default() };
        while !requests.is_empty() {
            let content = MarkContent { requests: for_one_mark(&mut requests), ..MarkContent::default() };
            walk.push(WalkPurpose::Restate, [CorrectingStep::Mark(content)]);
        }
        for rows in surviving.0 {
            walk.descend_from(WalkPurpose::Restate, &Arc::new(rows), graph);
        }
        for (purpose, tables) in [(WalkPurpose::Restate, refused), (WalkPurpose::Reply, asked)] {
            for rows in tables.0 {
                let key = Arc::new(CascadeKey::of_itself(&rows.table));
                walk.tasks[purpose as usize].push(CorrectingTask::Descend(Arc::new(rows), key, 0));
            }
        }
        for rows in removed.0.into_iter().rev() {
            walk.descend_from(WalkPurpose::Cascade, &Arc::new(rows), graph);
        }
        walk
    }

    /// Schedules these steps to run next, in this order.
    fn push(&mut self, purpose: WalkPurpose, steps: impl IntoIterator<Item = CorrectingStep>) {
        let steps = Vec::from_iter(steps);
        self.tasks[purpose as usize].extend(steps.into_iter().rev().map(CorrectingTask::Take));
    }

    fn descend_from(&mut self, purpose: WalkPurpose, rows: &Arc<CascadeRows>, graph: &CascadeGraph) {
        if rows.is_empty() || purpose == WalkPurpose::Restate && !graph.has_actions() {
            return;
        }
        for key in referring(graph, &rows.table.name).iter().rev() {
            let restricts =
                purpose == WalkPurpose::Cascade && change_by(key, rows.get(0).after.is_some()).is_none();
            let purpose = if restricts { WalkPurpose::Probe } else { purpose };
            self.tasks[purpose as usize].push(CorrectingTask::Descend(Arc::clone(rows), Arc::clone(key), 0));
        }
    }

    /// Returns `None` once the walk is complete, or has found everything that is `blocked`.
    pub fn next(&mut self, graph: &CascadeGraph) -> Option<CorrectingStep> {
        loop {
            let purpose =
                [WalkPurpose::Cascade, WalkPurpose::Probe, WalkPurpose::Reply, WalkPurpose::Restate]
                    .into_iter()
                    .find(|purpose| !self.tasks[*purpose as usize].is_empty())
                    .filter(|purpose| *purpose <= WalkPurpose::Probe || self.blocked.is_empty())?;
            let step = match self.tasks[purpose as usize].pop()? {
                CorrectingTask::Take(step) => step,
                CorrectingTask::Descend(parents, key, from) => {
                    let Some(query) = self.query(purpose, (parents, key, from), graph) else { continue };
                    CorrectingStep::Take(CascadeStep::Lock(query))
                }
            };
            match &step {
                CorrectingStep::Take(CascadeStep::Lock(query)) => self.asked = Some((purpose, query.clone())),
                CorrectingStep::Take(CascadeStep::Write(write)) => {
                    self.writing = write.rows().map(|row| row.cause).collect()
                }
                _ => {}
            }
            return Some(step);
        }
    }

    fn query(
        &mut self,
        purpose: WalkPurpose,
        (parents, key, from): (Arc<CascadeRows>, Arc<CascadeKey>, usize),
        graph: &CascadeGraph,
    ) -> Option<ChildQuery> {
        let is_removed = |row: CascadeRow<'_>| key.is_removed_by(&parents.table, row.before, row.after);
        let (among, next) = next_parents(&parents, &key, from, is_removed);
        if next < parents.len() {
            self.tasks[purpose as usize].push(CorrectingTask::Descend(
                Arc::clone(&parents),
                Arc::clone(&key),
                next,
            ));
        }
        let is_update = parents.get(*among.first()?).after.is_some();
        let change = match purpose {
            WalkPurpose::Cascade => change_by(&key, is_update)?,
            // These rows are only counted.
            WalkPurpose::Probe | WalkPurpose::Reply => ChildChange::Delete,
            WalkPurpose::Restate => ChildChange::Keep,
        };
        let referenced = referenced_in(graph, &key.child);
        Some(ChildQuery { key, change, parents, among, referenced })
    }

    /// Handles the rows that the last query has found. If the query was for a cascade, returns it with the
    /// rows that will be written.
    pub fn found(
        &mut self,
        rows: &Arc<CascadeRows>,
        site: WalkSite<'_>,
    ) -> Option<(ChildQuery, Arc<CascadeRows>)> {
        let (purpose, query) = self.asked.take().expect("rows are the answer to a query");
        if purpose > WalkPurpose::Probe {
            match purpose {
                WalkPurpose::Reply => self.reply(&query, rows, site.graph),
                _ => self.restate(rows, site),
            }
            return None;
        }
        let mut key_of = key_hasher(&rows.table);
        let is_mesh = !site.graph.mesh().is_empty();
        let is_left =
            |row: CascadeRow<'_>| is_mesh && self.may_have_overtaken(key_of(row.before), row.cause, site);
        let is_left: Vec<bool> = (0..rows.len()).map(|index| rows.get(index)).map(is_left).collect();
        let left = rows.keeping(|index| is_left[index]);
        let own =
            if left.is_empty() { Arc::clone(rows) } else { Arc::new(rows.keeping(|index| !is_left[index])) };
        if purpose == WalkPurpose::Probe {
            self.blocked.extend((0..own.len()).map(|index| own.get(index).cause));
        } else if rows.is_full() && !own.is_empty() {
            self.push(purpose, [CorrectingStep::Take(CascadeStep::Lock(query.clone()))]);
        }
        if !left.is_empty() {
            let step = CascadeStep::NoteOrphans { key: Arc::clone(&query.key), rows: Arc::new(left) };
            self.push(WalkPurpose::Restate, [CorrectingStep::Take(step)]);
        }
        (purpose == WalkPurpose::Cascade).then(|| {
            self.cascade(&query, &own, site);
            (query, own)
        })
    }

    /// Whether a third site may have written the row after it had applied the removal. That site decides about the row.
    fn may_have_overtaken(&self, key: KeyHash, cause: u32, site: WalkSite<'_>) -> bool {
        let removal = self.causes[cause as usize].removal.version;
        site.ledger.newest(&key).is_some_and(|known| {
            known.origin != removal.origin
                && site.graph.mesh().contains(&known.origin)
                && known.time.plus(OVERTAKING_US) > removal.time
        })
    }

    fn cascade(&mut self, query: &ChildQuery, rows: &Arc<CascadeRows>, site: WalkSite<'_>) {
        self.descend_from(WalkPurpose::Cascade, rows, site.graph);
        let write_of = |rows: &Arc<CascadeRows>, range| ChildWrite {
            key: Arc::clone(&query.key),
            rows: Arc::clone(rows),
            range,
        };
        let mut steps = Vec::new();
        // The target's own cascade has already deleted every row that the target had then, so these rows are
        // lost writes.
        let is_lost = |row: CascadeRow<'_>| {
            row.after.is_none() && self.causes[row.cause as usize].removal.version.origin == site.target
        };
        let lost = Arc::new(rows.keeping(|index| is_lost(rows.get(index))));
        for start in (0..lost.len()).step_by(PARENTS_MAX) {
            let write = write_of(&lost, start..lost.len().min(start + PARENTS_MAX));
            steps.push(CorrectingStep::Take(CascadeStep::RecordLost(write)));
        }
        for start in (0..rows.len()).step_by(WRITE_ROWS_MAX) {
            let write = write_of(rows, start..rows.len().min(start + WRITE_ROWS_MAX));
            steps.extend([
                CorrectingStep::Mark(self.naming(&write, site)),
                CorrectingStep::Take(CascadeStep::Write(write)),
            ]);
        }
        self.push(WalkPurpose::Cascade, steps);
    }

    fn naming(&self, write: &ChildWrite, WalkSite { graph, target, ledger }: WalkSite<'_>) -> MarkContent {
        let (mut key_of, mut named, mut notes) = (key_hasher(&write.rows.table), Vec::new(), Vec::new());
        for row in write.rows() {
            let WalkCause { removal: cause, is_relayed } = self.causes[row.cause as usize];
            let old = key_of(row.before);
            let new = row.after.map_or(old, &mut key_of);
            let known = ledger.newest(&old);
            let known_new = if new == old { known } else { ledger.newest(&new) };
            // The removal's own transaction has written the row, and may do so again under the same version. A correction
            // would beat that, and none is needed: the source has seen the row.
            if old == KeyHash::NONE || known.max(known_new) == Some(cause.version) {
                named.extend([old, new].map(|key| (key, cause.version)));
                continue;
            }
            let kind = match (is_relayed, row.after) {
                (true, _) => CorrectionKind::Relayed,
                (false, Some(_)) => CorrectionKind::Update,
                (false, None) => CorrectionKind::Delete,
            };
            // A write under the new key knows nothing of the old key's version, and must win all the same. But where other
            // sites move the row too, they may not have seen the target's own last write of it.
            let own =
                known.filter(|known| known.origin == target && (is_relayed || !graph.mesh().is_empty()));
            let version = kind.version(known_new.max(own), (target, write.rows.time), ledger);
            let vacated = (new != old).then(|| kind.version(known, (target, write.rows.time), ledger));
            named.extend([(new, version)].into_iter().chain(vacated.map(|vacated| (old, vacated))));
            notes.push((new, version, RowNote::Cascaded { cause, vacated }));
        }
        named.dedup();
        MarkContent {
            named: by_version(named.into_iter()),
            notes: NotedKeys::of(notes),
            ..MarkContent::default()
        }
    }

    /// Restates the descendants of the rows that another site has asked about. `found` are those that exist
    /// at the target.
    fn reply(&mut self, query: &ChildQuery, found: &CascadeRows, graph: &CascadeGraph) {
        let here: HashSet<u32> = (0..found.len()).map(|index| found.get(index).cause).collect();
        let mut asked = CascadeRows::logged(Arc::clone(&query.parents.table), query.parents.time);
        for row in query.among.iter().map(|index| query.parents.get(*index)) {
            asked.push(CascadeRow { cause: if here.contains(&row.cause) { 0 } else { ORPHANED }, ..row });
        }
        self.descend_from(WalkPurpose::Restate, &Arc::new(asked), graph);
    }

    fn restate(&mut self, rows: &CascadeRows, site: WalkSite<'_>) {
        let (mut key_of, mut keys) = (key_hasher(&rows.table), Vec::new());
        let rows = Arc::new(rows.keeping(|index| {
            let key = key_of(rows.get(index).before);
            let is_new = key != KeyHash::NONE && self.restated.insert(key);
            keys.extend(is_new.then_some(key));
            is_new
        }));
        self.descend_from(WalkPurpose::Restate, &rows, site.graph);
        let (mut steps, mut carried, mut bytes) = (Vec::new(), Vec::new(), 0);
        for (index, key) in keys.into_iter().enumerate() {
            let (map, flavour) = rows.map.as_ref().expect("rows that are kept come with their table map");
            let events = row_event(RowsKind::Write, map, rows.get(index).before, *flavour)
                .expect("the map was read when it was made");
            let kind = if rows.get(index).cause == ORPHANED {
                CorrectionKind::Orphaned
            } else {
                CorrectionKind::Restatement
            };
            let version = kind.version(site.ledger.newest(&key), (site.target, rows.time), site.ledger);
            bytes += events.len();
            carried.push(Carried { key, version, events });
            if bytes >= MARK_EVENTS_BYTES || index + 1 == rows.len() {
                steps.extend(restating(std::mem::take(&mut carried)));
                bytes = 0;
            }
        }
        self.push(WalkPurpose::Restate, steps);
    }
}

/// Two marks are needed, because capture uses a carried row only if no event of it follows the last mark that
/// names rows.
fn restating(carried: Vec<Carried>) -> [CorrectingStep; 2] {
    let versions: Vec<(KeyHash, Version)> = carried.iter().map(|one| (one.key, one.version)).collect();
    let notes = NotedKeys::of(versions.iter().map(|(key, version)| (*key, *version, RowNote::Restated)));
    let naming = MarkContent { named: by_version(versions.into_iter()), ..MarkContent::default() };
    [naming, MarkContent { carried, notes, ..MarkContent::default() }].map(CorrectingStep::Mark)
}
