//! Detects that the target has changed a stored object itself without the source's knowledge.
//! [`crate::capture::ddl::history`] explains what it means that a statement is accounted for.

use std::borrow::Borrow;
use std::collections::BTreeSet;

use super::StoredObject;
use super::signature::shortened;
use super::statement::{ObjectStatement, ObjectVerb};
use crate::capture::ddl::origin::{OF_A_COPY, StatementId};
use crate::capture::ddl::settlement::Settlement;
use crate::common::catalog::{CatalogEntry, CatalogItem};
use crate::common::instance::InstanceId;
use crate::common::scn::Scn;
use crate::common::tables::TableFilter;

/// The target's statements on a channel's objects, the oldest first.
#[derive(Debug, Default)]
pub struct ObjectHistory {
    statements: Vec<(StatementId, ObjectStatement)>,
}

/// The target has changed an object without the knowledge of the source, which has changed it too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConcurrentChange {
    /// The outcome of the source's statement, which is not run.
    pub settlement: Settlement,
    /// Whether that outcome applies only once both sites have the same definition. Until then the statement
    /// waits.
    pub needs_equal_objects: bool,
}

impl ObjectHistory {
    /// Collects the statements after `since` (exclusive).
    pub fn of<E: Borrow<CatalogEntry>>(
        catalog: &[E],
        (target, since): (InstanceId, Scn),
        tables: &TableFilter,
    ) -> ObjectHistory {
        let read = |entry: &CatalogEntry| {
            let CatalogItem::Ddl { schema, statement } = &entry.what else { return None };
            if entry.began <= since || statement.starts_with(OF_A_COPY) {
                return None;
            }
            let id = StatementId::in_comment(statement)
                .unwrap_or(StatementId { origin: target, scn: entry.began });
            Some((shortened(id), ObjectStatement::read(schema, statement, None)?.within(tables)?))
        };
        ObjectHistory { statements: catalog.iter().map(Borrow::borrow).filter_map(read).collect() }
    }

    fn on(&self, objects: &[StoredObject]) -> Vec<&(StatementId, ObjectStatement)> {
        let wanted: Vec<StoredObject> = objects.iter().map(StoredObject::in_lower_case).collect();
        let is_wanted = |object: &StoredObject| wanted.contains(&object.in_lower_case());
        self.statements.iter().filter(|(_, statement)| statement.objects.iter().any(is_wanted)).collect()
    }

    /// The ids of the statements on any of these objects.
    pub fn ids(&self, objects: &[StoredObject]) -> Vec<StatementId> {
        self.on(objects).into_iter().map(|(id, _)| *id).collect()
    }

    /// Whether the last statement on the object dropped it.
    pub fn ends_with_drop(&self, object: &StoredObject) -> bool {
        self.on(std::slice::from_ref(object)).last().is_some_and(|(_, last)| last.verb == ObjectVerb::Drop)
    }

    /// Returns `None` if the source knew of everything that the target has done to the statement's objects.
    pub fn concurrent(
        &self,
        (id, statement): (StatementId, &ObjectStatement),
        accounted: &BTreeSet<StatementId>,
    ) -> Option<ConcurrentChange> {
        let mut all = self.on(&statement.objects);
        all.retain(|(other, _)| *other != id);
        let unknown = all.rsplit(|(other, _)| accounted.contains(other)).next()?;
        let ((first, its_statement), (last, _)) = (*unknown.first()?, *unknown.last()?);
        // Only in the same order do the same statements have the same result.
        let is_twin =
            its_statement.wording == statement.wording && its_statement.objects == statement.objects;
        Some(ConcurrentChange {
            settlement: if is_twin { Settlement::Twin(*first) } else { Settlement::DoneBy(*last) },
            needs_equal_objects: !is_twin || unknown.len() > 1,
        })
    }
}
