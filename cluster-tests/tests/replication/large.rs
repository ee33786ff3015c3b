//! Tests transactions that are too large for a node's memory, and that are therefore applied in parts.

use std::time::Instant;

use cluster_tests::nodes::{PATIENCE, run_program, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::process::MemoryWatch;
use cluster_tests::profile::is_quick_profile;
use cluster_tests::servers::{Flavour, Server};
use cluster_tests::wait::{wait_until, watch_for};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use weft_core::common::stop::StopCode;

use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, insert_many, wait_rows};

on_both_flavours! {
    a_large_transaction_two_ways_survives_a_kill_of_the_targets_node_half_way
    a_large_transaction_arrives_while_the_target_commits_large_ones_of_its_own
    one_transaction_with_a_row_in_each_of_thousands_of_tables_arrives
}

const TABLE: &str = "CREATE TABLE big (id INT PRIMARY KEY, v VARCHAR(40), w BIGINT)";
const ROWS: u64 = 200_000;
/// Memory of a node, whatever passes through it.
const MEMORY_MAX_MIB: u64 = 150;

fn assert_bounded(watches: &[MemoryWatch; 2]) {
    let held = watches.each_ref().map(MemoryWatch::most_mib);
    eprintln!("{held:?} MiB at most");
    assert!(held.iter().all(|held| *held < MEMORY_MAX_MIB), "{held:?} MiB");
}

/// A session of the target that holds a late row of the large transaction for a while, so that no machine is too fast.
pub struct Obstacle(Conn);

impl Obstacle {
    pub async fn at(target: &Server, table: &str, id: u64) -> Obstacle {
        let mut conn = target.conn().await;
        conn.query_drop(format!("BEGIN; INSERT INTO {table} (id) VALUES ({id})"))
            .await
            .expect("the row is not there");
        Obstacle(conn)
    }

    pub async fn remove(mut self) {
        self.0.query_drop("ROLLBACK").await.expect("the session is there");
    }
}

/// Waits until the large transaction is under way at the target, and has written more rows than this.
pub async fn wait_half_way(target: &Server, rows_min: u64) {
    let written = if target.flavour().is_mariadb() {
        "SELECT COALESCE(MAX(trx_rows_modified), 0) FROM information_schema.INNODB_TRX"
    } else {
        // It cannot list transactions while a statement runs whose text is no text: a replay's.
        "SELECT CAST(SUM(variable_value) AS UNSIGNED) FROM performance_schema.global_status WHERE variable_name IN \
         ('Innodb_rows_inserted', 'Innodb_rows_updated')"
    };
    watch_for(PATIENCE, "the target is amid the large transaction", async || {
        let rows = target.conn().await.query_first(written).await.map_err(|error| error.to_string())?;
        let rows: u64 = rows.unwrap_or_default();
        // MariaDB answers from memory to whoever asks more often than ten times a second.
        tokio::time::sleep(std::time::Duration::from_millis(150)).await;
        if rows > rows_min { Ok(()) } else { Err(format!("{rows} rows")) }
    })
    .await;
}

async fn passes_through_a_kill(flavour: Flavour, channels: &str) {
    let create = format!("{TABLE}; CREATE TABLE small (id INT PRIMARY KEY)");
    let mut pair = Pair::of([flavour; 2], &create, channels).await;
    let insert = insert_many(flavour, "shop.big", "seq, CONCAT('value ', seq), seq * 7", ROWS);
    let obstacle = Obstacle::at(&pair.bj, "shop.big", ROWS).await;
    pair.sh.execute(&format!("USE shop; {insert}; INSERT INTO small VALUES (1)")).await;
    wait_half_way(&pair.bj, ROWS / 4).await;
    pair.deployment.kill9(BJ);
    obstacle.remove().await;
    pair.sh.execute("INSERT INTO shop.small VALUES (2)").await;
    pair.deployment.start(BJ);
    let watches = [SH, BJ].map(|site| pair.deployment.process(site).watch_memory());
    wait_equal(&[&pair.sh, &pair.bj], &["shop.big", "shop.small"]).await;
    let rows: Vec<u64> = pair.bj.query("SELECT COUNT(*) FROM shop.big").await;
    assert_eq!(rows, [ROWS]);
    assert_bounded(&watches);
    pair.counted(BJ, "orders", |now| (now.transactions_applied, now.conflicts) == (3, 0)).await;
}

