//! Every DDL statement runs exactly once at every site, and rows do not overtake it.
//!
//! The databases are those of one group of instances, in the order of their sites.

use std::collections::{BTreeMap, BTreeSet};

use super::{Failure, Violation};
use crate::sim::database::Database;
use crate::sim::row::{REPEATABLE_VALUES_FROM, TABLES, TableId};

/// # Errors
/// The instance has run a statement twice.
pub fn none_ran_twice(instance: &str, database: &Database) -> Result<(), Failure> {
    for table in 0..TABLES {
        let indexes = database.added_indexes(table);
        if indexes.windows(2).any(|pair| pair[0] == pair[1]) {
            let what = format!("table {table} of {instance} has the indexes {indexes:?}");
            return Err(Failure::new(Violation::StatementRepeated, what));
        }
    }
    Ok(())
}

/// Call it once everything is at rest.
///
/// # Errors
/// A table is defined differently at two sites.
pub fn definitions_are_equal(databases: &[&Database]) -> Result<(), Failure> {
    for table in 0..TABLES {
        let by_site: Vec<Vec<u64>> = databases.iter().map(|database| database.added_indexes(table)).collect();
        if by_site.iter().any(|indexes| *indexes != by_site[0]) {
            let what = format!("the indexes of table {table} are, by site, {by_site:?}");
            return Err(Failure::new(Violation::DefinitionsDiffer, what));
        }
    }
    Ok(())
}

/// A row is applied after all statements that its table had seen where the row was written. One way, it is also applied before
/// all others.
///
/// # Errors
/// A row and a statement have changed their order.
pub fn rows_keep_their_order(databases: &[&Database], is_one_way: bool) -> Result<(), Failure> {
    let by_site = |foreign| databases.iter().map(move |database| indexes_by_value(database, foreign));
    let at_origin: BTreeMap<u64, BTreeSet<u64>> = by_site(false).flatten().collect();
    for (site, applied) in by_site(true).enumerate() {
        for (value, found) in applied {
            let wanted = at_origin.get(&value);
            if !wanted
                .is_some_and(|wanted| if is_one_way { found == *wanted } else { found.is_superset(wanted) })
            {
                let what = format!(
                    "{value} was written with the indexes {wanted:?}, and came to site {site} with {found:?}"
                );
                return Err(Failure::new(Violation::StatementOutOfOrder, what));
            }
        }
    }
    Ok(())
}

/// Each unique value that channels (`foreign`) or applications wrote, with the indexes that its table had then.
fn indexes_by_value(database: &Database, foreign: bool) -> Vec<(u64, BTreeSet<u64>)> {
    let (mut indexes, mut values) = (BTreeMap::<TableId, BTreeSet<u64>>::new(), Vec::new());
    for logged in &database.binlog {
        if let Some(statement) = logged.statement() {
            indexes.entry(statement.table).or_default().insert(statement.number);
        } else if logged.foreign == foreign {
            for ((table, _), row) in logged.changes() {
                let row = row.filter(|row| row.value < REPEATABLE_VALUES_FROM);
                values.extend(row.map(|row| (row.value, indexes.get(&table).cloned().unwrap_or_default())));
            }
        }
    }
    values
}
