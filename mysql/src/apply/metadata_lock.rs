//! Statements that keep a table's definition from changing during a transaction, and ask for it.
//!
//! pt-online-schema-change has triggers bring the changes of a table into its copy. Replayed rows fire none, as a native
//! replica's do not: so rows go by SQL meanwhile. (<https://docs.percona.com/percona-toolkit/pt-online-schema-change.html>)

use std::fmt::Write as _;

use weft_core::flavour::Flavour;
use weft_core::tables::TableName;

use super::StatementResult;
use super::sql::text_literal;
use crate::definition::create_table::{DefinitionDigest, show, text_in};

const NAME_CHARACTERS_MAX: usize = 64;

/// Takes the table's metadata lock, for as long as the transaction goes on.
pub(super) fn lock(table: &TableName) -> String {
    format!("SELECT 1 FROM {} LIMIT 0 FOR UPDATE", table.quoted())
}

/// How a table is locked and asked for its definition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct DefinitionQuestion {
    /// Also, of a server of this flavour, whether pt-online-schema-change copies the table. Its triggers wait for the lock: so
    /// none that is not seen misses a row.
    pub asks_for_copy: Option<Flavour>,
}

impl DefinitionQuestion {
    /// How many statements it has.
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
        // It shows triggers only to who may make some. The copy is made before them, and mostly has its usual name.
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

    /// The definitions in what the server answered about some tables; None: that one is no base table.
    pub(super) fn definitions(
        self,
        answers: &[StatementResult],
    ) -> impl Iterator<Item = Option<DefinitionDigest>> {
        answers.chunks(self.statements()).map(|answers| {
            let (_, rows) = answers.get(1)?;
            let text = text_in(rows.first()?)?;
            let is_copied = answers.get(2).is_some_and(|(_, rows)| !rows.is_empty());
            DefinitionDigest::of(&text).map(|definition| DefinitionDigest { is_copied, ..definition })
        })
    }
}
