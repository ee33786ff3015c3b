//! Tests that a table is shown as unverified if rows in flight can make a statement's result differ between
//! the sites.

use cluster_tests::nodes::{Deployment, PATIENCE};
use cluster_tests::wait::wait_until;

use super::support::{ONE_WAY, TABLES, TWO_WAYS, both, pass, wait_held};
use crate::pair::{Pair, SH, wait_rows};

/// Waits until the table is marked, and a comparison that nobody asked for has found its difference.
async fn wait_found(deployment: &Deployment, table: &str) {
    wait_until(PATIENCE, &format!("{table} being unverified and different"), async || {
        let status = deployment.status(SH).await?;
        let is_marked = status.unverified.iter().any(|one| one.table == table);
        let differs = status.differences.iter().any(|one| one.table == table && one.rows > 0);
        (is_marked && differs)
            .then_some(())
            .ok_or(format!("{:?} {:?}", status.unverified, status.differences))
    })
    .await;
}

#[tokio::test]
async fn a_row_that_the_target_wrote_before_a_passed_truncate_is_found() {
    let Pair { sh, bj, deployment } = &Pair::start(TABLES, TWO_WAYS).await;
    sh.execute("TRUNCATE shop.t").await;
    wait_held(deployment, "bj.main", "TRUNCATE").await;
    bj.execute("INSERT INTO shop.t VALUES (1, 1)").await;
    wait_rows(sh, "SELECT id FROM shop.t", &["1"]).await;
    pass(deployment, "TRUNCATE").await;
    wait_found(deployment, "shop.t").await;
}

#[tokio::test]
async fn a_row_in_flight_while_its_column_is_converted_in_two_steps_is_found() {
    let create = "CREATE TABLE t (id INT PRIMARY KEY, name VARCHAR(9) CHARSET latin1)";
    let pair = Pair::start(create, &TWO_WAYS.replace("replicate", "stop")).await;
    let Pair { sh, bj, deployment } = &pair;
    both(&pair, "pause").await;
    bj.execute("INSERT INTO shop.t VALUES (1, 0xC3A9)").await;
    let convert = "USE shop; ALTER TABLE t MODIFY name VARBINARY(9); ALTER TABLE t MODIFY name VARCHAR(9) CHARSET utf8mb4";
    for server in [sh, bj] {
        server.execute(convert).await;
    }
    both(&pair, "resume").await;
    wait_found(deployment, "shop.t").await;
}

#[tokio::test]
async fn a_column_that_each_site_fills_from_its_clock_is_found_one_way() {
    let Pair { sh, bj, deployment } = &Pair::start(TABLES, &ONE_WAY.replace("replicate", "ignore")).await;
    for server in [sh, bj] {
        server.execute("ALTER TABLE shop.t ADD at DATETIME(6) DEFAULT NOW(6)").await;
    }
    wait_found(deployment, "shop.t").await;
}
