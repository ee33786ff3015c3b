//! Tests two sites that alter the same table at the same time.

use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, has_mysql};
use mysql_async::prelude::Queryable;
use weft_core::common::stop::StopCode;

use super::support::{
    TABLES, TWO_WAYS, assert_goes_on, both, holding, logged, take, wait_alike, wait_held, wait_hold,
    wait_settled,
};
use crate::pair::{Pair, wait_rows};
use crate::repair::assert_says;

on_both_flavours! {
    a_statement_gives_way_to_the_same_that_begins_once_it_is_judged
    a_script_that_begins_once_a_statement_is_judged_is_not_undone_by_it
    a_statement_that_the_target_is_running_itself_is_not_run_behind_that
    a_statement_is_held_behind_another_that_the_target_is_running_itself
}

/// A server takes it any number of times.
const ADD_INDEX: &str = "ALTER TABLE shop.t ADD INDEX (v)";
const WAITING: &str =
    "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE STATE = 'Waiting for table metadata lock'";

/// The statement of sh.main comes to bj.main while that is still at its own, which waits for a reader of `t`, and then ends.
async fn alter_at_both(Pair { sh, bj, .. }: &Pair, at_sh: &str, at_bj: &str) {
    let mut reader = bj.conn().await;
    reader.query_drop("BEGIN; SELECT * FROM shop.t").await.expect("it reads");
    tokio::join!(bj.execute(at_bj), async {
        wait_rows(bj, WAITING, &["1"]).await;
        sh.execute(at_sh).await;
        wait_rows(bj, WAITING, &["2"]).await;
        reader.query_drop("COMMIT").await.expect("it ends");
    });
}

async fn a_statement_that_the_target_is_running_itself_is_not_run_behind_that(flavour: Flavour) {
    let pair = Pair::of([flavour; 2], TABLES, TWO_WAYS).await;
    alter_at_both(&pair, ADD_INDEX, ADD_INDEX).await;
    assert_once_at_each(&pair, "ADD INDEX").await;
}

async fn a_statement_is_held_behind_another_that_the_target_is_running_itself(flavour: Flavour) {
    let pair = Pair::of([flavour; 2], TABLES, TWO_WAYS).await;
    alter_at_both(&pair, "ALTER TABLE shop.t DROP v", "ALTER TABLE shop.t CHANGE v old INT, ADD v INT").await;
    let held =
        wait_hold(&pair.deployment, "bj.main", StopCode::DdlNeedsApproval, "also altered at bj.main").await;
    assert_says(&held.why, &["CHANGE v old"]);
    assert_eq!(logged(&pair.bj, "DROP v").await, 0);
}

/// Runs a script at sh.main. At bj.main its first statement is judged, and waits for the transaction that is given.
async fn judged(Pair { sh, bj, .. }: &Pair, script: &str) -> mysql_async::Conn {
    assert_goes_on(sh, bj).await;
    let mut holder = bj.conn().await;
    // The record is the last thing before the statement.
    holder.query_drop("BEGIN; SELECT * FROM weft.ddl FOR UPDATE").await.expect("it is there");
    sh.execute(script).await;
    let records =
        "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE INFO LIKE 'REPLACE INTO weft.ddl%'";
    wait_rows(bj, records, &["1"]).await;
    holder
}

async fn assert_once_at_each(Pair { sh, bj, deployment }: &Pair, words: &str) {
    for server in [sh, bj] {
        wait_settled(server, words, "twin").await;
        assert_eq!(logged(server, words).await, 1);
    }
    wait_alike(deployment, &[sh, bj]).await;
}

async fn a_script_that_begins_once_a_statement_is_judged_is_not_undone_by_it(flavour: Flavour) {
    let pair = Pair::of([flavour; 2], TABLES, TWO_WAYS).await;
    let script = "ALTER TABLE shop.t ADD w INT; ALTER TABLE shop.t DROP w";
    let mut holder = judged(&pair, script).await;
    pair.bj.execute(script).await;
    holder.query_drop("COMMIT").await.expect("it ends");
    assert_once_at_each(&pair, "ADD w").await;
}

async fn a_statement_gives_way_to_the_same_that_begins_once_it_is_judged(flavour: Flavour) {
    let pair = Pair::of([flavour; 2], TABLES, TWO_WAYS).await;
    let mut holder = judged(&pair, ADD_INDEX).await;
    let mut reader = pair.bj.conn().await;
    reader.query_drop("BEGIN; SELECT * FROM shop.t").await.expect("it reads");
    tokio::join!(pair.bj.execute(ADD_INDEX), async {
        wait_rows(&pair.bj, WAITING, &["1"]).await;
        for conn in [&mut holder, &mut reader] {
            conn.query_drop("COMMIT").await.expect("it ends");
        }
    });
    assert_once_at_each(&pair, "ADD INDEX").await;
}

/// MySQL has the child to itself while it waits for the parent, so that a look at the child waits too.
#[tokio::test]
async fn a_statement_that_ends_while_its_table_is_looked_at_is_known_for_the_same() {
    if !has_mysql("a statement that ends while its table is looked at") {
        return;
    }
    let pair = Pair::of([Flavour::MySql; 2], &format!("{TABLES}; CREATE TABLE child LIKE t"), TWO_WAYS).await;
    let alter = "ALTER TABLE shop.child MODIFY v BIGINT, ADD FOREIGN KEY (id) REFERENCES shop.t (id)";
    alter_at_both(&pair, alter, alter).await;
    wait_settled(&pair.bj, "MODIFY v", "twin").await;
    pair.sh.execute("ALTER TABLE shop.child ADD w INT").await;
    wait_settled(&pair.bj, "ADD w", "ran").await;
}

#[tokio::test]
async fn the_same_change_in_other_words_holds_no_later_statement() {
    let pair = Pair::start(TABLES, TWO_WAYS).await;
    let Pair { sh, bj, deployment } = &pair;
    both(&pair, "pause").await;
    sh.execute("ALTER TABLE shop.t ADD w INT").await;
    bj.execute("ALTER TABLE shop.t ADD w INTEGER NULL").await;
    both(&pair, "resume").await;
    for server in [sh, bj] {
        wait_settled(server, "ADD w", "needless").await;
    }
    sh.execute("ALTER TABLE shop.t ADD later INT").await;
    wait_settled(bj, "ADD later", "ran").await;
    wait_alike(deployment, &[sh, bj]).await;
}

/// Nothing tells sh.main whether bj.main has done by hand what it skipped: its `ALTER` may mean other columns.
#[tokio::test]
async fn a_statement_that_was_left_out_holds_the_next_one_from_there_and_no_more() {
    let Pair { sh, bj, deployment } = &Pair::start(TABLES, &holding(TWO_WAYS)).await;
    let widen = "ALTER TABLE shop.t MODIFY v BIGINT";
    sh.execute(widen).await;
    take(deployment, "skip", &wait_held(deployment, "bj.main", "MODIFY v").await).await;
    wait_settled(bj, "MODIFY v", "skipped").await;
    bj.execute(&format!("SET sql_log_bin = 0; {widen}")).await;
    bj.execute("ALTER TABLE shop.t ADD w INT").await;
    let held = wait_held(deployment, "sh.main", "ADD w").await;
    assert_says(&held.why, &["bj.main has not run", widen]);
    take(deployment, "pass", &held).await;
    bj.execute("ALTER TABLE shop.t ADD later INT").await;
    wait_settled(sh, "ADD later", "ran").await;
    wait_alike(deployment, &[sh, bj]).await;
}
