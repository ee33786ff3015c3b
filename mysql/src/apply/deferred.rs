//! Defers statements, so that they are sent in one round trip with the next statement.
//!
//! A round trip costs as much as writing many rows, and a small batch would otherwise need one for each of
//! its steps.

use weft_core::apply::applier::step::Isolation;
use weft_core::common::flavour::Flavour;
use weft_core::common::tables::TableName;

use super::errors::StepFailure;
use super::metadata_lock::DefinitionCheck;
use super::{StatementResult, TargetOptions, recover};
use crate::checked_query::CheckedQuery;
use crate::conn::Conn;
use crate::definition::create_table::DefinitionDigest;

/// From this length on, switching the character set saves more time in parsing a `BINLOG` statement than it
/// costs.
const LONG_BYTES: usize = 64 << 10;
const BY_BYTES: &str = "SET character_set_client = latin1";
/// The bytes of a packet that the statement cannot use: one for the command, and a margin for the server's
/// own limits.
const SLACK_BYTES: usize = 64;

/// The statements to run before the next one, in order. The steps that queued them have already reported
/// success, so a failure becomes the next step's outcome. The queue must be empty when a transaction commits.
#[derive(Debug, Default)]
pub(super) struct DeferredStatements {
    waiting: Vec<PendingStatement>,
    /// The last statement was a `BINLOG` statement, which set the session's clock to the time of its event.
    /// Unless the clock is reset, the conflict log and the commit in the binlog would get that time.
    replayed: bool,
    /// The session's client character set is currently a single-byte one.
    by_bytes: bool,
    keeps_snapshot: bool,
    /// The server's `max_allowed_packet`, or `None` if no long statement is ever deferred.
    packet_bytes: Option<usize>,
}

#[derive(Debug)]
struct PendingStatement {
    /// One statement or several.
    sql: String,
    /// The number of statements in `sql`.
    statements: usize,
    doing: &'static str,
    wanted: ExpectedResult,
}

/// The result that deferred statements must have.
#[derive(Debug, PartialEq, Eq)]
enum ExpectedResult {
    Nothing,
    /// The queried tables must have these definitions.
    Defined(DefinitionCheck, Vec<DefinitionDigest>),
    /// The update of the mark must find its row. Otherwise another owner has raised the epoch, the server has
    /// become read-only, or its settings have become unsafe for a session that `replays` row events.
    Owned {
        replays: bool,
    },
}

impl DeferredStatements {
    /// For a session whose statements each fit into a packet of this size, but perhaps not together.
    pub(super) fn within(packet_bytes: usize) -> DeferredStatements {
        DeferredStatements { packet_bytes: Some(packet_bytes), ..DeferredStatements::default() }
    }

    /// Defers the start of a transaction. The session's default level is READ COMMITTED.
    pub(super) fn begin(&mut self, isolation: Isolation) {
        const BEGIN: &str = "START TRANSACTION";
        let (sql, statements) = match isolation {
            Isolation::ReadCommitted => (BEGIN.to_owned(), 1),
            Isolation::RepeatableRead => {
                (format!("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; {BEGIN}"), 2)
            }
        };
        self.wait(sql, statements, "beginning", ExpectedResult::Nothing);
        self.keeps_snapshot = isolation == Isolation::RepeatableRead;
    }

    /// Whether the transaction uses REPEATABLE READ, so that nonlocking reads see the snapshot of the first
    /// such read.
    pub(super) fn keeps_snapshot(&self) -> bool {
        self.keeps_snapshot
    }

    /// Defers the update of the mark, which finds its row only while this session's owner may write.
    pub(super) fn mark(&mut self, update: String, replays: bool) {
        self.wait(update, 1, "writing the mark", ExpectedResult::Owned { replays });
    }

    /// Defers a savepoint, with a workaround for a bug in MariaDB 10.11 and 11.8.
    ///
    /// MariaDB rolls back changes of FULLTEXT indexes only to savepoints that follow the transaction's first
    /// such change. Otherwise, deleting a row again crashes the server, and a row that stays is no longer
    /// found. An insert whose second row is rejected counts as that first change, and leaves no row, row lock
    /// or event. It is always run, because triggers may write to such tables.
    pub(super) fn savepoint(&mut self, name: &str, flavour: Flavour) {
        const GUARD: &str = "BEGIN NOT ATOMIC DECLARE CONTINUE HANDLER FOR 1048 DO 0; \
                             INSERT INTO weft.fulltext_guard (session) VALUES (CONNECTION_ID()), (NULL); END";
        let guard = (flavour == Flavour::MariaDb).then(|| GUARD.to_owned());
        for sql in guard.into_iter().chain([format!("SAVEPOINT {name}")]) {
            self.wait(sql, 1, "setting a savepoint", ExpectedResult::Nothing);
        }
    }

