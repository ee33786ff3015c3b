//! Goes from removed rows to their descendants, depth first, one table at a time.
//!
//! The rows that a query has found are written before their own children are looked for. So no row is found twice, and a
//! cycle of rows ends.

use std::collections::HashSet;
use std::sync::Arc;

use super::stages::RemovedRow;
use crate::cascade::{
    CascadeGraph, CascadeKey, CascadeRow, CascadeRows, ChildChange, ChildQuery, ChildWrite, ReferentialAction,
};
use crate::tables::TableName;

/// The parents of one query, at most.
const PARENTS_MAX: usize = 1_000;
/// The rows of one write, at most. The mark that names their keys takes up to 64 bytes of a statement for each.
const WRITE_ROWS_MAX: usize = 5_000;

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
    /// The last one comes next.
    tasks: Vec<WalkTask>,
    /// The last query.
    asked: Option<ChildQuery>,
}

impl CascadeWalk {
    /// Starts at the removals of one stage, whose order does not matter.
    pub fn of(removals: &[RemovedRow], graph: &CascadeGraph) -> CascadeWalk {
        let mut tables: Vec<CascadeRows> = Vec::new();
        for (removal, cause) in removals.iter().zip(0..) {
            let has_room = |rows: &CascadeRows| Arc::ptr_eq(&rows.table, removal.table()) && !rows.is_full();
            let at = tables.iter().position(has_room).unwrap_or(tables.len());
            if at == tables.len() {
                let time = removal.delivery.transaction.header.commit_time;
                tables.push(CascadeRows::logged(Arc::clone(removal.table()), time));
            }
            let (before, after) = removal.images();
            tables[at].push(CascadeRow { before, after, cause });
        }
        let mut walk = CascadeWalk { tasks: Vec::new(), asked: None };
        tables.into_iter().rev().for_each(|rows| walk.descend_from(&Arc::new(rows), graph));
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

    /// None: the cascades are complete. In tables for which it `makes_room`, orphans give way to rows that follow a key.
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
            let (among, next) = next_parents(&parents, &key, from);
            if next < parents.len() {
                self.tasks.push(WalkTask::Descend(Arc::clone(&parents), Arc::clone(&key), next));
            }
            let Some(first) = among.first().map(|index| parents.get(*index)) else { continue };
            let change = match (key.action_on(&parents.table, first.before, first.after), first.after) {
                (Some(ReferentialAction::SetNull), _) => ChildChange::SetNull,
                (_, Some(_)) => ChildChange::Follow,
                (_, None) => ChildChange::Delete,
            };
            let referenced = referring(graph, &key.child).iter().flat_map(|below| &below.parent_columns);
            let referenced = referenced.cloned().collect();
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

fn referring<'a>(graph: &'a CascadeGraph, table: &TableName) -> &'a [Arc<CascadeKey>] {
    match graph.table(table) {
        Some(table) => &table.referring,
        None => &[],
    }
}

/// The rows from index `from` on for which the key has an action, as many as one query takes, and the index to continue at.
/// Of rows with equal values only the first counts. A row whose values cannot be compared gets a query of its own.
fn next_parents(parents: &CascadeRows, key: &CascadeKey, from: usize) -> (Vec<usize>, usize) {
    let (mut among, mut seen) = (Vec::new(), HashSet::new());
    for index in from..parents.len() {
        let row = parents.get(index);
        if key.action_on(&parents.table, row.before, row.after).is_none() {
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
