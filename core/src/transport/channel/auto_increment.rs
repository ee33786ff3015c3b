//! Finds inserts that use AUTO_INCREMENT values which belong to another site.
//!
//! `SET GLOBAL auto_increment_increment` does not reach connections that are already open. They keep generating every
//! number, and their rows collide with the rows of other sites.

use std::collections::HashMap;
use std::sync::Arc;

use crate::capture::binlog::image::Values;
use crate::capture::binlog::value::Value;
use crate::common::catalog::{CatalogEntry, CatalogItem};
use crate::common::instance::InstanceId;
use crate::common::tables::TableName;
use crate::common::transaction::{RowKind, RowStamp, Rows, TableUse, Transaction};

/// A server's global `auto_increment_increment` and `auto_increment_offset`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AutoIncrementSeries {
    pub step: u64,
    pub offset: u64,
}

impl AutoIncrementSeries {
    /// Servers ignore an offset that is greater than the step, so nothing is known of such a series.
    pub fn excludes(self, value: u64) -> bool {
        self.step > 1 && self.offset <= self.step && value % self.step != self.offset % self.step
    }
}

/// A value that an instance inserted outside its own series.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForeignValue {
    pub table: TableName,
    pub value: u64,
}

/// Follows the inserts into one instance's tables.
#[derive(Debug, Default)]
pub struct AutoIncrementWatch {
    /// The AUTO_INCREMENT column of each table that was looked up, if it has one.
    pub columns: HashMap<TableName, Option<String>>,
    /// The greatest value seen in each table. A server generates only greater ones. Smaller ones come from
    /// applications, for example when a deleted row is restored.
    highest: HashMap<TableName, u64>,
}

impl AutoIncrementWatch {
    /// The tables that this transaction inserts into, except those known to have no AUTO_INCREMENT column.
    pub fn tables_to_check<'a>(&self, transaction: &'a Transaction) -> Vec<&'a TableName> {
        let Some(rows) = transaction.rows() else { return Vec::new() };
        let mut tables = Vec::from_iter(inserts(rows).map(|(table, _)| &table.name));
        tables.dedup();
        tables.retain(|table| self.columns.get(*table) != Some(&None));
        tables
    }

    /// Returns the last value outside `series` that applications inserted at `instance` in this transaction.
    pub fn look(
        &mut self,
        transaction: &Transaction,
        catalog: &[Arc<CatalogEntry>],
        instance: InstanceId,
        series: AutoIncrementSeries,
    ) -> Option<ForeignValue> {
        let mut found = None;
        for (table, row) in inserts(transaction.rows()?) {
            let Some(Some(column)) = self.columns.get(&table.name) else { continue };
            let Some(CatalogItem::Table(version)) =
                catalog.get(table.version.0 as usize).map(|entry| &entry.what)
            else {
                continue;
            };
            let image = transaction.raw.get(row.after.range()).unwrap_or_default();
            let value =
                match version.column(column).and_then(|at| Values::new(&version.columns, image).nth(at)) {
                    Some(Ok(Value::UInt(value))) => value,
                    Some(Ok(Value::Int(value))) => u64::try_from(value).unwrap_or(0),
                    _ => continue,
                };
            let highest = self.highest.entry(table.name.clone()).or_default();
            // A key with an earlier version was not generated now. Repairs log such rows as inserts.
            let is_new = value > *highest && row.base.is_none();
            if is_new && row.version.origin == instance && series.excludes(value) {
                found = Some(ForeignValue { table: table.name.clone(), value });
            }
            *highest = value.max(*highest);
        }
        found
    }
}

fn inserts(rows: &Rows) -> impl Iterator<Item = (&TableUse, &RowStamp)> {
    let inserted = rows.rows.iter().filter(|row| row.kind == RowKind::Insert);
    inserted.filter_map(|row| Some((rows.tables.get(usize::from(row.table))?, row)))
}
