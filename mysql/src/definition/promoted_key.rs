//! The unique key that serves as the primary key of a table that declares none.
//!
//! Both servers take the first unique key whose columns are all `NOT NULL` and whole, and the binlog's table maps report it
//! as the primary key. `information_schema` keeps its own name, and shows its columns with `COLUMN_KEY = 'PRI'`. Here it is
//! renamed to [`PRIMARY`], so that nothing else has to tell the two kinds apart.

use std::collections::BTreeSet;

use weft_core::capture::key::PRIMARY;
use weft_core::common::tables::TableName;

use super::{Definitions, KeyDefinition, TableDefinition};
use crate::checked_query::TextRow;

/// Index of `Key_name` in the answer to `SHOW INDEX`.
const KEY_NAME_AT: usize = 2;

impl Definitions {
    /// The tables in which several unique keys have the columns of the promoted one, such as `(a, b)` and `(b, a)`. Each comes
    /// with the query that lists its keys in the server's order, which MySQL's `information_schema` does not have.
    pub fn key_order_queries(&self) -> Vec<(TableName, String)> {
        let ambiguous = self.0.iter().filter(|(_, table)| table.promotable().count() > 1);
        ambiguous.map(|(name, _)| (name.clone(), format!("SHOW INDEX FROM {}", name.quoted()))).collect()
    }

    /// Renames the promoted key of each table whose columns and unique keys were read. `results` are those to
    /// [`Definitions::key_order_queries`].
    pub fn promote_keys(&mut self, results: &[(TableName, Vec<TextRow>)]) {
        for (name, table) in &mut self.0 {
            let listed =
                results.iter().find(|(of, _)| of == name).map_or(&[][..], |(_, rows)| rows.as_slice());
            let place = |key: &&KeyDefinition| {
                listed
                    .iter()
                    .position(|cells| cells.get(KEY_NAME_AT).and_then(Option::as_ref) == Some(&key.name))
            };
            let Some(promoted) = table.promotable().min_by_key(place).map(|key| key.name.clone()) else {
                continue;
            };
            for key in table.unique_keys.iter_mut().filter(|key| key.name == promoted) {
                PRIMARY.clone_into(&mut key.name);
            }
            table.promoted_key = Some(promoted);
        }
    }
}

impl TableDefinition {
    /// The name that the server has for the primary key's index.
    pub fn key_index(&self) -> &str {
        self.promoted_key.as_deref().unwrap_or(PRIMARY)
    }

    /// The unique keys over exactly the columns that the server shows as its primary key, unless it has a declared one.
    fn promotable(&self) -> impl Iterator<Item = &KeyDefinition> {
        let is_declared = self.unique_keys.iter().any(|key| key.name == PRIMARY);
        let shown = self.data_columns().filter(|column| column.is_in_primary_key && !is_declared);
        let shown: BTreeSet<Option<&str>> = shown.map(|column| Some(column.name.as_str())).collect();
        self.unique_keys
            .iter()
            .filter(move |key| !shown.is_empty() && !key.is_hashed && self.data_parts(key) == shown)
    }

    /// The columns of the key without the end of a period; None: an expression.
    fn data_parts<'a>(&self, key: &'a KeyDefinition) -> BTreeSet<Option<&'a str>> {
        let names = key.parts.iter().map(|part| part.column.as_deref());
        names.filter(|name| name.is_none_or(|name| self.data_column(name).is_some())).collect()
    }
}
