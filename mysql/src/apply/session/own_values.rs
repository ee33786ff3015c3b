//! Reads what rows hold in columns that only the target has, so that it can be written again.

use weft_core::catalog::Column;
use weft_core::tables::{TableName, quote};

use super::TargetSession;
use crate::apply::errors::StepFailure;
use crate::apply::exact::{self, Literals};
use crate::apply::mapping::Mapping;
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
    // A literal beyond `max_allowed_packet` comes as NULL, with no error.
    let nulls: Vec<String> =
        columns.iter().map(|column| format!("ISNULL(t.{})", quote(&column.name))).collect();
    let what = format!("k.i,{},{}", exact::expression_of(columns.iter().copied()), nulls.join("+"));
    let mut found = Vec::new();
    for some in asked.chunks(KEYS_MAX) {
        let keys: Vec<Vec<String>> = some.iter().map(|(key, _)| key.clone()).collect();
        let statement = sql::select(session.dialect, &what, table, &mapping.key, &keys);
        for row in session.rows(&statement, &format!("reading rows of {table}")).await? {
            let (_, number) = some[row_number(&session.options, &row, some.len())?];
            let text: Option<String> = row.get_opt(1).and_then(Result::ok);
            let nulls: Option<usize> = row.get_opt(2).and_then(Result::ok);
            let literals = text.and_then(|text| serde_json::from_str::<Literals>(&text).ok());
            let is_whole = |all: &Literals| Some(all.values().filter(|one| one.is_none()).count()) == nulls;
            found
                .push((number, literals.filter(is_whole).ok_or_else(|| too_large(session, table, columns))?));
        }
    }
    Ok(found)
}

fn too_large(session: &TargetSession, table: &TableName, columns: &[&Column]) -> StepFailure {
    let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
    StepFailure::does_not_fit(format!(
        "{}: a row of {table} is to keep what it has in {}, which the source lacks, and that takes more than \
         max_allowed_packet, {}; SET GLOBAL max_allowed_packet there to more than twice those values, and the same in its \
         option file, it goes on by itself",
        session.options.place(),
        names.join(", "),
        session.packet_bytes
    ))
}
