//! Tests held-table queues: which tables wait together, how the other tables are affected, and that no change
//! is lost between the queues.

use std::time::{Duration, Instant};

use cluster_tests::nodes::{PATIENCE, wait_equal};
use cluster_tests::servers::Flavour;
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use weft_core::common::stop::StopCode;

use super::support::{
    Application, ONE_WAY, TABLES, TWO_WAYS, assert_goes_on, holding, pass, take, wait_alike, wait_held,
    wait_hold, wait_settled, weft, wide_table,
};
use crate::pair::{BJ, Pair, insert_many, wait_rows};
use crate::repair::assert_says;

#[tokio::test]
async fn a_table_that_does_not_fit_waits_alone_and_catches_up_by_itself() {
    let channel = TWO_WAYS.replace("replicate", "ignore");
    let Pair { sh, bj, deployment } = &Pair::start(TABLES, &channel).await;
    let many = insert_many(Flavour::MariaDb, "new", "seq, seq, REPEAT('x', 1000)", 6_000);
    let new = wide_table("new", 0);
    sh.execute(&format!(
        "USE shop; {new}; TRUNCATE t; BEGIN; INSERT INTO t VALUES (1, 1); {many}; COMMIT; UPDATE new SET v = 0 WHERE id = 1"
    ))
    .await;
    let held = wait_hold(deployment, "bj.main", StopCode::TableMissing, "shop.new").await;
    assert_eq!((&held.tables[..], &held.pass), (&["shop.new".to_owned()][..], &None));
    assert_says(
        &weft(deployment, &format!("held pass {}", held.number.expect("it waits")), 1).await,
        &["cannot be passed"],
    );
    wait_rows(bj, "SELECT id FROM shop.t ORDER BY id", &["-2", "-1", "1"]).await;
    assert_eq!(
        bj.text("SELECT incoming FROM weft.conflict WHERE verdict = 'skipped'").await,
        ["ignored: TRUNCATE t"]
    );
    let status = deployment.direction(BJ, "orders", "sh.main").await.expect("it answers");
    assert!(status.watermark < held.scn, "{status:?} says that all is applied");
    bj.execute(&format!("USE shop; {new}; DELETE FROM t WHERE id < 0")).await;
    wait_rows(bj, "SELECT COUNT(*), MIN(v) FROM shop.new", &["6000|0"]).await;
    sh.execute("SET binlog_format = STATEMENT; DELETE FROM shop.t").await;
    take(
        deployment,
        "skip",
        &wait_hold(deployment, "bj.main", StopCode::RowsNotLogged, "binlog_format").await,
    )
    .await;
    bj.execute("DELETE FROM shop.t").await;
    wait_rows(bj, "SELECT COUNT(*) FROM weft.line", &["0"]).await;
    wait_equal(&[sh, bj], &["shop.t", "shop.new"]).await;
}

#[tokio::test]
async fn a_statement_about_tables_of_several_lines_waits_for_all_and_foreign_keys_keep_tables_together() {
    let create = format!(
        "{TABLES}; CREATE TABLE a LIKE t; CREATE TABLE b LIKE t; CREATE TABLE child (id INT PRIMARY KEY, FOREIGN KEY (id) \
         REFERENCES a (id)); INSERT INTO a VALUES (9, 9); INSERT INTO b VALUES (9, 9)"
    );
    let Pair { sh, bj, deployment } = &Pair::start(&create, &holding(TWO_WAYS)).await;
    sh.execute(
        "USE shop; ALTER TABLE a MODIFY v BIGINT; ALTER TABLE b MODIFY v SMALLINT; INSERT INTO a VALUES (1, 1); \
         INSERT INTO child VALUES (1); INSERT INTO b VALUES (2, 2); \
         CREATE TABLE c (id INT PRIMARY KEY, b INT, FOREIGN KEY (id) REFERENCES a (id), FOREIGN KEY (b) REFERENCES b (id)); \
         INSERT INTO c VALUES (1, 2)",
    )
    .await;
    assert_eq!(pass(deployment, "v BIGINT").await.tables, ["shop.a", "shop.child"]);
    wait_rows(bj, "SELECT id FROM shop.child", &["1"]).await;
    assert_goes_on(sh, bj).await;
    assert_eq!(bj.text("SHOW TABLES IN shop LIKE 'c'").await, [""; 0]);
    pass(deployment, "v SMALLINT").await;
    wait_settled(bj, "TABLE c", "ran").await;
    wait_alike(deployment, &[sh, bj]).await;
}

#[tokio::test]
async fn ordered_commits_wait_together_for_a_held_table() {
    let channel = format!("{ONE_WAY}consistency = 'ordered'\n");
    let pair = Pair::start(TABLES, &channel).await;
    pair.bj.execute("CREATE TABLE shop.u LIKE shop.t").await;
    pair.sh.execute("USE shop; RENAME TABLE t TO u; INSERT INTO free VALUES (1, 1)").await;
    assert_eq!(wait_held(&pair.deployment, "bj.main", "RENAME").await.tables, ["*.*"]);
    assert_eq!(pair.bj.text("SELECT id FROM shop.free").await, [""; 0]);
    weft(&pair.deployment, "channel rewind orders --to bj.main --since 1-1-1", 1).await;
    pair.bj.execute("USE shop; RENAME TABLE u TO gone, t TO u; DROP TABLE gone").await;
    take(&pair.deployment, "skip", &wait_held(&pair.deployment, "bj.main", "RENAME").await).await;
    wait_alike(&pair.deployment, &[&pair.sh, &pair.bj]).await;
}

/// Alone on its machine: see the configuration of the test runner.
#[tokio::test]
async fn a_table_that_is_held_or_altered_for_long_delays_the_others_by_less_than_two_seconds() {
    let Pair { sh, bj, deployment } = &Pair::start(TABLES, &holding(TWO_WAYS)).await;
    let application = Application::start(sh, &["t"]);
    let mut reader = bj.conn().await;
    let (began, mut longest) = (Instant::now(), Duration::ZERO);
    let changes = async {
        reader.query_drop("BEGIN; SELECT * FROM shop.t").await.expect("it reads");
        sh.execute("ALTER TABLE shop.t ADD w INT; ALTER TABLE shop.t MODIFY v BIGINT").await;
        let locked = wait_hold(deployment, "bj.main", StopCode::DdlFailed, "in use at bj.main").await;
        reader.disconnect().await.expect("it ends");
        take(deployment, "pass", &locked).await;
        pass(deployment, "MODIFY").await;
        wait_until(PATIENCE, "the join", async || {
            (bj.text("SELECT id FROM weft.line").await.is_empty()).then_some(()).ok_or("a line".to_owned())
        })
        .await;
    };
    let measures = async {
        loop {
            let written = Instant::now();
            assert_goes_on(sh, bj).await;
            longest = longest.max(written.elapsed());
        }
    };
    tokio::select! { () = changes => {}, () = measures => {} }
    println!("in {:?} another table was delayed by {longest:?} at most", began.elapsed());
    assert!(longest < Duration::from_secs(2), "{longest:?}");
    application.finish(&[bj]).await;
    wait_alike(deployment, &[sh, bj]).await;
}
