//! The application of the shard demo, which knows nothing of Weft. It keeps accounts on three shards, and moves money
//! between them.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::future::try_join_all;
use mysql_async::Conn;
use tokio::time::{Instant, sleep};
use weft_mysql::checked_query::CheckedQuery;

use crate::error::DemoError;
use crate::servers::connect;

pub const SHARDS: [&str; 3] = ["s1", "s2", "s3"];
const ACCOUNTS: u64 = 300;
const OPENING_BALANCE: u64 = 1_000;
pub const TOTAL: u64 = ACCOUNTS * OPENING_BALANCE;
pub const SUM: &str = "SELECT SUM(balance) FROM bank.accounts";
const CLIENTS: u64 = 4;
const PAUSE: Duration = Duration::from_millis(10);

/// What has happened so far.
#[derive(Debug, Default)]
pub struct BankCounters {
    pub transfers: AtomicU64,
    pub across_shards: AtomicU64,
    /// Reads of the total at the replica, those with a wrong result, and the last result.
    pub reads: AtomicU64,
    pub wrong: AtomicU64,
    pub last_total: AtomicU64,
}

fn shard_of(account: u64) -> usize {
    (account % SHARDS.len() as u64) as usize
}

fn failed(site: &'static str, doing: &'static str) -> impl Fn(mysql_async::Error) -> DemoError {
    move |cause| DemoError::Query { site, doing, cause }
}

async fn connect_all(ports: [u16; 3]) -> Result<Vec<Conn>, DemoError> {
    try_join_all(SHARDS.into_iter().zip(ports).map(|(name, port)| connect(name, port, "connecting"))).await
}

pub async fn open_accounts(ports: [u16; 3]) -> Result<(), DemoError> {
    for (shard, mut conn) in connect_all(ports).await?.into_iter().enumerate() {
        let own = (0..ACCOUNTS).filter(|account| shard_of(*account) == shard);
        let rows: Vec<String> = own.map(|account| format!("({account}, {OPENING_BALANCE})")).collect();
        let sql = format!(
            "CREATE DATABASE bank; CREATE TABLE bank.accounts (id INT PRIMARY KEY, balance BIGINT NOT NULL); \
             INSERT INTO bank.accounts VALUES {}",
            rows.join(", ")
        );
        conn.query_drop(sql).await.map_err(failed(SHARDS[shard], "opening the accounts"))?;
    }
    Ok(())
}

/// Moves money until `end`.
pub async fn move_money(ports: [u16; 3], end: Instant, counters: &BankCounters) -> Result<(), DemoError> {
    let client = |first: u64| async move {
        let mut conns = connect_all(ports).await?;
        let mut number = first;
        while Instant::now() < end {
            transfer(&mut conns, number, counters).await?;
            number += CLIENTS;
            sleep(PAUSE).await;
        }
        Ok::<(), DemoError>(())
    };
    try_join_all((1..=CLIENTS).map(client)).await.map(drop)
}

/// The accounts and the amount are derived from the transfer's number, which is also its XA id.
async fn transfer(conns: &mut [Conn], number: u64, counters: &BankCounters) -> Result<(), DemoError> {
    let mixed = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 16;
    let amount = (mixed / ACCOUNTS / ACCOUNTS % 50 + 1) as i64;
    let mut changes = [(mixed % ACCOUNTS, -amount), (mixed / ACCOUNTS % ACCOUNTS, amount)];
    // Accounts are locked in the order of their ids, because no server sees a deadlock that spans shards.
    changes.sort_unstable();
    let [(first, first_sql), (second, second_sql)] = changes.map(|(account, by)| {
        (shard_of(account), format!("UPDATE bank.accounts SET balance = balance + {by} WHERE id = {account}"))
    });
    let steps = if first == second {
        vec![(first, format!("BEGIN; {first_sql}; {second_sql}; COMMIT"))]
    } else {
        counters.across_shards.fetch_add(1, Relaxed);
        let xid = format!("'transfer-{number}'");
        let prepare = |sql| format!("XA START {xid}; {sql}; XA END {xid}; XA PREPARE {xid}");
        let commit = format!("XA COMMIT {xid}");
        vec![
            (first, prepare(first_sql)),
            (second, prepare(second_sql)),
            (first, commit.clone()),
            (second, commit),
        ]
    };
    for (shard, sql) in steps {
        conns[shard].query_drop(sql).await.map_err(failed(SHARDS[shard], "moving money"))?;
    }
    counters.transfers.fetch_add(1, Relaxed);
    Ok(())
}

/// Reads the total at the replica until `end`.
pub async fn watch_total(replica: u16, end: Instant, counters: &BankCounters) -> Result<(), DemoError> {
    let mut conn = connect("replica", replica, "connecting").await?;
    while Instant::now() < end {
        read_total(&mut conn, counters).await?;
        sleep(PAUSE / 2).await;
    }
    Ok(())
}

async fn read_total(conn: &mut Conn, counters: &BankCounters) -> Result<(), DemoError> {
    let total: Option<Option<i64>> =
        conn.query_first(SUM).await.map_err(failed("replica", "reading the total"))?;
    let total = u64::try_from(total.flatten().unwrap_or_default()).unwrap_or_default();
    counters.reads.fetch_add(1, Relaxed);
    counters.wrong.fetch_add(u64::from(total != TOTAL), Relaxed);
    counters.last_total.store(total, Relaxed);
    Ok(())
}

/// Whether the replica has exactly the accounts of all shards. It also reads the total once more.
pub async fn is_equal(ports: [u16; 3], replica: u16, counters: &BankCounters) -> Result<bool, DemoError> {
    const ROWS: &str = "SELECT id, balance FROM bank.accounts ORDER BY id";
    let mut expected: Vec<(u64, i64)> = Vec::new();
    for (name, mut conn) in SHARDS.into_iter().zip(connect_all(ports).await?) {
        expected
            .extend(conn.query::<(u64, i64), _>(ROWS).await.map_err(failed(name, "reading the accounts"))?);
    }
    expected.sort_unstable();
    let mut conn = connect("replica", replica, "connecting").await?;
    read_total(&mut conn, counters).await?;
    Ok(conn.query::<(u64, i64), _>(ROWS).await.map_err(failed("replica", "reading the accounts"))?
        == expected)
}
