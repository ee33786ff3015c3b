//! Finds the descendants of removed parent rows in a one-way channel, depth first and one table at a time.
//!
//! The rows that a query has found are written before their own children are looked for. So no row is found
//! twice, and a cycle of rows cannot cause an endless loop.

use std::collections::HashSet;
use std::sync::Arc;

use smallvec::SmallVec;

use super::stages::RemovedRow;
use crate::capture::binlog::image::Values;
use crate::capture::binlog::value::Value;
use crate::capture::key::TableKeys;
use crate::common::catalog::TableVersion;
use crate::common::key_hash::KeyHash;
use crate::common::tables::TableName;
use crate::transport::cascade::{
    CascadeGraph, CascadeKey, CascadeRow, CascadeRows, ChildChange, ChildQuery, ChildWrite, ReferentialAction,
};
use crate::transport::delivery::Delivery;

/// The maximum number of parents in one query.
pub(super) const PARENTS_MAX: usize = 1_000;
/// The maximum number of rows in one write. The mark that names their keys needs up to 64 bytes of a
/// statement for each.
pub(super) const WRITE_ROWS_MAX: usize = 5_000;

#[derive(Debug)]
pub(super) enum WalkStep {
    Lock(ChildQuery),
    /// Write a mark that names these rows.
    Name(ChildWrite),
    Write(ChildWrite),
}

#[derive(Debug)]
enum WalkTask {
    Take(WalkStep),
    /// Look for the children by this key of the rows from this index on.
    Descend(Arc<CascadeRows>, Arc<CascadeKey>, usize),
}

#[derive(Debug)]
pub(super) struct CascadeWalk {
    /// A stack: the last task runs next.
    tasks: Vec<WalkTask>,
    /// The last query.
    asked: Option<ChildQuery>,
}

/// Rows from the source's binlog, by table and by whether they are updated.
#[derive(Debug, Default)]
pub(super) struct LoggedRows(pub Vec<CascadeRows>);

impl LoggedRows {
    /// `table` is an index into the delivery's tables.
    pub fn push(&mut self, delivery: &Delivery, table: u16, row: CascadeRow<'_>) {
        let table = &delivery.tables[usize::from(table)];
        let has_room = |rows: &CascadeRows| {
            Arc::ptr_eq(&rows.table, table)
                && rows.get(0).after.is_some() == row.after.is_some()
                && !rows.is_full()
        };
        let at = self.0.iter().position(has_room).unwrap_or(self.0.len());
        if at == self.0.len() {
            self.0.push(CascadeRows::logged(Arc::clone(table), delivery.transaction.header.commit_time));
        }
        self.0[at].push(row);
    }
}

impl CascadeWalk {
    /// Starts at the removals of one stage, whose order does not matter.
    pub fn of(removals: &[RemovedRow], graph: &CascadeGraph) -> CascadeWalk {
        let mut tables = LoggedRows::default();
        for (removal, cause) in removals.iter().zip(0..) {
            let (before, after) = removal.images();
            tables.push(&removal.delivery, removal.stamp().table, CascadeRow { before, after, cause });
        }
        let mut walk = CascadeWalk { tasks: Vec::new(), asked: None };
        tables.0.into_iter().rev().for_each(|rows| walk.descend_from(&Arc::new(rows), graph));
        walk
    }

    fn descend_from(&mut self, rows: &Arc<CascadeRows>, graph: &CascadeGraph) {
        let keys = referring(graph, &rows.table.name).iter().rev();
        self.tasks.extend(keys.map(|key| WalkTask::Descend(Arc::clone(rows), Arc::clone(key), 0)));
    }

    /// The table whose rows were asked for last.
    pub fn table(&self) -> Option<&TableName> {
        self.asked.as_ref().map(|query| &query.key.child)
    }

    /// Returns `None` once the cascades are complete. In tables for which `makes_room` is true, orphans are
    /// deleted if they are in the way of rows that follow a parent's key.
    pub fn next(
        &mut self,
        graph: &CascadeGraph,
        makes_room: impl Fn(&TableName) -> bool,
    ) -> Option<WalkStep> {
        loop {
            let (parents, key, from) = match self.tasks.pop()? {
                WalkTask::Descend(parents, key, from) => (parents, key, from),
                WalkTask::Take(step) => {
                    if let WalkStep::Lock(query) = &step {
                        self.asked = Some(query.clone());
                    }
                    return Some(step);
                }
            };
            let acts = |row: CascadeRow<'_>| key.action_on(&parents.table, row.before, row.after).is_some();
            let (among, next) = next_parents(&parents, &key, from, acts);
            if next < parents.len() {
                self.tasks.push(WalkTask::Descend(Arc::clone(&parents), Arc::clone(&key), next));
            }
            let Some(first) = among.first().map(|index| parents.get(*index)) else { continue };
            let change =
                change_by(&key, first.after.is_some()).expect("the key has an action for these rows");
            let referenced = referenced_in(graph, &key.child);
            let query = ChildQuery { key, change, parents, among, referenced };
            let in_the_way =
                (change == ChildChange::Follow && makes_room(&query.key.child)).then(|| orphans_of(&query));
            let queries = [query].into_iter().chain(in_the_way).filter(|query| !query.among.is_empty());
            self.tasks.extend(queries.map(|query| WalkTask::Take(WalkStep::Lock(query))));
        }
    }

