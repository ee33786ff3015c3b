//! What the target has run itself on a table, beside what its source knew of.
//!
//! The source's stream brings each statement of the target back, signed, once the source has run it. A statement of the
//! target's history is *accounted for* when it has come by so, or was paired with one that did, be that a third site's.
//! Whatever stands behind the last of those was run without the source's knowledge: the same statement, where a script was
//! run at both sites, or another one.

use std::borrow::Borrow;
use std::collections::BTreeSet;

use super::origin::StatementId;
use super::statement::{SchemaChange, Verb};
use crate::binlog::classify::{Statement, classify};
use crate::catalog::{CatalogEntry, CatalogItem};
use crate::instance::InstanceId;
use crate::scn::Scn;
use crate::tables::{NameCase, TableName, WEFT_SCHEMA};

/// For so long a statement of the target waits for its like: a day, in microseconds.
pub const PAIRED_WITHIN_US: u64 = 86_400 * 1_000_000;

/// The target's statements on some tables, the oldest first.
#[derive(Debug, Default)]
pub struct TableHistory {
    statements: Vec<(StatementId, SchemaChange)>,
}

/// What a history says of a statement.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Precedent {
    #[default]
    None,
    /// That very one was run here.
    Itself,
    /// One that says the same was.
    Twin(StatementId),
    /// The table was altered in another way by this, which the source had not run: it came later, or was left out there.
    Rival(StatementId, String),
}

impl TableHistory {
    /// Behind `since`, and since statements are replicated into the instance: what was done by hand before has no
    /// word from the source.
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
                // What a tool's last step stands for follows it.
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

    /// Whether the last thing that was done to the table here was to drop it.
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
        // Each TRUNCATE takes other rows.
        let says_the_same = |other: &SchemaChange| {
            other.wording == change.wording && names(other) == names(change) && other.verb != Verb::Truncate
        };
        if let Some((twin, _)) = unknown.iter().find(|(_, other)| says_the_same(other)) {
            return Precedent::Twin(*twin);
        }
        let rival = unknown.iter().find(|(_, other)| other.alters_or_renames() && change.alters_or_renames());
        rival.map_or(Precedent::None, |(id, rival)| Precedent::Rival(*id, rival.ddl.statement.clone()))
    }
}
