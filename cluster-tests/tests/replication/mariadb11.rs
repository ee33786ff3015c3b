//! Tests the binlog changes of MariaDB 11.4 and later. Events within a transaction have no end position, a
//! very large transaction becomes a binlog file of its own, an ALTER may be logged when it starts, and
//! updates and deletes omit generated columns.

use std::time::Duration;

use cluster_tests::nodes::{PATIENCE, run_program, wait_equal};
use cluster_tests::servers::Flavour;
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use weft_core::common::stop::StopCode;

use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, wait_rows};

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(250))";

/// The dump is repeatedly cut in the middle of large transactions. Each time it must resume at the position
/// that capture has computed.
#[tokio::test]
async fn every_row_of_mariadb11_arrives_once_though_the_dump_is_cut_amid_transactions() {
    if !Flavour::MariaDb11.is_there("the dump cut amid transactions") {
        return;
    }
    const ROUNDS: u64 = 6;
    let mut pair = Pair::of([Flavour::MariaDb11; 2], TABLE, ONE_WAY).await;
    for round in 0..ROUNDS {
        // About 2 MiB in 250 events.
        let rows = format!(
            "USE shop; INSERT INTO t SELECT {round} * 100000 + seq, REPEAT('x', 240) FROM seq_1_to_8000"
        );
        let cut = async {
            tokio::time::sleep(Duration::from_millis(15 * round)).await;
            let mut conn = pair.sh.conn().await;
            let dumps: Vec<u64> = conn
                .query("SELECT id FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'")
                .await
                .expect("the server answers");
            for dump in dumps {
                // It may have ended by itself.
                let _ = conn.query_drop(format!("KILL {dump}")).await;
            }
        };
        futures::join!(pair.sh.execute(&rows), cut);
        if round % 3 == 2 {
            pair.deployment.kill9(SH);
            pair.sh
                .execute(&format!(
                    "FLUSH BINARY LOGS; UPDATE shop.t SET v = 'cut' WHERE id % 100000 = {round}"
                ))
                .await;
            pair.deployment.start(SH);
        }
    }
    wait_rows(&pair.bj, "SELECT COUNT(*) FROM shop.t", &["48000"]).await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    pair.counted(BJ, "orders", |now| (now.transactions_applied, now.conflicts) == (ROUNDS + 2, 0)).await;
}

/// Its GTID event is filled up with zeros, so that the rows lie where the file had them already.
#[tokio::test]
async fn a_transaction_that_became_a_binlog_file_goes_both_ways_and_is_a_place_to_begin_behind() {
    if !Flavour::MariaDb11.is_there("a transaction that became a binlog file") {
        return;
    }
    let mut pair =
        Pair::with_of([Flavour::MariaDb11; 2], &["--binlog-large-commit-threshold=10M"], "", BOTH_WAYS).await;
    for server in [&pair.sh, &pair.bj] {
        server.execute(&format!("CREATE DATABASE shop; USE shop; {TABLE}")).await;
    }
    pair.deployment.start_all().await;
    let files = pair.sh.binlog_files().await.len();
    pair.sh.execute("USE shop; INSERT INTO t SELECT seq, REPEAT('s', 240) FROM seq_1_to_45000").await;
    assert_eq!(pair.sh.binlog_files().await.len(), files + 1, "the transaction is a file");
    pair.sh.execute("INSERT INTO shop.t VALUES (100000, 'behind')").await;
    wait_rows(&pair.bj, "SELECT v FROM shop.t WHERE id = 100000", &["behind"]).await;
    pair.bj.execute("USE shop; UPDATE t SET v = REPEAT('b', 250) WHERE id <= 22000").await;
    pair.bj.execute("INSERT INTO shop.t VALUES (100001, 'of bj')").await;
    wait_rows(&pair.sh, "SELECT v FROM shop.t WHERE id = 100001", &["of bj"]).await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    // The node restarts in that file, after the transaction.
    pair.deployment.kill9(SH);
    pair.sh.execute("DELETE FROM shop.t WHERE id = 7").await;
    pair.deployment.start(SH);
    wait_rows(&pair.bj, "SELECT COUNT(*) FROM shop.t", &["45001"]).await;
    let config = pair.deployment.config();
    let (status, out, err) = run_program(&["verify", "--config", &config.display().to_string()]);
    assert_eq!(status, Some(0), "{out}{err}");
}

#[tokio::test]
async fn an_alter_that_is_logged_in_two_phases_and_its_rows_pass() {
    if !Flavour::MariaDb11.is_there("an ALTER in two phases") {
        return;
    }
    let pair = Pair::of([Flavour::MariaDb11; 2], TABLE, BOTH_WAYS).await;
    let alter = "USE shop; SET binlog_alter_two_phase = ON; ALTER TABLE t ADD COLUMN w INT DEFAULT 5";
    pair.sh.execute(&format!("INSERT INTO shop.t VALUES (1, 'before'); {alter}")).await;
    pair.bj.execute(&format!("{alter}; INSERT INTO t VALUES (2, 'of bj', 6)")).await;
    pair.sh.execute("INSERT INTO shop.t VALUES (3, 'of sh', 7)").await;
    for server in [&pair.sh, &pair.bj] {
        let rows = ["1|before|5", "2|of bj|6", "3|of sh|7"];
        wait_rows(server, "SELECT * FROM shop.t ORDER BY id", &rows).await;
    }
}

const COMPUTED: &str = "CREATE TABLE c (id INT PRIMARY KEY, a INT, twice INT AS (a * 2) STORED, thrice INT AS (a * 3) VIRTUAL, \
                        KEY (twice), KEY (thrice), link TEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci UNIQUE)";

