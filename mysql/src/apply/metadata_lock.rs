//! Builds the statements that lock a table's definition for a transaction, and read it.
//!
//! They can also detect
//! [pt-online-schema-change](https://docs.percona.com/percona-toolkit/pt-online-schema-change.html), which
//! uses triggers to keep its copy of a table current. Row events fire no triggers, so rows are written as SQL
//! while it runs.

use std::fmt::Write as _;

use weft_core::common::flavour::Flavour;
use weft_core::common::tables::TableName;

use super::StatementResult;
use super::sql::text_literal;
use crate::definition::create_table::{DefinitionDigest, show, text_in};

const NAME_CHARACTERS_MAX: usize = 64;

/// Takes the table's metadata lock, for as long as the transaction continues.
pub(super) fn lock(table: &TableName) -> String {
    format!("SELECT 1 FROM {} LIMIT 0 FOR UPDATE", table.quoted())
}

/// The statements that lock a table and read its definition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct DefinitionCheck {
    /// If set to the server's flavour, they also check whether pt-online-schema-change is copying the table.
    /// Creating its triggers waits for the lock, so a trigger that is not seen cannot miss a row.
    pub asks_for_copy: Option<Flavour>,
}

impl DefinitionCheck {
    /// The number of statements for each table.
    pub(super) fn statements(self) -> usize {
        2 + usize::from(self.asks_for_copy.is_some())
    }

    pub(super) fn about(self, table: &TableName) -> String {
        let mut text = format!("{}; {}", lock(table), show(table));
        let Some(flavour) = self.asks_for_copy else { return text };
        let [schema, name, prefix] = [table.schema.as_str(), &table.table, "pt_osc_"].map(text_literal);
        let _ = write!(
            text,
            "; SELECT 1 FROM information_schema.triggers WHERE event_object_schema = {schema} \
             AND event_object_table = {name} AND LEFT(trigger_name, 7) = {prefix}"
        );
        // MySQL shows triggers only to accounts that may create them. The tool creates its copy first,
        // usually under the default name.
        if flavour == Flavour::MySql {
            let copy: String = format!("_{}_new", table.table).chars().take(NAME_CHARACTERS_MAX).collect();
            let _ = write!(
                text,
                " UNION ALL SELECT 1 FROM information_schema.tables WHERE table_schema = {schema} AND table_name = {}",
                text_literal(&copy)
            );
        }
        text
    }

    /// Extracts each table's digest from the results. `None` means that it is not a base table.
    pub(super) fn definitions(
        self,
        results: &[StatementResult],
    ) -> impl Iterator<Item = Option<DefinitionDigest>> {
        results.chunks(self.statements()).map(|results| {
            let (_, rows) = results.get(1)?;
            let text = text_in(rows.first()?)?;
            let is_copied = results.get(2).is_some_and(|(_, rows)| !rows.is_empty());
            DefinitionDigest::of(&text).map(|definition| DefinitionDigest { is_copied, ..definition })
        })
    }
}
