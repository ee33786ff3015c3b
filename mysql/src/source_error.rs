//! What a server's error means for capture: to try again, or what an administrator has to do.

use mysql_async::Error;
use weft_actors::ports::SourceError;

use super::connect::{Endpoint, cause, is_connection_lost};
use super::dialect::Dialect;
use super::schema::source_grants;

/// The error of a call, with the rights that mend it.
pub(super) fn failed(endpoint: &Endpoint, dialect: Dialect, what: &str, error: &Error) -> SourceError {
    let text = format!("{what} at {}: {}", endpoint.address(), cause(error));
    match error {
        error if is_connection_lost(error) => SourceError::Unreachable(text),
        Error::Server(server) if TRY_AGAIN.contains(&server.code) => SourceError::Unreachable(text),
        error => SourceError::Refused(text + &fix(dialect, &endpoint.user, error)),
    }
}

/// Lock wait timeout, deadlock: the statement was rolled back.
const TRY_AGAIN: [u16; 2] = [1205, 1213];

/// How to fix an error that a DBA can fix with a statement; empty if it says so itself.
fn fix(dialect: Dialect, user: &str, error: &Error) -> String {
    let Error::Server(server) = error else { return String::new() };
    match server.code {
        // No right to a schema, a command, a column; a missing global privilege.
        1044 | 1142 | 1143 | 1227 => format!("; as an administrator run: {}", source_grants(dialect, user)),
        // Unknown database, table, column: Weft's own schema, as no other table is written here.
        1049 | 1146 => String::from("; Weft's schema is missing there: restart the node, which creates it"),
        1054 => String::from(
            "; Weft's schema is altered there: give its tables the columns that weft check --print-schema prints",
        ),
        // --read-only.
        1290 | 1836 => {
            String::from("; Weft writes to its own schema: connect to the primary, or set read_only = OFF")
        }
        _ => String::new(),
    }
}
