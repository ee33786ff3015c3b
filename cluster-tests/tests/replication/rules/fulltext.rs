//! Tests tables with a FULLTEXT index when the applier writes rows, rolls back to a savepoint, and writes
//! them again.

use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;

use crate::pair::{insert_many, wait_rows};
use crate::rules::merge::logs_generated;
use crate::rules::support::Pair;

on_both_flavours! {
    the_server_outlives_a_part_that_is_written_twice
    a_merged_row_that_was_rehearsed_is_still_found
}

const FOUND: &str = "SELECT id FROM shop.f WHERE MATCH (words) AGAINST ('apple') ORDER BY id";

async fn the_server_outlives_a_part_that_is_written_twice(flavour: Flavour) {
    let rows = insert_many(flavour, "t", "seq, seq, 0, REPEAT('x', 900)", 3_000);
    let create = format!(
        "CREATE TABLE f (id INT PRIMARY KEY, words TEXT, FULLTEXT (words)); INSERT INTO f VALUES (1, 'apple'), (2, 'apple'); \
         CREATE TABLE t (id INT PRIMARY KEY, code INT UNIQUE, n INT, pad TEXT); {rows}"
    );
    let mut pair = Pair::of(flavour, &create, &["shop.*"], "").await;
    // So its delete is a statement of its own, and does not fail with the duplicate.
    let by_sql = "ALTER TABLE f MODIFY words MEDIUMTEXT";
    let large = "BEGIN; DELETE FROM f WHERE id = 1; UPDATE t SET n = 1, code = IF(id = 1, 0, code) WHERE id <> 2; COMMIT";
    pair.apart(&[(3, large)], &[(1, by_sql), (1, "UPDATE t SET code = 0 WHERE id = 2")]).await;
    pair.deployment.start_all().await;
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, "SELECT COUNT(*), SUM(n) FROM shop.t", &["2999|2999"]).await;
        wait_rows(server, FOUND, &["2"]).await;
    }
}

/// Rows 1 and 3 are merged to the values of rows 2 and 4.
async fn a_merged_row_that_was_rehearsed_is_still_found(flavour: Flavour) {
    if !logs_generated(flavour).await {
        return;
    }
    let create = "CREATE TABLE f (id INT PRIMARY KEY, n INT NOT NULL, twice INT AS (2 * n) STORED UNIQUE, \
                  words VARCHAR(9) DEFAULT 'apple', FULLTEXT (words)); \
                  INSERT INTO f (id, n) VALUES (1, 0), (2, 3), (3, 10), (4, 13)";
    let mut pair = Pair::of(flavour, create, &["shop.f"], "conflict = 'merge'\nsums = ['shop.f.n']").await;
    let add = |amount| format!("UPDATE f SET n = n + {amount} WHERE id IN (1, 3)");
    pair.apart(&[(1, &add(1))], &[(3, &add(2))]).await;
    pair.deployment.start_all().await;
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, "SELECT id, n FROM shop.f ORDER BY id", &["1|3", "3|13"]).await;
        wait_rows(server, FOUND, &["1", "3"]).await;
    }
}
