//! The statements that an instance has logged for a channel, read from its schema history.

use std::borrow::Borrow;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::capture::binlog::classify::{Statement, classify};
use crate::capture::buffer::row_filter::RowFilter;
use crate::capture::ddl::objects::scope::has_objects;
use crate::capture::ddl::objects::statement as objects;
use crate::capture::ddl::online_tools::{HelperTables, ToolStep};
use crate::capture::ddl::statement::SchemaChange;
use crate::common::catalog::{CatalogEntry, CatalogItem};
use crate::common::instance::InstanceId;
use crate::common::scn::Scn;
use crate::common::tables::{NameCase, TableFilter, TableName, may_be_chosen};

/// The most characters of a statement that are shown.
const SHOWN_CHARS_MAX: usize = 2_000;
/// The most statements in one list.
const LISTED_MAX: usize = 500;

/// A statement as it is shown to an operator. The end of a long one is cut off.
pub fn shortened(statement: &str) -> String {
    match statement.char_indices().nth(SHOWN_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &statement[..end]),
        None => statement.to_owned(),
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuedStatement {
    pub scn: Scn,
    /// It is [`shortened`].
    pub text: String,
    /// It deletes rows or drops tables.
    pub destroys: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuedStatements {
    /// The first ones, oldest first.
    pub listed: Vec<IssuedStatement>,
    /// How many more there are.
    pub unlisted: u64,
    /// The channel's tables that any of them changes.
    pub tables: BTreeSet<TableName>,
    /// The SCNs of all that change stored objects, listed or not.
    pub of_objects: Vec<Scn>,
}

impl IssuedStatements {
    /// Those after the first SCN (exclusive) and up to the second (inclusive) that change tables of `filter`,
    /// or its stored objects if it asks for those.
    ///
    /// `wanted` is given each statement's tables, and its origin if Weft ran it for another instance.
    pub fn between<E: Borrow<CatalogEntry>>(
        catalog: &[E],
        (after, through): (Scn, Scn),
        filter: &TableFilter,
        wanted: impl Fn(Option<InstanceId>, &[TableName]) -> bool,
    ) -> IssuedStatements {
        let mut helpers = HelperTables::before(catalog, after.with_row(1), NameCase::Matters);
        let mut found = IssuedStatements::default();
        for entry in
            catalog.iter().map(Borrow::borrow).filter(|entry| entry.began > after && entry.began <= through)
        {
            let CatalogItem::Ddl { schema, statement } = &entry.what else { continue };
            let Statement::Ddl(ddl) = classify(schema, statement) else { continue };
            // The statement that stands for the whole run of an online schema change has an entry of its own.
            if helpers.take(&ddl) != ToolStep::None {
                continue;
            }
            let change = SchemaChange::read(ddl);
            let object = objects::of(&change.ddl, None).filter(|_| has_objects(filter));
            let tables: Vec<TableName> = match object.and_then(|object| object.within(filter)) {
                Some(object) => object.queues(),
                None => change.tables_in(filter).cloned().collect(),
            };
            if tables.is_empty()
                || change.is_of_a_copy()
                || !wanted(change.signature().map(|id| id.origin), &tables)
            {
                continue;
            }
            if tables.iter().any(TableName::is_stored_objects) {
                found.of_objects.push(entry.began);
            }
            found.tables.extend(tables);
            if found.listed.len() < LISTED_MAX {
                let destroys = change.destroys(filter);
                found.listed.push(IssuedStatement { scn: entry.began, text: shortened(statement), destroys });
            } else {
                found.unlisted += 1;
            }
        }
        found
    }

    /// Whether a direction with this filter has a table or object that they change. They were issued at `origin`.
    pub fn concern(&self, filter: &RowFilter, origin: InstanceId) -> bool {
        // The schema history has names as they were typed.
        let in_lower_case = filter.tables.in_lower_case();
        self.tables.iter().any(|table| {
            (may_be_chosen(&filter.tables, table)
                || may_be_chosen(&in_lower_case, &NameCase::Ignored.name(table.clone())))
                && (has_objects(&filter.tables) || !table.is_stored_objects())
                && !filter.has_other_route(origin, std::slice::from_ref(table))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::ddl::objects::scope::with_objects;
    use crate::capture::ddl::origin::StatementId;
    use crate::common::catalog::CatalogId;

    #[test]
    fn the_statements_of_a_range_are_listed_without_those_of_other_tables_and_other_sites() {
        let scn = |at: u32| Scn::of_transaction(1, 1, at.into());
        let relayed = StatementId { origin: InstanceId(2), scn: scn(9) }.sign("ALTER TABLE r ADD w INT");
        let texts = [
            "TRUNCATE earlier",
            "ALTER TABLE t ADD w INT",
            "DROP TABLE crm.other",
            relayed.as_str(),
            "DROP TABLE u",
            "TRUNCATE later",
        ];
        let entry = |(at, text): (u32, &str)| CatalogEntry {
            id: CatalogId(at),
            began: scn(at),
            what: CatalogItem::Ddl { schema: "shop".to_owned(), statement: text.to_owned() },
        };
        let catalog: Vec<CatalogEntry> = (1..).zip(texts).map(entry).collect();
        let filter = TableFilter::new(["shop.*"]);
        let found =
            IssuedStatements::between(&catalog, (scn(1), scn(5)), &filter, |origin, _| origin.is_none());
        let listed: Vec<_> =
            found.listed.iter().map(|one| (one.scn, one.text.as_str(), one.destroys)).collect();
        assert_eq!(listed, [(scn(2), texts[1], false), (scn(5), texts[4], true)]);
        assert_eq!(found.tables, BTreeSet::from(["t", "u"].map(|name| TableName::new("shop", name))));
    }

    #[test]
    fn a_statement_on_a_stored_object_is_listed_only_if_the_channel_has_those() {
        let (began, tables) = (Scn::of_transaction(1, 1, 1), TableFilter::new(["shop.*"]));
        let what = CatalogItem::Ddl { schema: "shop".to_owned(), statement: "DROP VIEW v".to_owned() };
        let catalog = [CatalogEntry { id: CatalogId(0), began, what }];
        let changed = |filter: &TableFilter| {
            IssuedStatements::between(&catalog, (Scn::ZERO, began), filter, |_, _| true).tables
        };
        assert_eq!(changed(&tables), BTreeSet::new());
        assert_eq!(changed(&with_objects(tables)), BTreeSet::from([TableName::stored_objects_of("shop")]));
    }

    #[test]
    fn statements_concern_only_the_directions_that_bring_their_tables() {
        let tables = BTreeSet::from([TableName::new("shop", "Orders"), TableName::stored_objects_of("crm")]);
        let (issued, origin) = (IssuedStatements { tables, ..IssuedStatements::default() }, InstanceId(1));
        let concern = |tables: TableFilter, direct: &str| {
            let direct = vec![(origin, TableFilter::new([direct]))];
            issued.concern(&RowFilter { tables, target: InstanceId(3), direct }, origin)
        };
        assert!(concern(TableFilter::new(["shop.orders"]), "other.*"));
        assert!(!concern(TableFilter::new(["shop.*"]), "shop.*"));
        assert!(!concern(TableFilter::new(["shop.items", "crm.*"]), "other.*"));
        assert!(concern(with_objects(TableFilter::new(["crm.*"])), "other.*"));
    }
}
