//! Detects changes that must not overtake the changes of held tables: removals of their parent rows, and
//! writes to migration tables.
//!
//! The main queue never waits for such a change. It gives the change's tables to a new held-table queue. A
//! held-table queue waits until its [limit](crate::apply::hold::limit) allows the change.

use super::{Arrival, Gate, Intake, IntakeRules};
use crate::capture::ddl::DdlPolicy;
use crate::capture::ddl::statement::SchemaChange;
use crate::common::scn::Scn;
use crate::common::tables::TableName;
use crate::transport::delivery::Delivery;

/// A change in the main queue that has to wait for tables that are already held.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DependentChange {
    pub scn: Scn,
    pub tables: Vec<TableName>,
    pub cause: Dependence,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dependence {
    /// It may remove rows or columns that a held table refers to.
    Removal,
    /// It writes to a migration table.
    Bookkeeping,
}

/// The gate for a delivery of the main queue that has only the rows of that queue.
pub(super) fn of_rows(rules: &IntakeRules, delivery: &Delivery) -> Option<Gate> {
    if rules.own.is_some() || rules.lines.0.is_empty() {
        return None;
    }
    let scn = delivery.transaction.header.scn.transaction();
    let gate = |tables: Vec<TableName>, cause| {
        (!tables.is_empty()).then_some(Gate::Depends(DependentChange { scn, tables, cause }))
    };
    gate(rules.parents.with_removals(delivery), Dependence::Removal)
        .or_else(|| gate(migration_tables(rules, delivery).cloned().collect(), Dependence::Bookkeeping))
}

/// The gate for a statement on these tables, which are all in the main queue.
pub(super) fn of_statement(
    rules: &IntakeRules,
    (scn, change): (Scn, &SchemaChange),
    tables: &[TableName],
) -> Option<Gate> {
    let waits = rules.own.is_none()
        && rules.policy == DdlPolicy::Replicate
        && tables.iter().any(|table| rules.parents.contains(table))
        && !change.keeps_rows_and_keys();
    waits.then(|| Gate::Depends(DependentChange { scn, tables: tables.to_vec(), cause: Dependence::Removal }))
}

/// The queue's own migration tables that the delivery writes to.
fn migration_tables<'a>(
    rules: &'a IntakeRules,
    delivery: &'a Delivery,
) -> impl Iterator<Item = &'a TableName> {
    let names =
        delivery.transaction.rows().into_iter().flat_map(|rows| &rows.tables).map(|table| &table.name);
    names.filter(|name| rules.lines.owner(name) == rules.own && rules.migration_tables.contains(name))
}

impl Intake {
    /// Whether the next change writes to a migration table, and something before it has yet to be applied.
    pub fn waits_at_migration_table(&self) -> bool {
        let (Some(rules), Some((Arrival::Delivery(delivery, _), _))) = (&self.rules, self.queue.front())
        else {
            return false;
        };
        let scn = delivery.transaction.header.scn.transaction();
        // Other rows may overtake a statement of this queue that will be retried.
        let is_in_order = !self.defers && self.migration_tables_until.is_none_or(|until| scn <= until);
        if is_in_order || scn <= self.admitted {
            return false;
        }
        // A large transaction holds locks once it has started, so it waits before its first part if any part may have to.
        let is_large = delivery.transaction.rows().is_some_and(|rows| rows.part.is_some());
        let mut held =
            rules.own.and_then(|own| rules.lines.get(own)).into_iter().flat_map(|line| &line.tables);
        migration_tables(rules, delivery).next().is_some()
            || is_large && held.any(|table| table.is_schema() || rules.migration_tables.contains(table))
    }

    /// The SCN before which (exclusive) the queue has applied everything, given its watermark.
    pub fn applied_before(&self, watermark: Scn) -> Scn {
        let next = self.queue.iter().find(|(arrival, _)| !matches!(arrival, Arrival::Progress(..)));
        let next =
            next.filter(|_| self.admitted <= watermark).map(|(arrival, _)| arrival.scn().transaction());
        next.unwrap_or_default().max(watermark.with_row(1))
    }
}