    /// Defers locking these tables and checking that they still have the cached definitions.
    pub(super) fn expect<'a>(
        &mut self,
        question: DefinitionCheck,
        shapes: impl Iterator<Item = (&'a TableName, DefinitionDigest)>,
    ) {
        let (questions, definitions): (Vec<String>, Vec<DefinitionDigest>) =
            shapes.map(|(table, definition)| (question.about(table), definition)).unzip();
        if !questions.is_empty() {
            let (statements, wanted) =
                (question.statements() * questions.len(), ExpectedResult::Defined(question, definitions));
            self.wait(questions.join("; "), statements, "reading table definitions", wanted);
        }
    }

    /// Must be called before each `BINLOG` statement, with its length.
    pub(super) fn replay(&mut self, bytes: usize) {
        // Other statements are waiting, because a transaction restarts after a failure. They need the normal
        // settings.
        if !self.waiting.is_empty() {
            self.reset_after_replay();
        }
        // In UTF-8, the server checks every byte for a multibyte character, and base64 has none.
        if !std::mem::take(&mut self.replayed) && bytes >= LONG_BYTES {
            self.wait(BY_BYTES.to_owned(), 1, "setting the session's character set", ExpectedResult::Nothing);
            self.by_bytes = true;
        }
    }

    /// Must be called after each `BINLOG` statement, whether or not it succeeded.
    pub(super) fn replayed(&mut self) {
        // If the statement was too long to be sent, its character set switch is still queued, and would run
        // after the reset.
        self.waiting.retain(|waiting| waiting.sql != BY_BYTES);
        self.replayed = true;
    }

    /// Queues a reset of the session's clock and character set, if a `BINLOG` statement has changed them.
    fn reset_after_replay(&mut self) {
        if std::mem::take(&mut self.replayed) {
            let characters = std::mem::take(&mut self.by_bytes).then_some(", character_set_client = utf8mb4");
            let usual = format!("SET timestamp = DEFAULT{}", characters.unwrap_or_default());
            let doing = "setting the session's clock and character set";
            self.waiting.insert(
                0,
                PendingStatement { sql: usual, statements: 1, doing, wanted: ExpectedResult::Nothing },
            );
        }
    }

    fn wait(&mut self, sql: String, statements: usize, doing: &'static str, wanted: ExpectedResult) {
        self.waiting.push(PendingStatement { sql, statements, doing, wanted });
    }

