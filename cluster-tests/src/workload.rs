//! A seeded client that writes as an application does, and records which of its writes the server
//! acknowledged.
//!
//! Several of these clients, at one site or at many, write into the same tables:
//!
//! | Table | Keys | What it tests |
//! |---|---|---|
//! | `shop.t` | `OWN` keys for each writer, and `SHARED` keys for all | The last write of a key wins. |
//! | `shop.u` | The same, and a unique code that all writers compete for | Evictions. |
//! | `shop.log` | One new row in every transaction, never changed again | Lost and repeated changes. |

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Opts};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::task::JoinHandle;

use crate::servers::Server;

/// Keys that all writers write.
pub const SHARED: u32 = 60;
/// Keys that one writer alone writes.
pub const OWN: u32 = 100;
/// Values of the unique column.
const CODES: u32 = 40;
/// Between two transactions, about.
const PAUSE: Duration = Duration::from_millis(4);
/// Pairs of a number of transactions and the factor by which a writer then slows down, in the default test
/// profile. Long tests mostly wait for leases and restarts, and their load would be a fifth of the suite's
/// CPU time.
const EASES: [(usize, f64); 2] = [(300, 4.0), (600, 12.0)];
/// A writer that is asked to stop first writes more than this many transactions, if its server accepts them.
/// On a busy machine, elapsed time does not show how much was written.
pub const WRITTEN_MIN: usize = 100;

/// The tables, empty.
pub const TABLES_SQL: &str = "CREATE DATABASE shop; \
    CREATE TABLE shop.t (id INT PRIMARY KEY, v VARCHAR(40) NOT NULL, n INT NOT NULL DEFAULT 0); \
    CREATE TABLE shop.u (id INT PRIMARY KEY, code INT UNIQUE, v VARCHAR(40)); \
    CREATE TABLE shop.log (id BIGINT PRIMARY KEY, v VARCHAR(40))";
/// Their names.
pub const TABLES: [&str; 3] = ["shop.t", "shop.u", "shop.log"];

/// What became of a transaction, as far as its client knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommitOutcome {
    /// The server said that it is committed.
    Acknowledged(Instant),
    /// The connection was lost before the answer: neither present nor absent.
    Unknown,
}

/// One write of one key of `shop.t`.
#[derive(Debug, Clone)]
pub struct Write {
    pub key: u32,
    /// None: deleted.
    pub value: Option<String>,
    pub began: Instant,
    pub fate: CommitOutcome,
}

/// What a writer did.
#[derive(Debug, Default)]
pub struct WriterJournal {
    pub writes: Vec<Write>,
    /// Rows of `shop.log` in transactions that were acknowledged.
    pub logged: Vec<u64>,
    /// Transactions whose outcome is unknown.
    pub unknown: u64,
}

/// A writer that runs.
pub struct WorkloadWriter {
    stop: Arc<AtomicBool>,
    task: JoinHandle<WriterJournal>,
}

impl WorkloadWriter {
    /// Starts writing at the server. `number` distinguishes writers: below 100.
    pub fn start(server: &Server, number: u32, seed: u64) -> WorkloadWriter {
        WorkloadWriter::start_as(server.opts(), number, seed)
    }

    /// The same with an account and a place of one's own.
    pub fn start_as(opts: Opts, number: u32, seed: u64) -> WorkloadWriter {
        let stop = Arc::new(AtomicBool::new(false));
        let client = Client {
            opts,
            number,
            sequence: 0,
            random: StdRng::seed_from_u64(seed),
            journal: WriterJournal::default(),
        };
        let task = tokio::spawn(client.run(stop.clone()));
        WorkloadWriter { stop, task }
    }

    /// Ends the writing after the transaction under way, or with [`WRITTEN_MIN`].
    pub async fn finish(self) -> WriterJournal {
        self.stop.store(true, Ordering::Relaxed);
        self.task.await.expect("a writer does not panic")
    }
}

struct Client {
    opts: Opts,
    number: u32,
    sequence: u64,
    random: StdRng,
    journal: WriterJournal,
}

/// How a transaction ended.
enum WriteEnd {
    Committed,
    /// The server refused it: nothing of it is there.
    Refused,
    Lost,
}

impl Client {
    async fn run(mut self, stop: Arc<AtomicBool>) -> WriterJournal {
        let eases = crate::profile::is_quick_profile();
        let (mut conn, mut owes_more) = (None, false);
        while !stop.load(Ordering::Relaxed) || owes_more {
            let Some(open) = &mut conn else {
                conn = Conn::new(self.opts.clone()).await.ok();
                tokio::time::sleep(PAUSE).await;
                continue;
            };
            let before = self.journal.logged.len();
            if !self.transaction(open).await {
                conn = None;
            }
            owes_more = (before + 1..=WRITTEN_MIN).contains(&self.journal.logged.len());
            let eased = EASES.iter().rfind(|(after, _)| eases && self.journal.logged.len() > *after);
            let slower = eased.map_or(1.0, |(_, slower)| *slower);
            let pause = PAUSE.mul_f64(slower * self.random.random_range(0.2..1.8));
            tokio::time::sleep(pause).await;
        }
        self.journal
    }

