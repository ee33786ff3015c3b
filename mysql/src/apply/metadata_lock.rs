//! Statements that keep a table's definition from changing during a transaction, and ask for it.

use weft_core::tables::TableName;

use super::StatementResult;
use crate::definition::create_table::{DefinitionDigest, show};

/// Takes the table's metadata lock, for as long as the transaction goes on.
pub(super) fn lock(table: &TableName) -> String {
    format!("SELECT 1 FROM {} LIMIT 0 FOR UPDATE", table.quoted())
}

/// Statements of a [`question`].
pub(super) const QUESTION_STATEMENTS: usize = 2;

/// Locks the table's definition and asks for it.
pub(super) fn question(table: &TableName) -> String {
    format!("{}; {}", lock(table), show(table))
}

/// The definition in what the server answered to a table's [`question`]; None: it is no base table.
pub(super) fn definition(answers: &[StatementResult]) -> Option<DefinitionDigest> {
    let (_, rows) = answers.get(1)?;
    let text: String = rows.first()?.get_opt(1)?.ok()?;
    DefinitionDigest::of(&text)
}
