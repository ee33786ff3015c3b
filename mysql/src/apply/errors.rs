//! Classifies the target's errors by how the applier must react: handle a conflict, retry, reconnect or stop.
//!
//! The codes are from <https://mariadb.com/kb/en/mariadb-error-code-reference/> and
//! <https://dev.mysql.com/doc/mysql-errors/9.7/en/server-error-reference.html>. Where the flavours use one
//! number for different errors, only one of those can result from the applier's statements.
//!
//! On MariaDB 10.11 and MySQL 9.7, a `BINLOG` statement fails with 1062 for a duplicate key, 1032 for a
//! missing row, 1146 for a missing table, 1347 for a view, and 1105 ("Unknown error") or 1677 for a column
//! whose type cannot be converted.

use std::fmt::Display;

use weft_core::apply::applier::step::Outcome;
use weft_core::common::catalog::TableVersion;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::stop::{Reason, Stop, StopCode, StopKind};
use weft_core::common::tables::TableName;

use crate::connect::is_connection_lost;

/// Why a statement failed, by what to do about it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum StepFailure {
    #[error("duplicate key")]
    DuplicateKey,
    #[error("missing row")]
    MissingRow,
    /// Run the batch again: the transaction is gone.
    #[error("deadlock")]
    Deadlock,
    /// Only the statement was rolled back, and the transaction is still open.
    #[error("lock wait timeout")]
    LockTimedOut,
    /// A table was altered since its shape was read: run the batch again.
    #[error("a table was altered at the same time")]
    Reshaped,
    #[error("another node has taken over")]
    Fenced,
    #[error("{0}")]
    Lost(String),
    /// A row violates a CHECK constraint. `merged` has the keys of the violating rows that resulted from a
    /// merge.
    #[error("{reason}")]
    BreaksCheck { merged: Vec<KeyHash>, reason: Reason },
    #[error("{reason}")]
    Refused { kind: StopKind, reason: Reason },
}

impl StepFailure {
    pub(super) fn does_not_fit(reason: Reason) -> StepFailure {
        StepFailure::Refused { kind: StopKind::DoesNotFit, reason }
    }

    pub(super) fn refused(reason: Reason) -> StepFailure {
        StepFailure::Refused { kind: StopKind::Refused, reason }
    }

    /// Names the tables whose rows failed, so that only these are held.
    pub(super) fn about<'a>(self, tables: impl IntoIterator<Item = &'a TableName>) -> StepFailure {
        match self {
            StepFailure::Refused { kind, reason } => {
                StepFailure::Refused { kind, reason: reason.about(tables) }
            }
            StepFailure::BreaksCheck { merged, reason } => {
                StepFailure::BreaksCheck { merged, reason: reason.about(tables) }
            }
            other => other,
        }
    }

    /// Treats a generated column that cannot hold its value for a merged row like a violated CHECK. Servers
    /// quote the column's name in every message language.
    pub(super) fn of_merged_row(self, table: &TableVersion) -> StepFailure {
        let names_generated = |reason: &str| {
            table
                .columns
                .iter()
                .any(|column| column.generated && reason.contains(&format!("'{}'", column.name)))
        };
        match self {
            StepFailure::Refused { kind: StopKind::DoesNotFit, reason } if names_generated(&reason.text) => {
                StepFailure::BreaksCheck { merged: Vec::new(), reason }
            }
            other => other,
        }
    }

    pub(super) fn into_outcome(self) -> Outcome {
        match self {
            StepFailure::DuplicateKey => Outcome::DuplicateKey,
            StepFailure::MissingRow => Outcome::MissingRow,
            StepFailure::Deadlock | StepFailure::Reshaped => Outcome::Deadlock,
            StepFailure::LockTimedOut => Outcome::LockTimedOut,
            StepFailure::Fenced => Outcome::Fenced,
            StepFailure::Lost(_) => Outcome::ConnectionLost,
            StepFailure::BreaksCheck { merged, reason } => {
                Outcome::BreaksCheck(merged, Stop { scn: None, reason, kind: StopKind::DoesNotFit })
            }
            StepFailure::Refused { kind, reason } => Outcome::Refused(Stop { scn: None, reason, kind }),
        }
    }
}

