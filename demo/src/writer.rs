//! Runs the demo's workload at one site, as an ordinary application that knows nothing of Weft.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use mysql_async::{Conn, Error};
use tokio::time::Instant;

use super::error::DemoError;
use super::servers;
use super::sites::SITES;
use super::workload::{self, ChangeKind, DemoStatement};
use weft_mysql::checked_query::CheckedQuery;

/// The number of connections for each site.
const SESSIONS: u64 = 4;
/// Transactions per second at each site. A laptop can sustain this rate while it runs both servers.
const PER_SECOND: u64 = 300;

const DUPLICATE_KEY: u16 = 1062;
/// Lock wait timeout, deadlock: <https://mariadb.com/kb/en/mariadb-error-code-reference/>.
const LOCK_ERRORS: [u16; 2] = [1205, 1213];

/// What a site wrote so far.
#[derive(Debug, Default)]
pub struct Counters {
    transactions: AtomicU64,
    inserted: AtomicU64,
    updated: AtomicU64,
    deleted: AtomicU64,
    refused: AtomicU64,
}

/// A reading of [`Counters`]. Rows are those of committed transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct WrittenCounts {
    pub transactions: u64,
    pub inserted: u64,
    pub updated: u64,
    pub deleted: u64,
    /// Transactions that were rolled back after a duplicate key, a lock wait timeout or a deadlock.
    pub refused: u64,
}

impl WrittenCounts {
    /// Changed rows.
    pub fn rows(&self) -> u64 {
        self.inserted + self.updated + self.deleted
    }
}

impl Counters {
    pub fn read(&self) -> WrittenCounts {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        WrittenCounts {
            transactions: read(&self.transactions),
            inserted: read(&self.inserted),
            updated: read(&self.updated),
            deleted: read(&self.deleted),
            refused: read(&self.refused),
        }
    }

    fn add(&self, committed: &WrittenCounts) {
        for (counter, count) in [
            (&self.transactions, committed.transactions),
            (&self.inserted, committed.inserted),
            (&self.updated, committed.updated),
            (&self.deleted, committed.deleted),
            (&self.refused, committed.refused),
        ] {
            counter.fetch_add(count, Ordering::Relaxed);
        }
    }
}

/// When and what to write.
#[derive(Debug, Clone, Copy)]
pub struct Timetable {
    pub seed: u64,
    /// Both sites start at the same instant, so that their deliberate conflicts coincide.
    pub begin: Instant,
    pub end: Instant,
}

/// Writes at a site until the end of the timetable.
pub async fn write(
    site: usize,
    port: u16,
    timetable: Timetable,
    counters: &Counters,
) -> Result<(), DemoError> {
    let sessions = (0..SESSIONS).map(|session| write_session(site, port, session, timetable, counters));
    futures::future::try_join_all(sessions).await.map(|_| ())
}

/// Runs every [`SESSIONS`]th transaction of the site on one connection.
async fn write_session(
    site: usize,
    port: u16,
    session: u64,
    timetable: Timetable,
    counters: &Counters,
) -> Result<(), DemoError> {
    let mut conn = servers::connect(SITES[site], port, "writing").await?;
    for number in (session..).step_by(SESSIONS as usize) {
        let due = timetable.begin + Duration::from_micros(number * 1_000_000 / PER_SECOND);
        if due.max(Instant::now()) >= timetable.end {
            break;
        }
        tokio::time::sleep_until(due).await;
        let statements = workload::transaction(timetable.seed, site, number);
        match commit(&mut conn, &statements).await {
            Ok(written) => counters.add(&written),
            Err(Error::Server(error)) if error.code == DUPLICATE_KEY || LOCK_ERRORS.contains(&error.code) => {
                let rolled_back = conn.query_drop("ROLLBACK").await;
                rolled_back.map_err(|cause| failed(site, cause))?;
                counters.add(&WrittenCounts { refused: 1, ..WrittenCounts::default() });
            }
            Err(cause) => return Err(failed(site, cause)),
        }
    }
    conn.disconnect().await.map_err(|cause| failed(site, cause))
}

fn failed(site: usize, cause: Error) -> DemoError {
    DemoError::Query { site: SITES[site], doing: "writing", cause }
}

async fn commit(conn: &mut Conn, statements: &[DemoStatement]) -> Result<WrittenCounts, Error> {
    let mut written = WrittenCounts { transactions: 1, ..WrittenCounts::default() };
    conn.query_drop("START TRANSACTION").await?;
    for statement in statements {
        conn.query_drop(&statement.sql).await?;
        let rows = conn.affected_rows();
        match statement.kind {
            ChangeKind::Insert => written.inserted += rows,
            ChangeKind::Update => written.updated += rows,
            ChangeKind::Delete => written.deleted += rows,
        }
    }
    conn.query_drop("COMMIT").await?;
    if written.rows() == 0 {
        // A transaction that changed no rows is not logged, so it is not counted.
        written.transactions = 0;
    }
    Ok(written)
}
