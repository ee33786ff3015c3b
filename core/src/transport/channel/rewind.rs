//! After a rewind, a direction receives changes that it may have applied before. A row with a key is simply written again. One
//! without a key would be there twice, so such changes are left out, and their tables are compared instead.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::common::scn::Scn;
use crate::common::tables::TableName;
use crate::transport::delivery::Delivery;
use crate::transport::filter::transform::Transforms;

/// Removes the repeated changes of keyless tables from one queue, until its next recovery.
#[derive(Debug)]
pub struct RewindFilter {
    /// How far the direction had come (inclusive), or `None` if it was not rewound.
    reached: Option<Scn>,
    transforms: Transforms,
    /// The tables that `filter` has returned, by their names at the target.
    reported: BTreeSet<TableName>,
}

impl RewindFilter {
    pub fn new(reached: Option<Scn>, transforms: Transforms) -> RewindFilter {
        RewindFilter { reached, transforms, reported: BTreeSet::new() }
    }

    /// Removes those changes from the delivery. Returns the tables that are affected for the first time, by
    /// their names at the target.
    pub fn filter(&mut self, delivery: &mut Arc<Delivery>) -> Vec<TableName> {
        let is_old = Some(delivery.transaction.header.scn.transaction()) <= self.reached;
        if !is_old || !delivery.tables.iter().any(|table| table.is_keyless()) {
            return Vec::new();
        }
        let at_target = |name: &TableName| self.transforms.of(name).map_or(name, |own| own.target()).clone();
        let keyless = delivery.tables.iter().filter(|table| table.is_keyless());
        let mut tables: Vec<TableName> = keyless.map(|table| at_target(&table.name)).collect();
        tables.retain(|table| self.reported.insert(table.clone()));
        *delivery = Arc::new(delivery.keeping(|row| !delivery.tables[usize::from(row.table)].is_keyless()));
        tables
    }
}
