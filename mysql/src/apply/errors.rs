//! What the server's errors mean for a batch.
//!
//! Codes: <https://mariadb.com/kb/en/mariadb-error-code-reference/> and
//! <https://dev.mysql.com/doc/mysql-errors/9.7/en/server-error-reference.html>; where the flavours use
//! one number for two things, the other's cannot come from what is done here. What a failing `BINLOG`
//! statement answers was seen on MariaDB 10.11 and MySQL 9.7: 1062 for a duplicate key, 1032 for a
//! missing row, 1146 for a missing table, 1347 for a view, and 1105 ("Unknown error") or 1677 for a
//! column whose type cannot be converted.

use weft_core::catalog::TableVersion;
use weft_core::key_hash::KeyHash;
use weft_core::sink::step::Outcome;
use weft_core::stop::Stop;
use weft_core::stop::StopKind;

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
    /// The statement is undone, and the transaction is not.
    #[error("lock wait timeout")]
    LockTimedOut,
    /// A table was altered since its shape was read: run the batch again.
    #[error("a table was altered meanwhile")]
    Reshaped,
    #[error("another owner has taken over")]
    Fenced,
    #[error("{0}")]
    Lost(String),
    /// A row breaks a CHECK; with the keys of those that do, if they are merged ones.
    #[error("{reason}")]
    BreaksCheck { merged: Vec<KeyHash>, reason: String },
    #[error("{reason}")]
    Refused { kind: StopKind, reason: String },
}

impl StepFailure {
    pub(super) fn does_not_fit(reason: String) -> StepFailure {
        StepFailure::Refused { kind: StopKind::DoesNotFit, reason }
    }

    pub(super) fn refused(reason: String) -> StepFailure {
        StepFailure::Refused { kind: StopKind::Refused, reason }
    }

