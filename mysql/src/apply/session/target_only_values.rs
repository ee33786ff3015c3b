//! Reads what rows hold in columns that only the target has, so that it can be written again.

use weft_core::common::catalog::Column;
use weft_core::common::tables::TableName;
use weft_core::transport::filter::resolver::Literals;

use super::TargetSession;
use crate::apply::errors::StepFailure;
use crate::apply::mapping::Mapping;
use crate::apply::row_literals;
use crate::apply::sql::{self, KEYS_MAX};
use crate::apply::values::row_number;

/// Locks the rows with these keys, and gives each one that is there with the number that its key came with.
///
/// # Errors
/// A value is too large for a literal.
pub(super) async fn read(
    session: &mut TargetSession,
    table: &TableName,
    mapping: &Mapping<'_>,
    columns: &[&Column],
    asked: &[(Vec<String>, usize)],
) -> Result<Vec<(usize, Literals)>, StepFailure> {
    let what = format!("k.i,{}", row_literals::expression_of(columns.iter().copied()));
    let mut found = Vec::new();
    for some in asked.chunks(KEYS_MAX) {
        let keys: Vec<Vec<String>> = some.iter().map(|(key, _)| key.clone()).collect();
        let statement = sql::select(session.dialect, &what, table, &mapping.key, &keys);
        for row in session.rows_of(table, &statement, "reading rows of").await? {
            let (_, number) = some[row_number(&session.options, &row, some.len())?];
            let text: Option<String> = row.get_opt(1).and_then(Result::ok);
            let Some(literals) = text.and_then(|text| serde_json::from_str(&text).ok()) else {
                let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
                let what = format!(
                    "the value that a row of {table} has in {}, which the source lacks,",
                    names.join(", ")
                );
                return Err(session.too_long(table, &what));
            };
            found.push((number, literals));
        }
    }
    Ok(found)
}
