//! Checks tables with foreign keys once the sites have converged. Every orphan must be reported, and every
//! lost write must be recorded.

use std::collections::{BTreeMap, BTreeSet};

use super::{Failure, Violation};
use crate::sim::database::{BinlogEvent, Database};
use crate::sim::row::{self, ModelRowId};
use crate::sim::schema::ModelKey;

/// Every row has its parent, or an open record at some site. Only a delete with `foreign_key_checks = 0` excuses that.
///
/// # Errors
/// A row has neither.
pub fn orphans_are_reported(keys: &[ModelKey], databases: &[&Database]) -> Result<(), Failure> {
    let logged = databases.iter().flat_map(|database| &database.binlog);
    let unchecked = logged.flat_map(|logged| logged.events.windows(2)).filter_map(|events| match events {
        [BinlogEvent::Row { table, before: Some(row), .. }, BinlogEvent::Unchecked] => Some((*table, row.id)),
        _ => None,
    });
    let (unchecked, tables) = (BTreeSet::from_iter(unchecked), &databases[0].tables);
    for key in keys {
        for row in tables[usize::from(key.child)].values().filter(|row| row.unique != 0) {
            let is_excused = tables[usize::from(key.parent)].contains_key(&row.unique)
                || unchecked.contains(&(key.parent, row.unique))
                || databases.iter().any(|database| database.orphans.contains(&(key.child, row.id)));
            if !is_excused {
                return Err(Failure::new(Violation::Orphan, format!("{row:?} by {key:?}")));
            }
        }
    }
    Ok(())
}

/// Checks that every value that an application wrote is still there, was replaced by an application or its
/// cascade, or has a record of its row at some site.
///
/// # Errors
/// A value was lost silently.
pub fn losses_are_on_record(databases: &[&Database]) -> Result<(), Failure> {
    let (mut written, mut replaced) = (BTreeMap::<u64, ModelRowId>::new(), BTreeSet::new());
    let mut recorded = BTreeSet::new();
    for logged in databases.iter().flat_map(|database| &database.binlog) {
        for event in &logged.events {
            match *event {
                BinlogEvent::Conflict { key, .. } => recorded.extend([key]),
                BinlogEvent::LostWithParent((table, id)) => recorded.extend([row::key(table, id)]),
                BinlogEvent::Row { table, before, after } if !logged.foreign => {
                    written.extend(after.map(|row| (row.value, (table, row.id))));
                    replaced.extend(
                        before.map(|row| row.value).filter(|old| after.is_none_or(|row| row.value != *old)),
                    );
                }
                BinlogEvent::Unlogged { before, after: None, .. } => replaced.extend([before.value]),
                _ => {}
            }
        }
    }
    let held: BTreeSet<u64> = databases[0].rows().into_iter().map(|(_, row)| row.value).collect();
    for (value, (table, id)) in written {
        if !held.contains(&value) && !replaced.contains(&value) && !recorded.contains(&row::key(table, id)) {
            return Err(Failure::new(Violation::NotRecorded, format!("{table}.{id}={value}")));
        }
    }
    Ok(())
}
