//! Tests the advice for a table that is held, or that blocks the other tables of its direction.

use cluster_tests::nodes::PATIENCE;
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use weft_core::common::stop::StopCode;

use crate::copy::{edit, ended, weft};
use crate::ddl::support::{
    TABLES, assert_goes_on, holding, pass, take, wait_alike, wait_held, wait_hold, wait_settled, wide_table,
};
use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, wait_rows};
use crate::repair::assert_says;
use crate::statements::command;

pub async fn copy_again(pair: &Pair, table: &str) {
    pair.untroubled(BJ, "sh.main").await;
    command(pair, &format!("copy start orders --to bj.main --table {table} --right sh.main"));
    ended(&pair.deployment).await;
}

#[tokio::test]
async fn with_another_ddl_the_other_tables_go_on_and_what_does_not_fit_can_be_skipped() {
    let pair = Pair::start(TABLES, ONE_WAY).await;
    let Pair { sh, bj, deployment } = &pair;
    bj.execute("ALTER TABLE shop.t MODIFY v TINYINT").await;
    sh.execute(
        "USE shop; INSERT INTO t VALUES (1, 1000); INSERT INTO t VALUES (2, 2); CREATE TABLE new LIKE free; \
         INSERT INTO new VALUES (1, 1); INSERT INTO new VALUES (2, 2); INSERT INTO free VALUES (1, 1)",
    )
    .await;
    pair.stop(StopCode::ValueDoesNotFit, &["with ddl = \"replicate\" or \"ignore\" in the channel"]).await;
    edit(deployment, "[channels.orders]\n", "[channels.orders]\nddl = \"ignore\"\n");
    weft(deployment, "apply", 0).await;
    wait_rows(bj, "SELECT id FROM shop.free", &["1"]).await;

    for (table, skips) in [("shop.t", "without this change"), ("shop.new", "rows of shop.new")] {
        let held = wait_held(deployment, "bj.main", table).await;
        assert_says(held.skip.as_deref().unwrap_or_default(), &[skips]);
        take(deployment, "skip", &held).await;
    }
    wait_rows(bj, "SELECT id FROM shop.t WHERE id > 0", &["2"]).await;
    wait_rows(bj, "SELECT COUNT(*) FROM weft.line", &["0"]).await;
    bj.execute("ALTER TABLE shop.t MODIFY v INT; CREATE TABLE shop.new LIKE shop.free").await;
    weft(deployment, "repair orders --apply", 0).await;
    wait_alike(deployment, &[sh, bj]).await;
}

#[tokio::test]
async fn what_is_advised_of_a_statement_that_the_target_refuses_has_it_run() {
    let channel = holding(&format!("{BOTH_WAYS}ddl = \"replicate\"\n"));
    let notes = "CREATE TABLE notes (id INT PRIMARY KEY, v TEXT); INSERT INTO notes VALUES (1, 'a')";
    let mut pair = Pair::servers(&format!("{TABLES}; {notes}"), "", &channel).await;
    let grant = "GRANT CREATE, ALTER, DROP, INDEX, REFERENCES";
    for server in [&pair.sh, &pair.bj] {
        server.execute(&format!("{}; {grant} ON shop.* TO weft@'%'", super::servers::ACCOUNT)).await;
    }
    edit(&pair.deployment, "//root@", "//weft:p@");
    pair.deployment.start_all().await;
    let Pair { sh, bj, deployment } = &pair;
    bj.execute("REVOKE ALTER ON shop.* FROM weft@'%'").await;
    sh.execute("ALTER TABLE shop.t ADD w INT").await;
    wait_hold(deployment, "bj.main", StopCode::DdlFailed, grant).await;
    bj.execute(&format!("{grant} ON shop.* TO weft@'%'")).await;
    wait_settled(bj, "ADD w", "ran").await;

    bj.execute("SET sql_log_bin = 0; INSERT INTO shop.t (id, w) VALUES (1, 7), (2, 7)").await;
    sh.execute("ALTER TABLE shop.t ADD UNIQUE (w)").await;
    wait_hold(deployment, "bj.main", StopCode::DdlFailed, "Duplicate entry").await;
    bj.execute("SET sql_log_bin = 0; DELETE FROM shop.t WHERE w = 7").await;
    wait_settled(bj, "ADD UNIQUE", "ran").await;

    sh.execute("ALTER TABLE shop.notes ADD FULLTEXT (v)").await;
    pass(deployment, "would block writes").await;
    wait_alike(deployment, &[sh, bj]).await;
}

