//! Checks that conflicts can be decided by version for the changes of a batch.
//!
//! That requires each row to have the same key hash at all sites, and Weft must be able to find the rows that
//! clash with it in a unique key.

use super::cannot_plan::CannotPlan;
use super::change::{Change, Changes};
use crate::capture::key::exact::{inexact_key, unseen_key};
use crate::capture::key::{TableKeys, collation};

/// # Errors
/// The first change that cannot be decided.
pub(super) fn require_comparable(changes: &Changes) -> Result<(), CannotPlan> {
    let mut suspects = changes.all.iter().filter(|change| changes.inexact_key[change.table_number as usize]);
    suspects.find_map(obstacle).map_or(Ok(()), Err)
}

fn obstacle(change: &Change) -> Option<CannotPlan> {
    let (scn, table) = (change.scn(), change.table());
    if let Some(key) = unseen_key(table) {
        return Some(CannotPlan::Unseen {
            scn,
            table: table.name.clone(),
            key: key.server_name().to_owned(),
        });
    }
    if change.is_of_earlier_release() || has_earlier_hash(change) {
        return Some(CannotPlan::OfEarlier { scn, table: table.name.clone() });
    }
    let ambiguous = |image| change.ambiguous_column(image, table.primary_key.iter().copied());
    let column = ambiguous(change.image).or_else(|| ambiguous(change.find_by()))?;
    Some(CannotPlan::TrailingSpace { scn, table: table.name.clone(), column: column.name.clone() })
}

/// Whether an earlier release hashed the raw bytes of a key for which Weft now computes a collation key. If
/// the table has another key that is still unsupported, only the hash itself shows that.
fn has_earlier_hash(change: &Change) -> bool {
    let table = change.table();
    let mut columns = table.primary_key.iter().filter_map(|at| table.columns.get(usize::from(*at)));
    columns.any(|column| collation::is_newly_supported(column.collation))
        && inexact_key(table).is_some()
        && change
            .values(change.image)
            .is_some_and(|row| TableKeys::new(table).primary(&table.columns, &row) != change.key)
}
