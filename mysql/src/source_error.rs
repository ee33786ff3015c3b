//! Classifies a source server's errors as temporary, or as needing an administrator, and adds advice.

use mysql_async::Error;
use weft_actors::ports::SourceError;
use weft_core::common::stop::{Reason, StopCode};

use super::connect::{Endpoint, cause, is_connection_lost};
use super::dialect::Dialect;
use super::schema::source_grants;

/// Converts the error of a call. `what` describes the call.
pub(super) fn failed(endpoint: &Endpoint, dialect: Dialect, what: &str, error: &Error) -> SourceError {
    let text = format!("{what} failed at {}: {}", endpoint.address(), cause(error));
    match error {
        error if is_connection_lost(error) => SourceError::Unreachable(text),
        Error::Server(server) if TRY_AGAIN.contains(&server.code) => SourceError::Unreachable(text),
        error => SourceError::Refused(with_remedy(text, dialect, &endpoint.user, error)),
    }
}

/// Lock wait timeout, deadlock: the statement was rolled back.
const TRY_AGAIN: [u16; 2] = [1205, 1213];

/// Adds what a DBA can do about the error, where Weft knows that.
fn with_remedy(text: String, dialect: Dialect, user: &str, error: &Error) -> Reason {
    let Error::Server(server) = error else { return StopCode::ServerError.because(text) };
    match server.code {
        // A privilege is missing on a schema, a table or a column, or globally.
        1044 | 1142 | 1143 | 1227 => StopCode::MissingPrivilege
            .because(text)
            .and(format!("As an administrator, run: {}", source_grants(dialect, user))),
        // An unknown database, table or column must be in Weft's own schema, because capture writes to no
        // other.
        1049 | 1146 => StopCode::WeftSchema
            .because(text)
            .and("The schema weft is missing. Restart the node, which creates it"),
        1054 => StopCode::WeftSchema.because(text).and(
            "The schema weft was altered. Give its tables the columns that weft check --print-schema \
             prints",
        ),
        // --read-only.
        1290 | 1836 => StopCode::ReadOnly.because(text).and(
            "Weft must write to its own schema. Point the instance at its primary, or run SET GLOBAL \
             read_only = OFF on that server",
        ),
        _ => StopCode::ServerError.because(text),
    }
}
