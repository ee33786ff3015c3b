//! Tests one delete that cascades into very many rows. It must trigger the mass-delete guard and survive a
//! killed node.

use cluster_tests::nodes::PATIENCE;
use cluster_tests::servers::Flavour;
use cluster_tests::wait::{wait_until, watch_for};
use weft_core::common::stop::StopCode;

use crate::ddl::support::{self, assert_goes_on, take, wait_hold};
use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, insert_many, wait_rows};
use crate::repair::assert_says;

const MILLION: u64 = 1_000_000;

async fn trips_the_guard_and_survives_a_killed_node(channel: &str, rows: u64) {
    let tables = format!(
        "{}; CREATE TABLE child (id INT PRIMARY KEY, p INT, FOREIGN KEY (p) REFERENCES t (id) ON DELETE CASCADE); {}",
        support::TABLES,
        insert_many(Flavour::MariaDb, "child", "seq, IF(seq = 1, -2, -1)", rows)
    );
    let mut pair = Pair::start(&tables, &format!("{channel}fuse = {{ share = '20%', rows = 100 }}\n")).await;
    pair.sh.execute("DELETE FROM shop.t WHERE id = -2").await;
    let count = "SELECT (SELECT COUNT(*) FROM shop.t), COUNT(*) FROM shop.child";
    let before = format!("1|{}", rows - 1);
    wait_rows(&pair.bj, count, &[&before]).await;

    pair.sh.execute("DELETE FROM shop.t").await;
    let held = wait_hold(&pair.deployment, "bj.main", StopCode::MassDelete, "shop.child").await;
    assert_says(&held.why, &["shop.t"]);
    assert_goes_on(&pair.sh, &pair.bj).await;
    assert_eq!(pair.bj.text(count).await, [before]);
    take(&pair.deployment, "pass", &held).await;
    // A smaller cascade may be over between two looks.
    if rows == MILLION {
        watch_for(PATIENCE * 3, "the cascade is under way", async || {
            let sql = "SELECT trx_rows_modified FROM information_schema.innodb_trx";
            // The server refreshes this table only if nobody has read it for 100 ms.
            pair.bj.execute("DO SLEEP(0.2)").await;
            let written: Vec<u64> = pair.bj.query(sql).await;
            if written.iter().any(|rows| *rows > 10_000) { Ok(()) } else { Err(format!("{written:?}")) }
        })
        .await;
    }
    pair.deployment.kill9(BJ);
    pair.deployment.start(BJ);
    wait_until(PATIENCE * (1 + 5 * rows / MILLION) as u32, "the cascade is committed", async || {
        let left = pair.bj.text("SELECT id FROM shop.t").await;
        if left.is_empty() { Ok(()) } else { Err(format!("{left:?}")) }
    })
    .await;
    // Two ways, the cascaded rows go back to sh, and must not hold anything there.
    if channel == BOTH_WAYS {
        pair.bj.execute("INSERT INTO shop.t VALUES (1, 1); INSERT INTO shop.child VALUES (-1, 1)").await;
        wait_until(PATIENCE * (1 + 5 * rows / MILLION) as u32, "a later child arrives", async || {
            let found = pair.sh.text("SELECT p FROM shop.child WHERE id = -1").await;
            if found == ["1"] { Ok(()) } else { Err(format!("{:?}", pair.deployment.status(0).await)) }
        })
        .await;
    }
    for server in [&pair.sh, &pair.bj] {
        assert_eq!(server.text("SELECT COUNT(*) FROM shop.child WHERE id > 0").await, ["0"]);
    }
}

#[tokio::test]
async fn one_way_a_large_cascade_trips_the_mass_delete_guard_and_survives_a_killed_node() {
    trips_the_guard_and_survives_a_killed_node(ONE_WAY, 20_000).await;
}

#[tokio::test]
async fn two_ways_a_large_cascade_trips_the_mass_delete_guard_and_survives_a_killed_node() {
    trips_the_guard_and_survives_a_killed_node(BOTH_WAYS, 20_000).await;
}

#[tokio::test]
async fn slow_one_way_a_cascade_into_a_million_rows_survives_a_killed_node() {
    trips_the_guard_and_survives_a_killed_node(ONE_WAY, MILLION).await;
}

#[tokio::test]
async fn slow_two_ways_a_cascade_into_a_million_rows_survives_a_killed_node() {
    trips_the_guard_and_survives_a_killed_node(BOTH_WAYS, MILLION).await;
}
