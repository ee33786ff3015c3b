//! Tests targets that have settings for native replication, such as skipped errors, which servers also apply
//! to replayed row events.

use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;

use crate::copy::weft;
use crate::pair::{BJ, ONE_WAY, Pair, wait_rows};
use crate::repair::assert_says;

on_both_flavours! {
    no_row_is_lost_at_a_target_that_skips_errors
}

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, v INT)";
const ROWS: &str = "SELECT * FROM shop.t ORDER BY id";

/// In the middle of one event a row is missing at the target, and one is in the way of the next.
async fn all_arrive_behind(pair: &Pair, at_target: &str) {
    pair.sh.execute("INSERT INTO shop.t VALUES (1, 0), (2, 0), (3, 0)").await;
    wait_rows(&pair.bj, ROWS, &["1|0", "2|0", "3|0"]).await;
    pair.bj
        .execute(&format!("DELETE FROM shop.t WHERE id = 2; INSERT INTO shop.t VALUES (4, 0); {at_target}"))
        .await;
    pair.sh.execute("UPDATE shop.t SET v = 1; INSERT INTO shop.t VALUES (4, 1), (5, 1)").await;
    wait_rows(&pair.bj, ROWS, &["1|1", "2|1", "3|1", "4|1", "5|1"]).await;
    pair.untroubled(BJ, "sh.main").await;
}

async fn started_with(flavour: Flavour, option: &str) -> Pair {
    let mut pair = Pair::with_of([flavour; 2], &[option], "", ONE_WAY).await;
    for server in [&pair.sh, &pair.bj] {
        server.execute(&format!("CREATE DATABASE shop; USE shop; {TABLE}")).await;
    }
    pair.deployment.start_all().await;
    pair
}

/// The server answered that all was well, and had left out the rest of each event.
async fn no_row_is_lost_at_a_target_that_skips_errors(flavour: Flavour) {
    let setting = if flavour.is_mariadb() { "slave_skip_errors" } else { "replica_skip_errors" };
    let pair = started_with(flavour, &format!("--{setting}=1032,1062")).await;
    all_arrive_behind(&pair, "DO 0").await;
    assert_says(
        &weft(&pair.deployment, "check", 0).await,
        &["warning  [no-replay] at bj.main", &format!("{setting} = 1032,1062")],
    );
}

/// MySQL keeps this and the next to its replication channels.
#[tokio::test]
async fn no_row_is_lost_at_a_target_that_is_made_idempotent_while_it_is_written() {
    all_arrive_behind(&Pair::start(TABLE, ONE_WAY).await, "SET GLOBAL slave_exec_mode = IDEMPOTENT").await;
}

#[tokio::test]
async fn no_row_goes_into_the_schema_that_a_target_rewrites_its_own_to() {
    let pair = started_with(Flavour::MariaDb, "--replicate-rewrite-db=shop->old").await;
    pair.bj.execute("CREATE DATABASE old; CREATE TABLE old.t LIKE shop.t").await;
    all_arrive_behind(&pair, "DO 0").await;
    assert_eq!(pair.bj.text("SELECT COUNT(*) FROM old.t").await, ["0"]);
}
