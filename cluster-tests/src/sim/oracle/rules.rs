//! A conflict rule keeps the row that the manual says it keeps.
//!
//! The oracle reads only what applications wrote and what the tables contain, and never the conflict log. It looks at the table
//! without a unique key, in which nothing can prevent the rule's choice from being written.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use weft_core::common::instance::InstanceId;
use weft_core::transport::filter::resolver::{PureRule, Rule};

use super::{Failure, Violation};
use crate::sim::coverage::{Situation, saw_if};
use crate::sim::database::Database;
use crate::sim::row::{Row, TableId};

/// The table that is checked.
pub const CONTESTED_TABLE: TableId = 0;

/// The last write of a row by each site's applications. None is a delete.
type LastWrites = BTreeMap<InstanceId, Option<Row>>;

/// Call it once everything is at rest. Each row must be the last one that some site has written. A row with an id from
/// `first_contested` on was written by several sites at the same moment, and must be the one that the rule prefers.
///
/// # Errors
/// A site has another row.
pub fn right_rows_won(
    rule: &Rule,
    first_contested: u16,
    databases: &[(InstanceId, &Database)],
) -> Result<(), Failure> {
    for (id, writes) in last_writes(databases) {
        let is_contested = id >= first_contested;
        saw_if(is_contested && writes.len() > 1, Situation::ContestChecked);
        let allowed: Vec<Option<Row>> =
            if is_contested { vec![preferred(rule, &writes)] } else { writes.values().copied().collect() };
        for (instance, database) in databases {
            let held = database.tables[usize::from(CONTESTED_TABLE)].get(&id).copied();
            if !allowed.contains(&held) {
                let what =
                    format!("{instance:?} has {held:?} for id {id}, and the last writes are {writes:?}");
                return Err(Failure::new(Violation::WrongWinner, what));
            }
        }
    }
    Ok(())
}

fn last_writes(databases: &[(InstanceId, &Database)]) -> BTreeMap<u16, LastWrites> {
    let mut by_id: BTreeMap<u16, LastWrites> = BTreeMap::new();
    for (instance, database) in databases {
        let of_applications =
            database.binlog.iter().filter(|logged| !logged.foreign && !logged.closes_conflicts());
        for ((table, id), row) in of_applications.flat_map(|logged| logged.changes()) {
            if table == CONTESTED_TABLE {
                by_id.entry(id).or_default().insert(*instance, row);
            }
        }
    }
    by_id
}

fn preferred(rule: &Rule, writes: &LastWrites) -> Option<Row> {
    let best = match rule {
        Rule::Pure(PureRule::SitePriority(ranks)) => {
            writes.iter().max_by_key(|(instance, _)| Reverse(ranks[*instance]))
        }
        // The column rule and the webhook both prefer the greater value.
        _ => writes.iter().max_by_key(|(_, row)| row.map(|row| row.value)),
    };
    best.and_then(|(_, row)| *row)
}
