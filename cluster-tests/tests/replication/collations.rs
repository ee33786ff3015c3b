//! Tests keys in collations that Weft does not support, and keys whose collation differs between two servers.

use cluster_tests::nodes::wait_equal;
use cluster_tests::servers::{Flavour, Server};
use weft_actors::status::ChannelState;
use weft_core::common::stop::StopCode;

use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, wait_rows};

/// A table whose key is a text of this collation.
fn table(collation: &str) -> String {
    format!("CREATE TABLE k (name VARCHAR(20) CHARACTER SET utf8mb4 COLLATE {collation} PRIMARY KEY, n INT)")
}

/// Gives the key another collation.
fn alter(collation: &str) -> String {
    format!("ALTER TABLE shop.k MODIFY name VARCHAR(20) CHARACTER SET utf8mb4 COLLATE {collation}")
}

/// A collation for which Weft cannot compute collation keys.
const STRANGE: &str = "utf8mb4_german2_ci";

/// The same row had two hashes: each site decided it without the other's versions.
#[tokio::test]
async fn a_two_way_key_that_is_compared_otherwise_at_the_target_stops_until_both_are_alike() {
    let pair = Pair::start(&table("utf8mb4_bin"), BOTH_WAYS).await;
    pair.bj.execute(&alter("utf8mb4_general_ci")).await;
    pair.sh.execute("INSERT INTO shop.k VALUES ('a', 1), ('b', 2)").await;
    pair.stop(
        StopCode::KeyDiffers,
        &[
            "bj.main",
            "shop.k",
            "column name",
            "utf8mb4_general_ci at the target",
            "utf8mb4_bin at the source",
        ],
    )
    .await;
    pair.bj.execute(&alter("utf8mb4_bin")).await;
    pair.state(ChannelState::Running).await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.k"]).await;
    assert_eq!(pair.bj.text("SELECT COUNT(*) FROM shop.k").await, ["2"]);
}

/// Deletes and inserts of one row, each time spelled otherwise. In shards of their own an insert met the
/// row that its delete had not taken away yet, and became the update of a row that then went.
#[tokio::test]
async fn one_way_a_row_under_two_spellings_arrives_in_order_though_its_key_is_not_weighed() {
    let rows = format!("{ONE_WAY}shards = 8\nconsistency = \"row\"\n");
    let mut pair = Pair::servers(&table(STRANGE), "", &rows).await;
    pair.deployment.start_all().await;
    let write = async |server: &Server| {
        let mut conn = server.conn().await;
        for round in 0..60 {
            let mut sql = String::new();
            for letter in 'a'..='l' {
                let [old, new] = if round % 2 == 0 {
                    [letter, letter.to_ascii_uppercase()]
                } else {
                    [letter.to_ascii_uppercase(), letter]
                };
                sql += &format!(
                    "DELETE FROM shop.k WHERE name = '{old}'; INSERT INTO shop.k VALUES ('{new}', {round});"
                );
            }
            mysql_async::prelude::Queryable::query_drop(&mut conn, sql).await.expect("written");
        }
    };
    write(&pair.sh).await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.k"]).await;
    assert_eq!(pair.bj.text("SELECT COUNT(*) FROM shop.k").await, ["12"]);
}

/// MariaDB 11.8 as it comes: every unique key over a text has this collation, and was refused two ways.
#[tokio::test]
async fn a_unique_text_of_mariadb11s_default_collation_is_one_value_however_it_is_spelled_at_each_site() {
    if !Flavour::MariaDb11.is_there("a unique text of MariaDB 11.8's default collation") {
        return;
    }
    let table = "CREATE TABLE t (id INT PRIMARY KEY, name VARCHAR(40), UNIQUE (name))";
    let mut pair = Pair::of([Flavour::MariaDb11; 2], table, BOTH_WAYS).await;
    let collation = "SELECT collation_name FROM information_schema.columns WHERE table_name = 't' AND column_name = 'name'";
    assert_eq!(pair.sh.text(collation).await, ["utf8mb4_uca1400_ai_ci"]);
    pair.deployment.kill9(SH);
    pair.deployment.kill9(BJ);
    pair.sh.execute("INSERT INTO shop.t VALUES (1, 'Straße'), (3, 'เก')").await;
    pair.bj.execute("INSERT INTO shop.t VALUES (2, 'STRASSE '), (4, 'ไป')").await;
    pair.deployment.start_all().await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    wait_rows(&pair.sh, "SELECT COUNT(*) FROM shop.t", &["3"]).await;
    wait_rows(&pair.bj, "SELECT COUNT(*) FROM shop.t WHERE id < 3", &["1"]).await;
}