    /// Drops the deferred statements of a transaction that has ended.
    pub(super) fn transaction_ended(&mut self) {
        self.waiting.clear();
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Runs the deferred statements, and then those in `sql`, if any. Returns the results of `sql`.
    pub(super) async fn run(
        &mut self,
        conn: &mut Conn,
        options: &TargetOptions,
        sql: &str,
        doing: &str,
    ) -> Result<Vec<StatementResult>, StepFailure> {
        self.reset_after_replay();
        let mut waiting = std::mem::take(&mut self.waiting);
        let bytes = |waiting: &[PendingStatement]| waiting.iter().map(|one| one.sql.len() + 2).sum::<usize>();
        while !waiting.is_empty()
            && self.packet_bytes.is_some_and(|most| bytes(&waiting) + sql.len() + SLACK_BYTES > most)
        {
            send(conn, options, vec![waiting.remove(0)], "", "").await?;
        }
        send(conn, options, waiting, sql, doing).await
    }
}

/// Checks the statement's length, because the server would close the connection on every attempt to send a
/// longer one.
///
/// # Errors
/// Advice on how to raise `max_allowed_packet`.
pub(super) fn fits_packet(sql: &str, packet_bytes: usize) -> Result<(), String> {
    let needed = sql.len() + SLACK_BYTES;
    if needed <= packet_bytes {
        return Ok(());
    }
    Err(format!(
        "a row needs a statement of {} bytes, but max_allowed_packet is {packet_bytes}. Run SET GLOBAL \
         max_allowed_packet = {} on that server, and set the same value in its option file",
        sql.len(),
        needed.next_power_of_two()
    ))
}

/// Sends all statements in one packet, and returns the results of `sql`.
async fn send(
    conn: &mut Conn,
    options: &TargetOptions,
    waiting: Vec<PendingStatement>,
    sql: &str,
    doing: &str,
) -> Result<Vec<StatementResult>, StepFailure> {
    let texts = waiting.iter().map(|waiting| waiting.sql.as_str()).chain([sql]);
    let texts: Vec<&str> = texts.filter(|text| !text.is_empty()).collect();
    let mut results = Vec::new();
    let result = match texts[..] {
        [] => return Ok(Vec::new()),
        // A single statement is not copied, because it may be long.
        [only] => conn.query_all(only, &mut results).await,
        _ => conn.query_all(&texts.join("; "), &mut results).await,
    };
    let mut results = results.into_iter();
    for PendingStatement { statements, doing, wanted, .. } in waiting {
        let own: Vec<StatementResult> = results.by_ref().take(statements).collect();
        if own.len() < statements
            && let Err(error) = &result
        {
            return Err(match options.failure(error, doing) {
                // The steps that deferred these statements will not repeat them, so the batch must restart.
                // Only definition checks are repeated with each step.
                StepFailure::LockTimedOut if !matches!(wanted, ExpectedResult::Defined(..)) => {
                    StepFailure::Deadlock
                }
                failure => failure,
            });
        }
        judge(conn, options, wanted, &own).await?;
    }
    result.map_err(|error| options.failure(&error, doing))?;
    Ok(results.collect())
}

async fn judge(
    conn: &mut Conn,
    options: &TargetOptions,
    wanted: ExpectedResult,
    results: &[StatementResult],
) -> Result<(), StepFailure> {
    let replays = match wanted {
        ExpectedResult::Nothing => return Ok(()),
        ExpectedResult::Defined(question, wanted) => {
            let defined = question.definitions(results);
            return if defined.eq(wanted.into_iter().map(Some)) {
                Ok(())
            } else {
                Err(StepFailure::Reshaped)
            };
        }
        ExpectedResult::Owned { .. } if results.iter().any(|(found, _)| *found > 0) => return Ok(()),
        ExpectedResult::Owned { replays } => replays,
    };
    let failed = |error| options.failure(&error, "writing the mark");
    Err(if conn.was_moved().await.map_err(failed)? {
        StepFailure::Lost(format!(
            "the proxy at {} sent Weft's statements to another session. Configure it to keep each of Weft's connections \
             on one session of one server",
            options.place()
        ))
    } else if recover::is_read_only(conn).await.map_err(failed)? {
        StepFailure::refused(recover::read_only(options))
    } else if replays && !conn.replays_faithfully().await.map_err(failed)? {
        StepFailure::Lost(format!(
            "the replica settings of {} have changed, so new sessions apply rows as SQL statements",
            options.place()
        ))
    } else {
        StepFailure::Fenced
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(deferred: &DeferredStatements) -> Vec<&str> {
        deferred.waiting.iter().map(|waiting| waiting.sql.as_str()).collect()
    }

    /// A `BINLOG` statement deadlocked, and its transaction was rolled back. The next transaction must not
    /// send its mark and table names in the single-byte character set, or with the time of an old event.
    #[test]
    fn a_transaction_that_begins_again_after_a_replay_is_read_as_usual() {
        let mut deferred = DeferredStatements::default();
        deferred.replay(LONG_BYTES);
        assert_eq!(texts(&deferred), ["SET character_set_client = latin1"]);
        deferred.transaction_ended();
        deferred.replayed();
        deferred.begin(Isolation::ReadCommitted);
        deferred.replay(LONG_BYTES);
        let usual = "SET timestamp = DEFAULT, character_set_client = utf8mb4";
        assert_eq!(texts(&deferred), [usual, "START TRANSACTION", "SET character_set_client = latin1"]);
        assert!(deferred.by_bytes, "to be set back after it");
    }

    #[test]
    fn a_replay_that_was_never_sent_leaves_the_session_as_usual() {
        let mut deferred = DeferredStatements::default();
        deferred.replay(LONG_BYTES);
        deferred.replayed();
        deferred.reset_after_replay();
        assert_eq!(texts(&deferred), ["SET timestamp = DEFAULT, character_set_client = utf8mb4"]);
    }

    #[test]
    fn a_replay_behind_another_needs_nothing_more() {
        let mut deferred = DeferredStatements::default();
        deferred.replayed();
        deferred.replay(LONG_BYTES);
        assert!(deferred.is_empty());
    }
}