#[tokio::test]
async fn a_large_transaction_one_way_survives_a_kill_of_the_targets_node_half_way() {
    passes_through_a_kill(Flavour::MariaDb, ONE_WAY).await;
}

async fn a_large_transaction_two_ways_survives_a_kill_of_the_targets_node_half_way(flavour: Flavour) {
    passes_through_a_kill(flavour, BOTH_WAYS).await;
}

/// Waits until no direction is behind and these tables are the same at both sites.
async fn settle(pair: &Pair, tables: &[&str]) {
    wait_equal(&[&pair.sh, &pair.bj], tables).await;
    let config = pair.deployment.config();
    let (status, out, err) = run_program(&["verify", "--config", &config.display().to_string()]);
    assert_eq!(status, Some(0), "{out}{err}");
}

/// The other site continues with rows that the large transaction is about to bring: some before it gets
/// to them, some behind it, each of them newer than it.
#[tokio::test]
async fn the_other_site_writes_the_rows_of_a_large_transaction_while_it_is_applied() {
    let pair = Pair::start(TABLE, BOTH_WAYS).await;
    let watches = [SH, BJ].map(|site| pair.deployment.process(site).watch_memory());
    let rows = "USE shop; REPLACE INTO big SELECT seq, CONCAT('value ', seq), seq * 7 FROM seq_1_to_300000";
    let small = "USE shop; INSERT INTO big SELECT seq * 500, 'before', 0 FROM seq_1_to_600";
    let obstacle = Obstacle::at(&pair.bj, "shop.big", 299_999).await;
    futures::join!(pair.sh.execute(rows), pair.bj.execute(small));
    wait_half_way(&pair.bj, 50_000).await;
    obstacle.remove().await;
    let (mut sh, mut bj) = (pair.sh.conn().await, pair.bj.conn().await);
    bj.query_drop("SET innodb_lock_wait_timeout = 1").await.expect("MariaDB has it");
    for step in 0..60 {
        let id = 300_000 - step * 4_999;
        let change = match step % 3 {
            0 => format!("REPLACE INTO shop.big VALUES ({id}, 'bj', {step})"),
            1 => format!("DELETE FROM shop.big WHERE id = {id}"),
            _ => format!("UPDATE shop.big SET v = 'sh', w = {step} WHERE id = {id}"),
        };
        let (client, must_work) = if step % 3 == 2 { (&mut sh, true) } else { (&mut bj, false) };
        // What the large transaction has locked at bj waits for its end; the rest continues.
        let done = client.query_drop(change).await;
        assert!(done.is_ok() || !must_work, "{done:?}");
    }
    settle(&pair, &["shop.big"]).await;
    assert_bounded(&watches);
    let won: Vec<u64> = pair.bj.query("SELECT COUNT(*) FROM shop.big WHERE v = 'sh'").await;
    assert_eq!(won, [20], "what the source changed behind its large transaction is newest");
    let direction = pair.deployment.direction(BJ, "orders", "sh.main").await.expect("it runs");
    assert!(direction.conflicts > 0, "{direction:?}");
}

/// What a node may remember of a row that it captured: the ledger's entry, twice while a checkpoint of it is
/// written.
const LEDGER_BYTES: u64 = 2 * 42;
/// Most by which two runs of the same load differ: the allocator keeps some free memory in each of its heaps.
const NOISE_MIB: u64 = 24;