    /// A generated column that does not hold what a merged row gives it is as good as a CHECK. Servers quote its name in
    /// every language.
    pub(super) fn of_merged_row(self, table: &TableVersion) -> StepFailure {
        let names_generated = |reason: &str| {
            table
                .columns
                .iter()
                .any(|column| column.generated && reason.contains(&format!("'{}'", column.name)))
        };
        match self {
            StepFailure::Refused { kind: StopKind::DoesNotFit, reason } if names_generated(&reason) => {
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

/// Says what an error means; `place` is the target's name and `doing` what was tried, for the text.
pub(super) fn classify(error: &mysql_async::Error, place: &str, doing: &str) -> StepFailure {
    let server = match error {
        mysql_async::Error::Server(server) => server,
        mysql_async::Error::Driver(mysql_async::DriverError::PacketTooLarge) => {
            return StepFailure::refused(format!(
                "{place}: {doing}: a row is too long; raise max_allowed_packet there"
            ));
        }
        // An answer that was not expected: the session is as good as before, and another would answer the same.
        mysql_async::Error::Other(unexpected) => {
            return StepFailure::refused(format!("{place}: {doing}: {unexpected}"));
        }
        // The packets of a statement that is too long for the server break the connection; whatever
        // else goes wrong below the protocol leaves the connection in an unknown state too.
        other => return StepFailure::Lost(format!("{place}: {doing}: {other}")),
    };
    // One line, whatever the server says.
    let message = server.message.replace(['\n', '\r'], " ");
    let what = format!("{place}: {doing}: {message} ({})", server.code);
    match server.code {
        1022 | 1062 | 1586 | 1761 | 1762 => StepFailure::DuplicateKey,
        1032 => StepFailure::MissingRow,
        1205 => StepFailure::LockTimedOut,
        1020 | 1213 | 3101 => StepFailure::Deadlock,
        _ if is_connection_lost(error) => StepFailure::Lost(what),
        1290 | 1792 | 1836 => StepFailure::refused(format!(
            "{what}; make the target writable (SET GLOBAL read_only = OFF) or point the instance at its \
             primary"
        )),
        1044 | 1045 | 1142 | 1143 | 1227 | 1370 | 1410 => StepFailure::refused(format!(
            "{what}; grant what it names to Weft's account there, for example GRANT SELECT, INSERT, UPDATE, \
             DELETE on the tables; weft check names the privileges for replay"
        )),
        1021 | 1114 => StepFailure::refused(format!("{what}; free space there, it goes on by itself")),
        1153 => StepFailure::refused(format!("{what}; raise max_allowed_packet there")),
        1197 => {
            StepFailure::refused(format!("{what}; raise max_binlog_cache_size there, it goes on by itself"))
        }
        1461 => {
            StepFailure::refused(format!("{what}; raise max_prepared_stmt_count there, it goes on by itself"))
        }
        // Who made them by hand would say that the channel never ran.
        1049 | 1146 if message.contains("'weft.") || message.contains("'weft'") => {
            StepFailure::refused(format!(
                "{what}; Weft's own tables are missing there: restart the node that runs this direction, which creates them"
            ))
        }
        1049 => StepFailure::does_not_fit(format!(
            "{what}; create the database and its tables there, it goes on by itself"
        )),
        1146 => StepFailure::does_not_fit(format!(
            "{what}; create the table there, or have weft copy start do that with --table; it goes on by itself"
        )),
        1347 => StepFailure::does_not_fit(format!("{what}; create the table there, it goes on by itself")),
        1054 | 1105 | 1110 | 1136 | 1363 | 1535 | 1677 | 3105 => StepFailure::does_not_fit(format!(
            "{what}; alter the table there to the shape that it has at the source, it goes on by itself"
        )),
        1364 => StepFailure::does_not_fit(format!("{what}; give it a default there, it goes on by itself")),
        1048 | 1264 | 1265 | 1292 | 1366 | 1406 | 1416 | 1690 | 3140 | 3141 | 3144 | 3643 | 4078 | 6136 => {
            let reason = format!(
                "{what}; alter the column there so that it holds the source's values, it goes on by itself"
            );
            match server.code {
                // No value but an expression is out of range, as `stock - reserved` of unsigned numbers.
                1690 => StepFailure::BreaksCheck { merged: Vec::new(), reason },
                _ => StepFailure::does_not_fit(reason),
            }
        }
        3819 | 4025 => StepFailure::BreaksCheck {
            merged: Vec::new(),
            reason: format!("{what}; drop that constraint there, it goes on by itself"),
        },
        1526 => {
            StepFailure::does_not_fit(format!("{what}; add a partition for it there, it goes on by itself"))
        }
        // What SIGNAL says.
        1644 => StepFailure::does_not_fit(format!(
            "{what}; a trigger there refuses the row: alter it or drop it, it goes on by itself"
        )),
        1785 => StepFailure::does_not_fit(format!(
            "{what}; ALTER that table there to ENGINE = InnoDB, it goes on by itself"
        )),
        1451 | 1452 => StepFailure::does_not_fit(format!("{what}; mend the rows that the foreign key names")),
        _ => StepFailure::refused(format!("{what}; see the server's error log")),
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
        for (code, kind) in [
            (1105, StopKind::DoesNotFit),
            (1146, StopKind::DoesNotFit),
            (1290, StopKind::Refused),
            (1227, StopKind::Refused),
            (1114, StopKind::Refused),
            (9999, StopKind::Refused),
        ] {
            let StepFailure::Refused { kind: seen, reason } = of(code) else { panic!("{code} is refused") };
            assert_eq!(seen, kind, "{code}");
            assert!(reason.starts_with("bj.main: writing shop.orders: said so"), "{reason}");
            assert!(reason.contains("; ") && !reason.contains('\n'), "{reason}");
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
        assert_eq!(reason, "bj.main: reading the shape of shop.t: NULL in column COLUMN_NAME");
    }

    #[test]
    fn anything_below_the_protocol_loses_the_connection() {
        let broken = mysql_async::Error::Driver(mysql_async::DriverError::ConnectionClosed);
        assert!(matches!(classify(&broken, "bj.main", "committing"), StepFailure::Lost(_)));
    }
}