/// A target may do without a dropped column as without a generated one; but NULL in it is a value, and rows that fit the
/// target need no SQL, which fires its triggers.
#[tokio::test]
async fn null_arrives_in_a_column_that_the_source_has_dropped_since() {
    if !Flavour::MariaDb11.is_there("NULL in a column that was dropped since") {
        return;
    }
    let mut pair = Pair::of([Flavour::MariaDb11; 2], TABLE, ONE_WAY).await;
    // The source's node learns the table as it is now.
    pair.sh.execute("INSERT INTO shop.t VALUES (0, 'x')").await;
    wait_rows(&pair.bj, "SELECT id FROM shop.t", &["0"]).await;
    pair.deployment.terminate(BJ);
    pair.bj
        .execute(
            "SET sql_log_bin = 0; CREATE DATABASE own; CREATE TABLE own.fired (id INT PRIMARY KEY); CREATE TRIGGER shop.note \
             AFTER INSERT ON shop.t FOR EACH ROW INSERT INTO own.fired VALUES (NEW.id); SET sql_log_bin = 1",
        )
        .await;
    pair.sh
        .execute(
            "INSERT INTO shop.t VALUES (1, NULL), (2, 'a'), (3, 'b'); UPDATE shop.t SET v = NULL WHERE id = 2; \
             ALTER TABLE shop.t DROP v; INSERT INTO shop.t VALUES (4)",
        )
        .await;
    let has_read = async || {
        let log = pair.deployment.log(SH);
        if log.contains("table=shop.t columns=1") { Ok(()) } else { Err(log) }
    };
    wait_until(PATIENCE, "the source's node knows that the column is gone", has_read).await;
    pair.deployment.start(BJ);
    wait_rows(
        &pair.bj,
        "SELECT id, IFNULL(v, '-') FROM shop.t ORDER BY id",
        &["0|x", "1|-", "2|-", "3|b", "4|-"],
    )
    .await;
    assert_eq!(pair.bj.text("SELECT id FROM own.fired").await, ["4"], "only the last row has other columns");
}

/// NULL would stand for what nobody sent.
#[tokio::test]
async fn a_column_that_updates_leave_out_and_the_target_does_not_compute_stops_the_direction() {
    if !Flavour::MariaDb11.is_there("a column that the target does not compute") {
        return;
    }
    let create = "CREATE TABLE c (id INT PRIMARY KEY, a INT, twice INT AS (a * 2) STORED)";
    let pair = Pair::of([Flavour::MariaDb11; 2], create, ONE_WAY).await;
    pair.bj.execute("ALTER TABLE shop.c DROP twice, ADD twice INT").await;
    pair.sh.execute("INSERT INTO shop.c (id, a) VALUES (1, 1); UPDATE shop.c SET a = 2").await;
    pair.stop(StopCode::TableDiffers, &["column twice of shop.c"]).await;
    pair.bj.execute("ALTER TABLE shop.c DROP twice, ADD twice INT AS (a * 2) STORED").await;
    wait_rows(&pair.bj, "SELECT a, twice FROM shop.c", &["2|4"]).await;
}

/// MariaDB 10.11 keeps what it is given for such columns, in the table or in its indexes.
#[tokio::test]
async fn columns_that_updates_leave_out_are_computed_at_the_target() {
    if !Flavour::MariaDb11.is_there("columns that updates leave out") {
        return;
    }
    for other in [Flavour::MariaDb11, Flavour::MariaDb] {
        let mut pair = Pair::of([Flavour::MariaDb11, other], COMPUTED, BOTH_WAYS).await;
        let rows = "SELECT id, a, twice, thrice, link FROM shop.c ORDER BY id";
        pair.sh
            .execute("INSERT INTO shop.c (id, a, link) VALUES (1, 1, 'one'), (2, 2, 'two'), (3, 3, NULL)")
            .await;
        wait_rows(&pair.bj, rows, &["1|1|2|3|one", "2|2|4|6|two", "3|3|6|9|NULL"]).await;
        pair.sh.execute("UPDATE shop.c SET a = a + 10; DELETE FROM shop.c WHERE id = 2").await;
        wait_rows(&pair.bj, rows, &["1|11|22|33|one", "3|13|26|39|NULL"]).await;
        pair.bj.execute("UPDATE shop.c SET a = a + 10, link = CONCAT('bj', id)").await;
        // Neither side sees the other's change before it makes its own.
        wait_rows(&pair.sh, rows, &["1|21|42|63|bj1", "3|23|46|69|bj3"]).await;
        pair.deployment.kill9(SH);
        pair.deployment.kill9(BJ);
        pair.sh.execute("UPDATE shop.c SET link = 'same', a = 31 WHERE id = 1").await;
        // Versions have whole seconds, so the next write must be in a later second.
        tokio::time::sleep(Duration::from_millis(1_100)).await;
        pair.bj.execute("UPDATE shop.c SET link = 'SAME', a = 33 WHERE id = 3").await;
        pair.deployment.start_all().await;
        for server in [&pair.sh, &pair.bj] {
            wait_rows(server, rows, &["3|33|66|99|SAME"]).await;
            let by_index = "SELECT (SELECT COUNT(*) FROM shop.c FORCE INDEX (twice) WHERE twice > 0), \
                            (SELECT COUNT(*) FROM shop.c FORCE INDEX (thrice) WHERE thrice > 0)";
            assert_eq!(server.text(by_index).await, ["1|1"]);
            let checked = server.text("CHECK TABLE shop.c EXTENDED").await;
            assert_eq!(checked, ["shop.c|check|status|OK"]);
            let twice =
                server.conn().await.query_drop("INSERT INTO shop.c (id, link) VALUES (9, 'same')").await;
            assert!(twice.is_err(), "the key still knows the value");
        }
    }
}
