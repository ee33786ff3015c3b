//! Writes rows that contain an ENUM's [error value](ERROR_VALUE), which strict SQL mode always rejects.
//!
//! Only that one statement runs in non-strict mode. The server then raises one warning for each error value.
//! Any further warning means that it altered another value, and is treated as an error.

use mysql_async::{Error, ServerError};
use weft_core::apply::applier::literal::ERROR_VALUE;

use crate::checked_query::CheckedQuery;
use crate::conn::Conn;

/// The warning for an error value, and also for other truncated values.
const DATA_TRUNCATED: u16 = 1265;
/// MySQL raises this warning for a deprecated character set.
const DEPRECATED: u16 = 1287;

/// Its level, code and message.
type Warning = (String, u16, String);

/// Whether a literal is an error value, or a statement writes one.
pub(super) fn is_needed(sql: &str) -> bool {
    sql.contains(ERROR_VALUE)
}

/// Runs a [non-strict](crate::dialect::Dialect::lenient) statement that writes one row. Returns how many rows
/// it found or changed.
///
/// # Errors
/// The same as in strict mode, except that the row may have been written. The caller must roll it back.
pub(super) async fn write(conn: &mut Conn, statement: &str) -> Result<u64, Error> {
    conn.query_drop(statement).await?;
    let (found, warned) = (conn.affected_rows(), usize::from(conn.get_warnings()));
    let expected = statement.matches(ERROR_VALUE).count();
    if warned <= expected {
        return Ok(found);
    }
    refusal(conn.query("SHOW WARNINGS").await?, warned, expected)
        .map_or(Ok(found), |it| Err(Error::Server(it)))
}

/// Returns the error that strict mode would have raised for the other values, if any. `shown` may be fewer
/// than the `warned` total.
fn refusal(shown: Vec<Warning>, warned: usize, expected: usize) -> Option<ServerError> {
    let is_harmless = |(level, code, _): &Warning| level == "Note" || *code == DEPRECATED;
    let (harmless, warnings): (Vec<Warning>, Vec<Warning>) = shown.into_iter().partition(is_harmless);
    if warned <= expected + harmless.len() {
        return None;
    }
    let (code, message) = match warnings.iter().find(|(_, code, _)| *code != DATA_TRUNCATED) {
        Some((_, code, message)) => (*code, message.clone()),
        // Only their messages distinguish these warnings, and those may be in any language, so all are
        // quoted.
        None => {
            let all = Vec::from_iter(warnings.iter().map(|(.., message)| message.as_str())).join(", ");
            (
                DATA_TRUNCATED,
                format!("a value was truncated in a row that also contains the ENUM error value: {all}"),
            )
        }
    };
    Some(ServerError { code, message, state: String::new() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_beyond_those_of_error_values_refuses_the_row_also_where_it_is_not_shown() {
        let code = |shown: &[(&str, u16)], warned| {
            let shown = shown.iter().map(|(level, code)| ((*level).to_owned(), *code, String::new()));
            refusal(shown.collect(), warned, 1).map(|error| error.code)
        };
        assert_eq!(code(&[("Warning", 1265), ("Note", 1265), ("Warning", 1287)], 3), None);
        assert_eq!(code(&[("Warning", 1265), ("Warning", 1264)], 2), Some(1264));
        assert_eq!(code(&[("Warning", 1265), ("Warning", 1265)], 2), Some(1265));
        assert_eq!(code(&[("Note", 1265)], 3), Some(1265));
        assert_eq!(code(&[], 2), Some(1265));
    }
}
