//! Statements that go to the server together with the next one: a round trip costs as much as many rows, and a small
//! batch would make one for each of its steps.

use weft_core::flavour::Flavour;
use weft_core::sink::step::Isolation;
use weft_core::tables::TableName;

use super::errors::StepFailure;
use super::metadata_lock::DefinitionQuestion;
use super::{StatementResult, TargetOptions, recover};
use crate::ask::Ask;
use crate::conn::Conn;
use crate::definition::create_table::DefinitionDigest;

/// A replay of this length is read faster by more than it takes to say how.
const LONG_BYTES: usize = 64 << 10;
const BY_BYTES: &str = "SET character_set_client = latin1";
/// Of a packet, beside the statement: one for the command, some for the server's own bounds.
const SLACK_BYTES: usize = 64;

/// What is to be done before the next statement, in its order. The steps that asked for it were answered as if it had
/// been done: what goes wrong is the next step's outcome. Nothing of it may be left when a transaction is committed.
#[derive(Debug, Default)]
pub(super) struct Ahead {
    waiting: Vec<PendingStatement>,
    /// The last statement was a replay. It has set the session's clock to the time of an event, which what the session
    /// writes next (the conflict log, the commit's own time in the binlog) would carry.
    replayed: bool,
    /// The session takes each byte of a text for a character.
    by_bytes: bool,
    keeps_snapshot: bool,
    /// The server's `max_allowed_packet`; None: nothing long is ever to wait.
    packet_bytes: Option<usize>,
}

#[derive(Debug)]
struct PendingStatement {
    /// One statement or several.
    sql: String,
    /// How many.
    statements: usize,
    doing: &'static str,
    wanted: ExpectedAnswer,
}

/// What the statements must answer.
#[derive(Debug, PartialEq, Eq)]
enum ExpectedAnswer {
    Nothing,
    /// These definitions, each to the question about its table.
    Defined(DefinitionQuestion, Vec<DefinitionDigest>),
    /// That it found its row: else another owner has raised the epoch, or the server is read-only by now, or unfit for a
    /// session that `replays`.
    Owned {
        replays: bool,
    },
}

impl Ahead {
    /// Of a session whose statements each fit into a packet of this size, but perhaps not together.
    pub(super) fn within(packet_bytes: usize) -> Ahead {
        Ahead { packet_bytes: Some(packet_bytes), ..Ahead::default() }
    }

    /// The transaction's beginning. READ COMMITTED is the session's own level.
    pub(super) fn begin(&mut self, isolation: Isolation) {
        const BEGIN: &str = "START TRANSACTION";
        let (sql, statements) = match isolation {
            Isolation::ReadCommitted => (BEGIN.to_owned(), 1),
            Isolation::RepeatableRead => {
                (format!("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; {BEGIN}"), 2)
            }
        };
        self.wait(sql, statements, "beginning", ExpectedAnswer::Nothing);
        self.keeps_snapshot = isolation == Isolation::RepeatableRead;
    }

    /// The transaction that was begun here reads all without a lock as it was at its first such read.
    pub(super) fn keeps_snapshot(&self) -> bool {
        self.keeps_snapshot
    }

    /// An update that finds its row only while this session's owner may write.
    pub(super) fn mark(&mut self, update: String, replays: bool) {
        self.wait(update, 1, "writing the mark", ExpectedAnswer::Owned { replays });
    }

    /// MariaDB takes changes of FULLTEXT indexes back only to savepoints that follow the transaction's first such change. Else a
    /// row that is deleted again aborts the server, and one that stays is no longer found; seen on 10.11 and 11.8. An insert
    /// whose second row is refused counts as that first change, and leaves no row, lock on one or event. Triggers may write such
    /// tables, so it is always made.
    pub(super) fn savepoint(&mut self, name: &str, flavour: Flavour) {
        const GUARD: &str = "BEGIN NOT ATOMIC DECLARE CONTINUE HANDLER FOR 1048 DO 0; \
                             INSERT INTO weft.fulltext_guard (session) VALUES (CONNECTION_ID()), (NULL); END";
        let guard = (flavour == Flavour::MariaDb).then(|| GUARD.to_owned());
        for sql in guard.into_iter().chain([format!("SAVEPOINT {name}")]) {
            self.wait(sql, 1, "setting a savepoint", ExpectedAnswer::Nothing);
        }
    }

    /// Locks tables whose shapes are known, and looks whether they still have them.
    pub(super) fn expect<'a>(
        &mut self,
        question: DefinitionQuestion,
        shapes: impl Iterator<Item = (&'a TableName, DefinitionDigest)>,
    ) {
        let (questions, definitions): (Vec<String>, Vec<DefinitionDigest>) =
            shapes.map(|(table, definition)| (question.about(table), definition)).unzip();
        if !questions.is_empty() {
            let (statements, wanted) =
                (question.statements() * questions.len(), ExpectedAnswer::Defined(question, definitions));
            self.wait(questions.join("; "), statements, "reading table definitions", wanted);
        }
    }

    /// Comes before each replay, which takes so many bytes.
    pub(super) fn replay(&mut self, bytes: usize) {
        // What waits is no replay: a transaction that begins again after one that failed.
        if !self.waiting.is_empty() {
            self.back_to_usual();
        }
        // Servers look at every byte of a text in UTF-8 for a character that is longer, and here is none.
        if !std::mem::take(&mut self.replayed) && bytes >= LONG_BYTES {
            self.wait(BY_BYTES.to_owned(), 1, "setting the session's character set", ExpectedAnswer::Nothing);
            self.by_bytes = true;
        }
    }