/// Whatever a node holds of a transaction until its end would show: the second has four times the rows. The
/// first one fills already what is bounded by bytes.
#[tokio::test]
async fn memory_does_not_grow_with_the_size_of_a_transaction() {
    const FEW: u64 = 150_000;
    let tables = ["few", "many"].map(|name| format!("CREATE TABLE {name} (id INT PRIMARY KEY, v CHAR(100))"));
    let pair = Pair::start(&tables.join("; "), &format!("{ONE_WAY}in_flight = \"8MiB\"\n")).await;
    let mut most = Vec::new();
    for (table, rows) in [("shop.few", FEW), ("shop.many", 4 * FEW)] {
        let watches = [SH, BJ].map(|site| pair.deployment.process(site).watch_memory());
        let insert = insert_many(Flavour::MariaDb, table, "seq, RPAD(seq, 100, '.')", rows);
        pair.sh.execute(&format!("USE shop; {insert}")).await;
        wait_rows(&pair.bj, &format!("SELECT COUNT(*) FROM {table}"), &[&rows.to_string()]).await;
        most.push(watches.each_ref().map(MemoryWatch::most_mib));
    }
    eprintln!("at most {most:?} MiB");
    let [few, many] = most[..] else { unreachable!("two transactions") };
    let remembered = (4 * FEW * LEDGER_BYTES) >> 20;
    assert!(many[SH] <= few[SH] + remembered + NOISE_MIB, "the source's node: {most:?} MiB");
    assert!(many[BJ] <= few[BJ] + NOISE_MIB, "the target's node, which remembers no rows: {most:?} MiB");
}

/// Each part waits, with its rows locked, until what the target committed before is known. One wait that took longer than
/// a small batch may wait had all parts written again from the first one on, for as long as the other site worked.
async fn a_large_transaction_arrives_while_the_target_commits_large_ones_of_its_own(flavour: Flavour) {
    let rows = insert_many(flavour, "busy", "seq, 0, REPEAT('.', 200)", 60_000);
    let create = format!("{TABLE}; CREATE TABLE busy (id INT PRIMARY KEY, v INT, more CHAR(200)); {rows}");
    let pair = Pair::of([flavour; 2], &create, &format!("{BOTH_WAYS}fence_timeout = \"5ms\"\n")).await;
    pair.sh
        .execute(&format!(
            "USE shop; {}",
            insert_many(flavour, "big", "seq, CONCAT('value ', seq), seq * 7", 120_000)
        ))
        .await;
    wait_until(3 * PATIENCE, "it arrives while the job continues", async || {
        let began = Instant::now();
        pair.bj.execute("UPDATE shop.busy SET v = v + 1").await;
        // The other site has to keep up in the end, on however busy a machine.
        tokio::time::sleep(2 * began.elapsed()).await;
        let arrived = pair.bj.text("SELECT id FROM shop.big WHERE id = 1").await;
        if arrived.is_empty() { Err("no row".to_owned()) } else { Ok(()) }
    })
    .await;
    let log = pair.deployment.log(BJ);
    assert!(!log.contains(StopCode::TransactionRestarted.as_str()), "{log}");
    settle(&pair, &["shop.big", "shop.busy"]).await;
}

/// The target took longer than a statement might, and the transaction was begun again for ever.
async fn one_transaction_with_a_row_in_each_of_thousands_of_tables_arrives(flavour: Flavour) {
    let tables = if is_quick_profile() { 500 } else { 5_000 };
    let each = |sql: &str, between: &str| {
        Vec::from_iter((0..tables).map(|n| sql.replace('#', &n.to_string()))).join(between)
    };
    let pair = Pair::of([flavour; 2], &each("CREATE TABLE t# (id INT PRIMARY KEY)", ";"), BOTH_WAYS).await;
    pair.sh.execute(&format!("BEGIN; {}; COMMIT", each("INSERT INTO shop.t# VALUES (#)", ";"))).await;
    wait_until(5 * PATIENCE, "it arrives", async || {
        let now = pair.deployment.direction(BJ, "orders", "sh.main").await?;
        if now.rows_applied == tables { Ok(()) } else { Err(format!("{now:?}")) }
    })
    .await;
    wait_equal(&[&pair.sh, &pair.bj], &[&each("shop.t#", ",")]).await;
}
