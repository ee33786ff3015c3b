//! Classifies the errors of clients' writes. A server's message may quote another user's row, so clients get Weft's own words.
//!
//! The numbers are from <https://mariadb.com/kb/en/mariadb-error-code-reference/> and
//! <https://dev.mysql.com/doc/mysql-errors/9.7/en/server-error-reference.html>.

use mysql_async::Error;
use weft_actors::gateway::writer::ports::WriteFault;
use weft_core::outputs::gateway::write::WriteError;

use crate::connect::is_connection_lost;

pub(super) const DUPLICATE_KEY: u16 = 1062;

/// Returns `None` if an operator must look at the error, such as a missing column or privilege.
pub(super) fn classify(error: &Error) -> Option<WriteFault> {
    let Error::Server(server) = error else { return Some(WriteFault::Lost) };
    let constraint = |detail: &str| WriteFault::Refused(WriteError::Constraint(detail.to_owned()));
    let invalid = |detail: &str| WriteFault::Refused(WriteError::Invalid(detail.to_owned()));
    Some(match (server.code, server.state.get(..2).unwrap_or_default()) {
        _ if is_connection_lost(error) => WriteFault::Lost,
        // The server has become read-only, so the next session looks for the new primary.
        (1290 | 1792 | 1836, _) => WriteFault::Lost,
        (1205, _) => WriteFault::LockWait,
        (1020 | 1213, _) | (_, "40") => WriteFault::Conflict,
        (1022 | DUPLICATE_KEY | 1586 | 1859, _) => constraint("another row has the same key or unique value"),
        (1216 | 1452, _) => constraint("the row refers to a row that does not exist"),
        (1217 | 1451, _) => constraint("other rows refer to this row"),
        (1048 | 1364, _) => constraint("a column that requires a value has none"),
        (1526 | 3819 | 4025, _) | (_, "23") => constraint("the row violates a constraint of its table"),
        (1643 | 1644, _) => constraint("a trigger has refused the change"),
        (1906 | 3105, _) => invalid("a generated column cannot be set"),
        (1118 | 1265 | 1267 | 1270 | 1271 | 1300 | 1366 | 1411 | 3157 | 3854 | 3988, _) | (_, "22") => {
            invalid("a value does not fit its column")
        }
        _ => return None,
    })
}