/// Without `ddl`, only the mass-delete guard holds tables. A later statement on such a table stops no other
/// table.
#[tokio::test]
async fn a_statement_about_a_table_that_the_fuse_holds_is_run_by_hand_and_skipped() {
    let channel = format!("{BOTH_WAYS}fuse = {{ share = '20%', rows = 100 }}\n");
    let Pair { sh, bj, deployment } =
        &Pair::start(&format!("{TABLES}; {}", wide_table("big", 500)), &channel).await;
    sh.execute("USE shop; DELETE FROM big WHERE id > 100").await;
    let deletes = wait_hold(deployment, "bj.main", StopCode::MassDelete, "shop.big").await;
    sh.execute("USE shop; TRUNCATE big; INSERT INTO big VALUES (1, 1, 'new')").await;
    take(deployment, "pass", &deletes).await;
    let statement = wait_hold(deployment, "bj.main", StopCode::DdlNotReplicated, "SET sql_log_bin = 0").await;
    assert_goes_on(sh, bj).await;
    bj.execute("SET sql_log_bin = 0; TRUNCATE shop.big; SET sql_log_bin = 1").await;
    take(deployment, "skip", &statement).await;
    wait_alike(deployment, &[sh, bj]).await;
}

#[tokio::test]
async fn an_interrupted_swap_of_like_tables_is_run_by_hand_and_skipped() {
    let tables = format!("{TABLES}; CREATE TABLE u LIKE t; INSERT INTO u VALUES (1, 1)");
    let mut pair = Pair::start(&tables, &format!("{ONE_WAY}ddl = 'replicate'\n")).await;
    let mut reader = pair.bj.conn().await;
    reader.query_drop("BEGIN; SELECT * FROM shop.t").await.expect("it answers");
    let swap = "USE shop; RENAME TABLE t TO x, u TO t, x TO u";
    pair.sh.execute(&format!("{swap}; INSERT INTO t VALUES (2, 2)")).await;
    let number = wait_hold(&pair.deployment, "bj.main", StopCode::DdlFailed, "in use at bj.main")
        .await
        .number
        .expect("it waits");
    assert_says(&weft(&pair.deployment, &format!("held pass {number}"), 1).await, &["in use at bj.main"]);
    let running = "SELECT ID FROM information_schema.PROCESSLIST WHERE STATE LIKE '%metadata lock' AND INFO LIKE '%RENAME%'";
    wait_until(PATIENCE, "the node is frozen amid the statement", async || {
        pair.deployment.process(BJ).freeze();
        if pair.bj.text(running).await.is_empty() {
            pair.deployment.process(BJ).thaw();
            return Err("it does not run".to_owned());
        }
        Ok(())
    })
    .await;
    pair.deployment.kill9(BJ);
    wait_rows(&pair.bj, running, &[]).await;
    reader.query_drop("COMMIT").await.expect("it answers");
    pair.deployment.start(BJ);
    let held = wait_hold(&pair.deployment, "bj.main", StopCode::DdlUnrunnable, "interrupted").await;
    assert_says(&held.why, &["SET sql_log_bin = 0"]);
    pair.bj.execute(&format!("SET sql_log_bin = 0; {swap}")).await;
    take(&pair.deployment, "skip", &held).await;
    wait_alike(&pair.deployment, &[&pair.sh, &pair.bj]).await;
}
