//! Tests the mass-delete guard, which holds a table that would lose too many rows.

use cluster_tests::nodes::{Deployment, PATIENCE};
use cluster_tests::servers::{Server, ServerOptions};
use cluster_tests::wait::wait_until;
use weft_actors::status::{HeldStatus, StatusReport};
use weft_core::common::stop::StopCode;

use super::support::{
    ONE_WAY, TABLES, TWO_WAYS, assert_goes_on, held, pass, take, wait_alike, wait_hold, weft, wide_table,
};
use crate::pair::{BOTH_WAYS, Pair, wait_rows};
use crate::repair::assert_says;

const FUSE: &str = "fuse = { share = '20%', rows = 100 }\n";
const COUNT: &str = "SELECT COUNT(*) FROM shop.big";

fn tables(rows: u64) -> String {
    format!("{TABLES}; {}", wide_table("big", rows))
}

/// Waits until so many deletes are held.
async fn wait_counted(deployment: &Deployment, rows: u64) -> HeldStatus {
    wait_until(PATIENCE, "the count of the deletes", async || {
        let all = held(deployment).await?;
        all.iter().map(|(_, one)| one).find(|one| one.rows == Some(rows)).cloned().ok_or(format!("{all:?}"))
    })
    .await
}

#[tokio::test]
async fn a_delete_of_all_rows_holds_its_table_alone_with_its_count_over_a_failover() {
    const ROWS: u64 = 6_000;
    let (sh, bj) = tokio::join!(Server::start(ServerOptions::new(11)), Server::start(ServerOptions::new(12)));
    for server in [&sh, &bj] {
        server.execute(&format!("CREATE DATABASE shop; USE shop; {}", tables(ROWS))).await;
    }
    // The guard works without DDL replication, so DDL still stops this channel.
    let channel = format!("{BOTH_WAYS}{FUSE}");
    let mut deployment = Deployment::clustered(&["sh", "bj"], 3, &[&sh, &bj], "", &channel);
    deployment.start_all().await;
    sh.execute("DELETE FROM shop.big; INSERT INTO shop.big VALUES (1, 0, '')").await;
    let before = wait_counted(&deployment, ROWS).await;
    assert_eq!(before.code, Some(StopCode::MassDelete));
    assert_says(&before.why, &["shop.big", "20% and 100"]);
    assert_goes_on(&sh, &bj).await;

    let applies = |report: StatusReport| report.channels.into_iter().find(|one| one.to == "bj.main");
    let node = applies(deployment.status(0).await.expect("it answers")).expect("it runs").node;
    deployment.kill9(deployment.sites.iter().position(|site| site.node == node).expect("it is one of them"));
    assert_goes_on(&sh, &bj).await;
    wait_until(PATIENCE, "another node's word", async || {
        let now = applies(deployment.status(0).await?)
            .filter(|now| now.node != node && now.held.iter().any(|one| one.rows.is_some()));
        now.map(drop).ok_or("none".to_owned())
    })
    .await;
    assert_eq!(wait_counted(&deployment, ROWS).await.number, before.number);
    assert_eq!(bj.text(COUNT).await, [ROWS.to_string()]);
    take(&deployment, "pass", &before).await;
    wait_rows(&bj, COUNT, &["1"]).await;
    wait_alike(&deployment, &[&sh, &bj]).await;
}

#[tokio::test]
async fn small_deletes_that_add_up_are_held_and_skipped_together_and_a_repair_brings_the_rows_back() {
    let Pair { sh, bj, deployment } = &Pair::start(&tables(1_000), &format!("{TWO_WAYS}{FUSE}")).await;
    let queue: String = (0..300)
        .map(|id| format!("INSERT INTO t VALUES ({id}, 0); DELETE FROM t WHERE id = {id};"))
        .collect();
    let deletes: String =
        (0..10).map(|at| format!("DELETE FROM big WHERE id <= {};", 70 * (at + 1))).collect();
    sh.execute(&format!("USE shop; {queue} {deletes} UPDATE big SET v = 0 WHERE id = 1000")).await;
    let held = wait_counted(deployment, 560).await;
    assert_eq!(
        (&held.tables[..], bj.text(COUNT).await),
        (&["shop.big".to_owned()][..], vec!["860".to_owned()])
    );
    assert_goes_on(sh, bj).await;
    take(deployment, "skip", &held).await;
    wait_rows(bj, "SELECT v FROM shop.big WHERE id = 1000", &["0"]).await;
    wait_until(PATIENCE, "the join", async || {
        let listed = weft(deployment, "held list", 0).await;
        (listed == "nothing is held\n").then_some(()).ok_or(listed)
    })
    .await;
    let repair = "repair orders --table shop.big --right bj.main --apply";
    assert_says(&weft(deployment, repair, 1).await, &["sh.main has a newer change"]);
    weft(deployment, &format!("{repair} --undo"), 0).await;
    assert_eq!([sh.text(COUNT).await, bj.text(COUNT).await], [["860"]; 2]);
}

#[tokio::test]
async fn one_way_it_counts_truncate_and_drop_as_all_rows() {
    let Pair { sh, bj, deployment } = &Pair::start(&tables(101), &format!("{ONE_WAY}{FUSE}")).await;
    sh.execute("USE shop; TRUNCATE big; DROP TABLE t").await;
    assert_eq!(
        wait_hold(deployment, "bj.main", StopCode::DdlNeedsApproval, "mass-delete guard").await.rows,
        Some(101)
    );
    assert_goes_on(sh, bj).await;
    wait_rows(bj, "SHOW TABLES IN shop", &["big", "free"]).await;
    pass(deployment, "TRUNCATE").await;
    wait_alike(deployment, &[sh, bj]).await;
}
