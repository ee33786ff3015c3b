//! Finds the columns that a row change wrote, by comparing its before and after images. The merge rule needs
//! a version for each of them.

use std::sync::Arc;

use crate::capture::binlog::image::ValueRanges;
use crate::capture::ledger::columns;
use crate::common::catalog::TableVersion;
use crate::common::key_hash::KeyHash;
use crate::common::transaction::{RowKind, RowStamp};

/// The tables of a transaction for which this instance uses the merge rule, each with its index.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct MergedTables(pub(super) Vec<(u16, Arc<TableVersion>)>);

impl MergedTables {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Calls `tell` with each [column key](columns) that gets the row's version. The row's images are in
    /// `raw`.
    pub(super) fn written(&self, row: &RowStamp, raw: &[u8], mut tell: impl FnMut(KeyHash)) {
        let Some((_, table)) = self.0.iter().find(|(index, _)| *index == row.table) else { return };
        let (before, after) = (&raw[row.before.range()], &raw[row.after.range()]);
        match (row.kind, row.old_key()) {
            (RowKind::Insert, _) => written(table, row.key, None, Some(after), tell),
            (RowKind::Update, None) => written(table, row.key, Some(before), Some(after), tell),
            (RowKind::Update, Some(old_key)) => {
                tell(columns::deleted(old_key));
                tell(columns::inserted(row.key));
            }
            (RowKind::Delete | RowKind::Evict, _) => written(table, row.key, Some(before), None, tell),
        }
    }
}

/// Calls `tell` with each [column key](columns) that gets the version of this change. An image is `None` if
/// the row does not exist.
pub fn written(
    table: &TableVersion,
    row: KeyHash,
    before: Option<&[u8]>,
    after: Option<&[u8]>,
    mut tell: impl FnMut(KeyHash),
) {
    let (before, after) = match (before, after) {
        (_, None) => return tell(columns::deleted(row)),
        (None, _) => return tell(columns::inserted(row)),
        (Some(before), Some(after)) => (before, after),
    };
    // The scan has already validated the images.
    let values = |image| ValueRanges::new(&table.columns, image).map_while(Result::ok);
    for (column, (old, new)) in table.columns.iter().zip(values(before).zip(values(after))) {
        if !column.generated && old.map(|at| &before[at]) != new.map(|at| &after[at]) {
            tell(columns::written(row, &column.name));
        }
    }
}