    /// One transaction; false: the connection is lost.
    async fn transaction(&mut self, conn: &mut Conn) -> bool {
        self.sequence += 1;
        let log_id = u64::from(self.number) * 10_000_000 + self.sequence;
        let tag = format!("w{}-{}", self.number, self.sequence);
        let rows = if self.random.random_bool(0.3) { self.random.random_range(2..6) } else { 1 };
        let statements: Vec<WorkloadStatement> = (0..rows).map(|_| self.statement(&tag)).collect();
        let began = Instant::now();
        let mut writes = Vec::new();
        let end = run(conn, &statements, log_id, &tag, &mut writes).await;
        let fate = match end {
            WriteEnd::Committed => {
                self.journal.logged.push(log_id);
                CommitOutcome::Acknowledged(Instant::now())
            }
            WriteEnd::Refused => return true,
            WriteEnd::Lost => {
                self.journal.unknown += 1;
                CommitOutcome::Unknown
            }
        };
        let written = writes.into_iter().map(|(key, value)| Write { key, value, began, fate });
        self.journal.writes.extend(written);
        !matches!(end, WriteEnd::Lost)
    }

    fn key(&mut self) -> u32 {
        if self.random.random_bool(0.5) {
            self.random.random_range(0..SHARED)
        } else {
            own_keys(self.number).start + self.random.random_range(0..OWN)
        }
    }

    fn statement(&mut self, tag: &str) -> WorkloadStatement {
        let (key, code) = (self.key(), self.random.random_range(0..CODES));
        let (sql, write) = match self.random.random_range(0..100) {
            0..45 => (
                format!(
                    "INSERT INTO shop.t VALUES ({key}, '{tag}', 1) ON DUPLICATE KEY UPDATE v = '{tag}', n = n + 1"
                ),
                Some((key, Some(tag.to_owned()))),
            ),
            45..70 => (
                format!("UPDATE shop.t SET v = '{tag}', n = n + 1 WHERE id = {key}"),
                Some((key, Some(tag.to_owned()))),
            ),
            70..85 => (format!("DELETE FROM shop.t WHERE id = {key}"), Some((key, None))),
            85..95 => (
                format!(
                    "INSERT INTO shop.u VALUES ({key}, {code}, '{tag}') ON DUPLICATE KEY UPDATE v = '{tag}'"
                ),
                None,
            ),
            95..98 => (format!("UPDATE IGNORE shop.u SET code = {code} WHERE id = {key}"), None),
            _ => (format!("DELETE FROM shop.u WHERE code = {code}"), None),
        };
        WorkloadStatement { sql, write }
    }
}

/// Keys that the writer alone writes.
pub fn own_keys(number: u32) -> std::ops::Range<u32> {
    number * 1_000..number * 1_000 + OWN
}

struct WorkloadStatement {
    sql: String,
    /// Key of `shop.t` and its value afterwards, if the statement changes any row.
    write: Option<(u32, Option<String>)>,
}

async fn run(
    conn: &mut Conn,
    statements: &[WorkloadStatement],
    log_id: u64,
    tag: &str,
    writes: &mut Vec<(u32, Option<String>)>,
) -> WriteEnd {
    let log = format!("INSERT INTO shop.log VALUES ({log_id}, '{tag}')");
    let begin = ["START TRANSACTION".to_owned(), log];
    let texts = begin.iter().map(|sql| (sql.as_str(), &None));
    let texts = texts.chain(statements.iter().map(|statement| (statement.sql.as_str(), &statement.write)));
    for (sql, write) in texts {
        match conn.query_drop(sql).await {
            Ok(()) if conn.affected_rows() > 0 => {
                let Some((key, value)) = write else { continue };
                writes.retain(|(of, _)| of != key);
                writes.push((*key, value.clone()));
            }
            Ok(()) => {}
            Err(error) => return refused(conn, &error).await,
        }
    }
    match conn.query_drop("COMMIT").await {
        Ok(()) => WriteEnd::Committed,
        Err(error) if is_answer(&error) => WriteEnd::Refused,
        Err(_) => WriteEnd::Lost,
    }
}

/// Before its COMMIT a transaction without a connection is rolled back.
async fn refused(conn: &mut Conn, error: &mysql_async::Error) -> WriteEnd {
    if is_answer(error) && conn.query_drop("ROLLBACK").await.is_ok() {
        return WriteEnd::Refused;
    }
    WriteEnd::Lost
}

/// Returns whether the error is a normal reply. Error 1053 and similar ones mean that the server closes the
/// connection.
fn is_answer(error: &mysql_async::Error) -> bool {
    matches!(error, mysql_async::Error::Server(server) if !matches!(server.code, 1053 | 1077 | 1927))
}