    /// Takes the rows that the last query has found, and returns that query. With `names`, a mark precedes each write.
    pub fn found(&mut self, rows: &Arc<CascadeRows>, graph: &CascadeGraph, names: bool) -> ChildQuery {
        let query = self.asked.clone().expect("rows are the answer to a query");
        if rows.is_full() {
            self.tasks.push(WalkTask::Take(WalkStep::Lock(query.clone())));
        }
        if query.change != ChildChange::MakeRoom {
            self.descend_from(rows, graph);
        }
        for start in (0..rows.len()).step_by(WRITE_ROWS_MAX).rev() {
            let range = start..rows.len().min(start + WRITE_ROWS_MAX);
            let write = ChildWrite { key: Arc::clone(&query.key), rows: Arc::clone(rows), range };
            let name = names.then(|| WalkStep::Name(write.clone()));
            self.tasks.extend([WalkStep::Write(write)].into_iter().chain(name).map(WalkTask::Take));
        }
        query
    }
}

/// What the key does to the children of rows that are deleted or updated. Returns `None` if it restricts the
/// change.
pub(super) fn change_by(key: &CascadeKey, is_update: bool) -> Option<ChildChange> {
    Some(match if is_update { key.on_update? } else { key.on_delete? } {
        ReferentialAction::SetNull => ChildChange::SetNull,
        ReferentialAction::Cascade if is_update => ChildChange::Follow,
        ReferentialAction::Cascade => ChildChange::Delete,
    })
}

/// The columns of the table that keys refer to.
pub(super) fn referenced_in(graph: &CascadeGraph, table: &TableName) -> Vec<String> {
    referring(graph, table).iter().flat_map(|below| &below.parent_columns).cloned().collect()
}

/// Gives the hash of the primary key in an image of this table.
pub(super) fn key_hasher(table: &TableVersion) -> impl FnMut(&[u8]) -> KeyHash {
    let mut keys = TableKeys::new(table);
    move |image| {
        let values = Values::new(&table.columns, image).take(keys.columns_needed());
        let values: SmallVec<[Value<'_>; 4]> = values.map_while(Result::ok).collect();
        keys.primary(&table.columns, &values)
    }
}

pub(super) fn referring<'a>(graph: &'a CascadeGraph, table: &TableName) -> &'a [Arc<CascadeKey>] {
    match graph.table(table) {
        Some(table) => &table.referring,
        None => &[],
    }
}

/// The rows from index `from` on that are `wanted`, as many as one query takes, and the index to continue at.
/// Of rows with equal values only the first counts. A row whose values cannot be compared gets a query of its own.
pub(super) fn next_parents(
    parents: &CascadeRows,
    key: &CascadeKey,
    from: usize,
    wanted: impl Fn(CascadeRow<'_>) -> bool,
) -> (Vec<usize>, usize) {
    let (mut among, mut seen) = (Vec::new(), HashSet::new());
    for index in from..parents.len() {
        let row = parents.get(index);
        if !wanted(row) {
            continue;
        }
        match key.hashes(&parents.table, row.before) {
            None if among.is_empty() => return (vec![index], index + 1),
            Some(hashes) if among.len() < PARENTS_MAX => among.extend(seen.insert(hashes).then_some(index)),
            _ => return (among, index),
        }
    }
    (among, parents.len())
}

/// The query for rows that refer to the parents' new values already. If only the spelling of a value changes, those are its
/// real children.
fn orphans_of(follow: &ChildQuery) -> ChildQuery {
    let ChildQuery { key, parents, .. } = follow;
    let moves = |index: &usize| {
        let row = parents.get(*index);
        row.after.and_then(|after| key.hashes(&parents.table, after))
            != key.hashes(&parents.table, row.before)
    };
    let among = follow.among.iter().copied().filter(moves).collect();
    ChildQuery { change: ChildChange::MakeRoom, among, ..follow.clone() }
}