/// Classifies an error. `place` names the target and `doing` describes the operation, for the message.
pub(super) fn classify(error: &mysql_async::Error, place: &str, doing: &str) -> StepFailure {
    let failed = |cause: &dyn Display| format!("{doing} failed at {place}: {cause}");
    let server = match error {
        mysql_async::Error::Server(server) => server,
        mysql_async::Error::Driver(mysql_async::DriverError::PacketTooLarge) => {
            let reason = StopCode::ServerLimit.because(failed(&"a row is too large"));
            return StepFailure::refused(reason.and("Raise max_allowed_packet on that server"));
        }
        // After an unexpected result the session is still usable, and a new session would get the same
        // result.
        mysql_async::Error::Other(unexpected) => {
            return StepFailure::refused(StopCode::ServerError.because(failed(unexpected)));
        }
        // The packets of a statement that is too long for the server break the connection; whatever
        // else goes wrong below the protocol leaves the connection in an unknown state too.
        other => return StepFailure::Lost(failed(other)),
    };
    // One line, whatever the server says.
    let message = server.message.replace(['\n', '\r'], " ");
    let what = failed(&format!("{message} ({})", server.code));
    match server.code {
        1022 | 1062 | 1586 | 1761 | 1762 => StepFailure::DuplicateKey,
        1032 => StepFailure::MissingRow,
        1205 => StepFailure::LockTimedOut,
        1020 | 1213 | 3101 => StepFailure::Deadlock,
        _ if is_connection_lost(error) => StepFailure::Lost(what),
        number => {
            let (code, remedy) = remedy(number, &message);
            let reason = code.because(what).and(remedy);
            match (number, code) {
                // 1690 means that an expression is out of range, such as `stock - reserved` with unsigned
                // columns.
                (1690 | 3819 | 4025, _) => StepFailure::BreaksCheck { merged: Vec::new(), reason },
                (
                    _,
                    StopCode::TableMissing
                    | StopCode::TableDiffers
                    | StopCode::ValueDoesNotFit
                    | StopCode::RowRejected,
                ) => StepFailure::does_not_fit(reason),
                _ => StepFailure::refused(reason),
            }
        }
    }
}

