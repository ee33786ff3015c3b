//! Compares a source's DDL statement with the statements that the target has run itself on the same table.
//!
//! Once the source has run a statement of the target, that statement comes back, signed, in the source's
//! binlog. A statement in the target's history is *accounted for* when it has come back, or was paired with
//! one that has, which may be a third site's. Any statement after the last of those was run without the
//! source's knowledge. It is either the same statement, if a script was run at both sites, or a conflicting
//! one.

use std::borrow::Borrow;
use std::collections::BTreeSet;

use super::origin::StatementId;
use super::statement::{SchemaChange, Verb};
use crate::capture::binlog::classify::{Statement, classify};
use crate::common::catalog::{CatalogEntry, CatalogItem};
use crate::common::instance::InstanceId;
use crate::common::scn::Scn;
use crate::common::tables::{NameCase, TableName, WEFT_SCHEMA};

/// How long a statement of the target can be paired with the same statement from the source: a day, in
/// microseconds.
pub const PAIRED_WITHIN_US: u64 = 86_400 * 1_000_000;

/// The target's statements on some tables, the oldest first.
#[derive(Debug, Default)]
pub struct TableHistory {
    statements: Vec<(StatementId, SchemaChange)>,
}

/// How a source's statement relates to the target's own history.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Precedent {
    #[default]
    None,
    /// This very statement has run at the target.
    Itself,
    /// An equivalent statement has run at the target.
    Twin(StatementId),
    /// The target altered the table differently with this statement, which the source had not run. It reached
    /// the source later, or was skipped there.
    Conflicting(StatementId, String),
}

impl TableHistory {
    /// Collects the statements after `since`, and after DDL replication into the instance began. The source
    /// never confirms statements that were run by hand before that.
    pub fn of<E: Borrow<CatalogEntry>>(
        catalog: &[E],
        (target, since): (InstanceId, Scn),
        tables: &[TableName],
    ) -> TableHistory {
        let fold = |name: &TableName| NameCase::Ignored.name(name.clone());
        let tables: BTreeSet<TableName> = tables.iter().map(fold).collect();
        let mut statements: Vec<(StatementId, SchemaChange)> = Vec::new();
        let mut newest = Scn::ZERO;
        for entry in catalog.iter().map(Borrow::borrow).filter(|entry| entry.began > since) {
            let CatalogItem::Ddl { schema, statement } = &entry.what else { continue };
            let Statement::Ddl(ddl) = classify(schema, statement) else { continue };
            if ddl.tables == [TableName::new(WEFT_SCHEMA, "ddl")] {
                statements.clear();
            } else if ddl.tables.iter().any(|name| tables.contains(&fold(name))) {
                // The statement that summarizes a tool's run replaces the tool's last step, which has the
                // same SCN.
                if std::mem::replace(&mut newest, entry.began) == entry.began {
                    statements.pop();
                }
                let change = SchemaChange::read(ddl);
                let id = change.signature().unwrap_or(StatementId { origin: target, scn: entry.began });
                statements.extend((!change.is_of_a_copy()).then_some((id, change)));
            }
        }
        TableHistory { statements }
    }

    pub fn ids(&self) -> impl Iterator<Item = StatementId> {
        self.statements.iter().map(|(id, _)| *id)
    }

    /// Whether the target's last statement on the table dropped it.
    pub fn ends_with_drop(&self) -> bool {
        self.statements.last().is_some_and(|(_, last)| last.verb == Verb::Drop)
    }

    pub fn has_rename(&self) -> bool {
        self.statements.iter().any(|(_, change)| change.is_rename())
    }

    pub fn has_create(&self) -> bool {
        self.statements.iter().any(|(_, change)| matches!(change.verb, Verb::Create { .. }))
    }

    pub fn precedent(
        &self,
        (id, change): (StatementId, &SchemaChange),
        accounted: &BTreeSet<StatementId>,
    ) -> Precedent {
        if self.ids().any(|known| known == id) {
            return Precedent::Itself;
        }
        let unknown = self.statements.rsplit(|(id, _)| accounted.contains(id)).next().unwrap_or_default();
        let names = |change: &SchemaChange| -> BTreeSet<TableName> {
            change.tables().map(|name| NameCase::Ignored.name(name.clone())).collect()
        };
        // Each TRUNCATE deletes different rows, so two are never equivalent.
        let says_the_same = |other: &SchemaChange| {
            other.wording == change.wording && names(other) == names(change) && other.verb != Verb::Truncate
        };
        if let Some((twin, _)) = unknown.iter().find(|(_, other)| says_the_same(other)) {
            return Precedent::Twin(*twin);
        }
        // The target ran the same statement before one of the source's. It is no twin, because that one may have
        // undone it. Running it again is not safe either: an index without a name would be added twice.
        let out_of_order =
            self.statements.iter().filter(|(id, other)| !accounted.contains(id) && says_the_same(other));
        let rival = out_of_order
            .chain(unknown)
            .find(|(_, other)| other.alters_or_renames() && change.alters_or_renames());
        rival.map_or(Precedent::None, |(id, rival)| Precedent::Conflicting(*id, rival.ddl.statement.clone()))
    }
}