    /// Comes after each replay, whether it went well or not.
    pub(super) fn replayed(&mut self) {
        // Of one that was too long to be sent. It would run behind what sets the session back.
        self.waiting.retain(|waiting| waiting.sql != BY_BYTES);
        self.replayed = true;
    }

    /// Has the session first be as it was before the last replay.
    fn back_to_usual(&mut self) {
        if std::mem::take(&mut self.replayed) {
            let characters = std::mem::take(&mut self.by_bytes).then_some(", character_set_client = utf8mb4");
            let usual = format!("SET timestamp = DEFAULT{}", characters.unwrap_or_default());
            let doing = "setting the session's clock and character set";
            self.waiting.insert(
                0,
                PendingStatement { sql: usual, statements: 1, doing, wanted: ExpectedAnswer::Nothing },
            );
        }
    }

    fn wait(&mut self, sql: String, statements: usize, doing: &'static str, wanted: ExpectedAnswer) {
        self.waiting.push(PendingStatement { sql, statements, doing, wanted });
    }

    /// The transaction is over, with what was still to be done in it.
    pub(super) fn transaction_ended(&mut self) {
        self.waiting.clear();
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Does what waits, and then the statements of `sql`, if any, whose answers it gives.
    pub(super) async fn run(
        &mut self,
        conn: &mut Conn,
        options: &TargetOptions,
        sql: &str,
        doing: &str,
    ) -> Result<Vec<StatementResult>, StepFailure> {
        self.back_to_usual();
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

/// # Errors
/// What to set: the server would answer a longer statement by closing the connection, each time again.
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

/// All in one packet; gives the answers to `sql`.
async fn send(
    conn: &mut Conn,
    options: &TargetOptions,
    waiting: Vec<PendingStatement>,
    sql: &str,
    doing: &str,
) -> Result<Vec<StatementResult>, StepFailure> {
    let texts = waiting.iter().map(|waiting| waiting.sql.as_str()).chain([sql]);
    let texts: Vec<&str> = texts.filter(|text| !text.is_empty()).collect();
    let mut answers = Vec::new();
    let result = match texts[..] {
        [] => return Ok(Vec::new()),
        // Not copied: it may be long.
        [only] => conn.query_all(only, &mut answers).await,
        _ => conn.query_all(&texts.join("; "), &mut answers).await,
    };
    let mut answers = answers.into_iter();
    for PendingStatement { statements, doing, wanted, .. } in waiting {
        let own: Vec<StatementResult> = answers.by_ref().take(statements).collect();
        if own.len() < statements
            && let Err(error) = &result
        {
            return Err(match options.failure(error, doing) {
                // The steps that asked for it will not ask again; only shapes are asked for with each step.
                StepFailure::LockTimedOut if !matches!(wanted, ExpectedAnswer::Defined(..)) => {
                    StepFailure::Deadlock
                }
                failure => failure,
            });
        }
        judge(conn, options, wanted, &own).await?;
    }
    result.map_err(|error| options.failure(&error, doing))?;
    Ok(answers.collect())
}

async fn judge(
    conn: &mut Conn,
    options: &TargetOptions,
    wanted: ExpectedAnswer,
    answers: &[StatementResult],
) -> Result<(), StepFailure> {
    let replays = match wanted {
        ExpectedAnswer::Nothing => return Ok(()),
        ExpectedAnswer::Defined(question, wanted) => {
            let defined = question.definitions(answers);
            return if defined.eq(wanted.into_iter().map(Some)) {
                Ok(())
            } else {
                Err(StepFailure::Reshaped)
            };
        }
        ExpectedAnswer::Owned { .. } if answers.iter().any(|(found, _)| *found > 0) => return Ok(()),
        ExpectedAnswer::Owned { replays } => replays,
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

    fn texts(ahead: &Ahead) -> Vec<&str> {
        ahead.waiting.iter().map(|waiting| waiting.sql.as_str()).collect()
    }

    /// A replay met a deadlock, and its transaction was rolled back past what waits here. The next one would have had
    /// its mark and the names of its tables read byte by byte, at the time of an old event.
    #[test]
    fn a_transaction_that_begins_again_after_a_replay_is_read_as_usual() {
        let mut ahead = Ahead::default();
        ahead.replay(LONG_BYTES);
        assert_eq!(texts(&ahead), ["SET character_set_client = latin1"]);
        ahead.transaction_ended();
        ahead.replayed();
        ahead.begin(Isolation::ReadCommitted);
        ahead.replay(LONG_BYTES);
        let usual = "SET timestamp = DEFAULT, character_set_client = utf8mb4";
        assert_eq!(texts(&ahead), [usual, "START TRANSACTION", "SET character_set_client = latin1"]);
        assert!(ahead.by_bytes, "to be set back after it");
    }

    #[test]
    fn a_replay_that_was_never_sent_leaves_the_session_as_usual() {
        let mut ahead = Ahead::default();
        ahead.replay(LONG_BYTES);
        ahead.replayed();
        ahead.back_to_usual();
        assert_eq!(texts(&ahead), ["SET timestamp = DEFAULT, character_set_client = utf8mb4"]);
    }

    #[test]
    fn a_replay_behind_another_needs_nothing_more() {
        let mut ahead = Ahead::default();
        ahead.replayed();
        ahead.replay(LONG_BYTES);
        assert!(ahead.is_empty());
    }
}