/// The code for a server's error that stops a direction, and what to do about it.
fn remedy(number: u16, message: &str) -> (StopCode, &'static str) {
    match number {
        1290 | 1792 | 1836 => (
            StopCode::ReadOnly,
            "Run SET GLOBAL read_only = OFF on that server, or point the instance at its primary",
        ),
        1044 | 1045 | 1142 | 1143 | 1227 | 1370 | 1410 => (
            StopCode::MissingPrivilege,
            "Grant the missing privilege to Weft's account on that server, for example GRANT SELECT, \
             INSERT, UPDATE, DELETE on the tables. Run weft check to see the privileges for applying row \
             events",
        ),
        1021 | 1114 => (StopCode::ServerLimit, "Free some disk space on that server"),
        1153 => (StopCode::ServerLimit, "Raise max_allowed_packet on that server"),
        1197 => (StopCode::ServerLimit, "Raise max_binlog_cache_size on that server"),
        1461 => (StopCode::ServerLimit, "Raise max_prepared_stmt_count on that server"),
        // The advice is a restart, because tables that were created by hand would look as if the channel had
        // never run.
        1049 | 1146 if message.contains("'weft.") || message.contains("'weft'") => (
            StopCode::WeftSchema,
            "Weft's own tables are missing. Restart the node that runs this direction, which creates them",
        ),
        1049 => (StopCode::TableMissing, "Create the database and its tables on that server"),
        1146 => (
            StopCode::TableMissing,
            "Create the table on that server, or let weft copy start with --table create it",
        ),
        1347 => (StopCode::TableMissing, "Replace the view with a table on that server"),
        1054 | 1105 | 1110 | 1136 | 1363 | 1535 | 1677 | 3105 => {
            (StopCode::TableDiffers, "Alter the table on that server to match the source's definition")
        }
        1364 => (StopCode::TableDiffers, "Give the column a default value on that server"),
        1785 => (StopCode::TableDiffers, "Alter that table to ENGINE = InnoDB on that server"),
        1048 | 1264 | 1265 | 1292 | 1366 | 1406 | 1416 | 1690 | 3140 | 3141 | 3144 | 3643 | 4078 | 6136 => (
            StopCode::ValueDoesNotFit,
            "Alter the column on that server so that it holds the source's values",
        ),
        3819 | 4025 => (StopCode::RowRejected, "Drop that constraint on that server"),
        1526 => (StopCode::RowRejected, "Add a partition for the value on that server"),
        // A trigger raised an error with SIGNAL.
        1644 => {
            (StopCode::RowRejected, "A trigger on that server rejects the row. Change or drop the trigger")
        }
        1451 | 1452 => (StopCode::RowRejected, "Fix the rows that violate the foreign key on that server"),
        _ => (StopCode::ServerError, "See the error log of that server"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(code: u16) -> mysql_async::Error {
        mysql_async::Error::Server(mysql_async::ServerError {
            code,
            message: String::from("said\nso"),
            state: String::from("HY000"),
        })
    }

    #[test]
    fn each_cause_has_its_outcome_and_the_reason_is_one_line() {
        let of = |code| classify(&server(code), "bj.main", "writing shop.orders");
        assert_eq!(of(1062), StepFailure::DuplicateKey);
        assert_eq!(of(1032), StepFailure::MissingRow);
        assert_eq!([of(1205), of(1213)], [StepFailure::LockTimedOut, StepFailure::Deadlock]);
        assert!(matches!(of(1927), StepFailure::Lost(_)));
        for (number, kind, code) in [
            (1105, StopKind::DoesNotFit, StopCode::TableDiffers),
            (1146, StopKind::DoesNotFit, StopCode::TableMissing),
            (1406, StopKind::DoesNotFit, StopCode::ValueDoesNotFit),
            (1644, StopKind::DoesNotFit, StopCode::RowRejected),
            (1290, StopKind::Refused, StopCode::ReadOnly),
            (1227, StopKind::Refused, StopCode::MissingPrivilege),
            (1114, StopKind::Refused, StopCode::ServerLimit),
            (9999, StopKind::Refused, StopCode::ServerError),
        ] {
            let StepFailure::Refused { kind: seen, reason } = of(number) else {
                panic!("{number} is refused")
            };
            assert_eq!((seen, reason.code), (kind, code), "{number}");
            assert!(
                ["bj.main", "shop.orders", "said so"].iter().all(|part| reason.text.contains(part)),
                "{reason}"
            );
        }
        for number in [1690, 3819, 4025] {
            assert!(matches!(of(number), StepFailure::BreaksCheck { .. }), "{number}");
        }
    }

    #[test]
    fn an_answer_that_was_not_expected_is_told_and_no_lost_connection() {
        let unexpected = mysql_async::Error::Other("NULL in column COLUMN_NAME".into());
        let StepFailure::Refused { reason, .. } =
            classify(&unexpected, "bj.main", "reading the shape of shop.t")
        else {
            panic!("it is refused")
        };
        assert_eq!(reason.code, StopCode::ServerError);
        assert!(
            reason.text.contains("shop.t") && reason.text.contains("NULL in column COLUMN_NAME"),
            "{reason}"
        );
    }

    #[test]
    fn anything_below_the_protocol_loses_the_connection() {
        let broken = mysql_async::Error::Driver(mysql_async::DriverError::ConnectionClosed);
        assert!(matches!(classify(&broken, "bj.main", "committing"), StepFailure::Lost(_)));
    }
}
