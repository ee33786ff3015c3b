//! Statements that keep a table's definition from changing during a transaction, and ask for it.

use std::fmt::Write as _;

use weft_core::tables::TableName;

use super::StatementResult;
use super::sql::text_literal;
use crate::altering::copy_of;
use crate::definition::create_table::{DefinitionDigest, show};

/// Takes the table's metadata lock, for as long as the transaction goes on.
pub(super) fn lock(table: &TableName) -> String {
    format!("SELECT 1 FROM {} LIMIT 0 FOR UPDATE", table.quoted())
}

/// How a table is locked and asked for its definition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct DefinitionQuestion {
    /// Also whether pt-online-schema-change has its [copy](crate::altering) of the table. It makes that before its triggers,
    /// and those wait for the lock: so while there is none, no trigger misses a row.
    pub asks_for_copy: bool,
}

impl DefinitionQuestion {
    /// How many statements it has.
    pub(super) fn statements(self) -> usize {
        2 + usize::from(self.asks_for_copy)
    }

    pub(super) fn about(self, table: &TableName) -> String {
        let mut text = format!("{}; {}", lock(table), show(table));
        if self.asks_for_copy {
            let [schema, copy] = [table.schema.as_str(), &copy_of(&table.table)].map(text_literal);
            let _ = write!(
                text,
                "; SELECT 1 FROM information_schema.tables WHERE table_schema = {schema} AND table_name = {copy}"
            );
        }
        text
    }

    /// The definitions in what the server answered about some tables; None: that one is no base table.
    pub(super) fn definitions(
        self,
        answers: &[StatementResult],
    ) -> impl Iterator<Item = Option<DefinitionDigest>> {
        answers.chunks(self.statements()).map(|answers| {
            let (_, rows) = answers.get(1)?;
            let text: String = rows.first()?.get_opt(1)?.ok()?;
            let is_copied = answers.get(2).is_some_and(|(_, rows)| !rows.is_empty());
            DefinitionDigest::of(&text).map(|definition| DefinitionDigest { is_copied, ..definition })
        })
    }
}
