//! How releases 43a3a41 and e7a59f37 store a row in the conflict log.
//!
//! It is one JSON object with the literals by column name. Release e7a59f37 adds the [`StoredColumns`] as a string of JSON
//! under the empty name, which no column can have.

use weft_core::transport::filter::resolver::{Literals, StoredColumns};

use crate::apply::sql::text_literal;

const COLUMNS: &str = "";

/// Both arguments are JSON objects.
pub(super) fn write(literals: &str, columns: String) -> String {
    let columns = serde_json::Value::String(columns);
    literals.replacen('{', &format!("{{\"{COLUMNS}\":{columns},"), 1)
}

pub(super) fn read(text: &str) -> serde_json::Result<(Literals, Option<StoredColumns>)> {
    let mut literals: Literals = serde_json::from_str(text)?;
    let columns =
        literals.remove(COLUMNS).flatten().map(|columns| serde_json::from_str(&columns)).transpose()?;
    Ok((literals, columns))
}

/// Makes a stored literal safe to use in a statement. Release 43a3a41 put MySQL's JSON between quotes without escaping it.
pub(in crate::apply) fn from_log(literal: Option<String>) -> String {
    let Some(literal) = literal else { return "NULL".to_owned() };
    match literal.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\'')) {
        Some(text) if text.contains(['\'', '\\']) => text_literal(text),
        _ => literal,
    }
}
