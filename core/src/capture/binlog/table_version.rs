//! Determines the definition that a table had when a table map event was written. It combines three sources:
//! the event itself, the server's current definition, and the catalog.

use super::table_map::{TableMap, TableMapError, TableShape};
use crate::common::catalog::TableVersion;

impl TableMap<'_> {
    /// The table version that the event describes. `now` is the server's current definition. `before` is the
    /// catalog's version from before the event, provided that no statement since may have altered the table.
    ///
    /// If the event has column names, it has priority, and the catalog fills in the columns that were altered
    /// on the server since. Without names, the catalog has priority over the server, where the table may have
    /// been altered while capture was stopped.
    ///
    /// # Errors
    /// As [`TableMap::to_table_version`], if neither the server nor the catalog matches the event.
    pub fn to_table_version_with_history(
        &self,
        now: Option<&TableShape>,
        before: Option<&TableVersion>,
    ) -> Result<TableVersion, TableMapError> {
        let of_history = before.map(TableShape::from);
        let then = of_history.as_ref().map(|shape| self.to_table_version(Some(shape)));
        let then = then.and_then(Result::ok);
        let is_whole = |table: &TableVersion| table.columns.iter().all(|column| column.column_type.is_some());
        match (now, then) {
            (None, Some(then)) => Ok(then),
            (_, Some(then)) if !then.exact && is_whole(&then) => Ok(with_keys_of(now, then)),
            (_, then) => {
                let mut version = self.to_table_version(now)?;
                let then = then.into_iter().flat_map(|then| then.columns);
                for (column, then) in version.columns.iter_mut().zip(then) {
                    if column.column_type.is_none() && then.column_type.is_some() {
                        *column = then;
                    }
                }
                Ok(version)
            }
        }
    }
}

/// Adds the server's current unique and foreign keys on columns of these names, because a key can be added
/// without a trace in the binlog.
fn with_keys_of(now: Option<&TableShape>, then: TableVersion) -> TableVersion {
    let names: Vec<String> = then.columns.iter().map(|column| column.name.clone()).collect();
    match now.and_then(|now| now.of_columns(&names, names.len())) {
        Some(now) => TableVersion { unique_keys: now.unique_keys, foreign_keys: now.foreign_keys, ..then },
        None => then,
    }
}
