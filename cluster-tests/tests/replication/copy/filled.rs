//! Tests copies between sites that both have rows already, or that write rows during the copy.

use cluster_tests::nodes::wait_equal;
use cluster_tests::on_both_flavours;
use cluster_tests::profile::is_quick_profile;
use cluster_tests::servers::Flavour;
use cluster_tests::workload::{TABLES_SQL, WorkloadWriter};

use super::{COPY, Churn, USERS, beyond, compared_under_load, edit, ended, make_users, one_side, weft};
use crate::mesh::assert_alike;
use crate::pair::{BOTH_WAYS, ONE_WAY, Pair, wait_rows};
use crate::repair::assert_says;
use crate::support::finish;

on_both_flavours! {
    filled_sites_are_made_equal_and_no_right_row_is_lost
}

/// Of fifty rows, one is changed, one is missing, one has the unique value of that, one is there under another key, and
/// one more is the site's own.
const DIFFERENT: &str = "USE shop; UPDATE users SET v = 'bj' WHERE id % 50 = 0; DELETE FROM users WHERE id % 50 = 1; \
    UPDATE users SET u = u - 1 WHERE id % 50 = 2; UPDATE users SET id = -id WHERE id % 50 = 3; \
    INSERT INTO users SELECT -id, 'own', -id FROM users WHERE id % 50 = 4";
const KINDS: &str = "SELECT v, COUNT(*), SUM(u = id) FROM shop.users GROUP BY v ORDER BY v";

async fn filled_sites_are_made_equal_and_no_right_row_is_lost(flavour: Flavour) {
    let rows = if is_quick_profile() || !flavour.is_mariadb() { 5_000 } else { 1_000_000 };
    let mut pair = Pair::bare([flavour; 2], &format!("{BOTH_WAYS}{COPY}")).await;
    for server in [&pair.sh, &pair.bj] {
        server.execute(TABLES_SQL).await;
        make_users(server, rows).await;
    }
    pair.bj.execute(DIFFERENT).await;
    let planned = weft(&pair.deployment, "check --accept auto-increment", 0).await;
    assert_says(&planned, &["will be compared: rows that only one site has will be copied", "sh.main wins"]);
    pair.deployment.accept(&["auto-increment"]);
    pair.deployment.start_all().await;
    let Pair { sh, bj, deployment } = &pair;
    let writers = vec![WorkloadWriter::start(sh, 1, 1), WorkloadWriter::start(bj, 2, 2)];
    ended(deployment).await;
    wait_rows(sh, "SELECT COUNT(*) > 100 FROM shop.log", &["1"]).await;
    assert_alike(deployment, &[sh, bj], &finish(writers).await).await;
    let (old, own) = (format!("old|{rows}|{rows}"), format!("own|{0}|{0}", rows / 50));
    assert_eq!(bj.text(KINDS).await, [old, own]);
    let gone =
        "SELECT COUNT(*) FROM weft.conflict WHERE ruled_by = 'copy' AND JSON_VALUE(incoming, '$.id') = '-3'";
    assert!(rows > 5_000 || sh.text(gone).await == ["1"], "what lost its unique value is recorded");
}

#[tokio::test]
async fn a_filled_one_way_target_gets_what_the_source_has_and_nothing_else() {
    let mut pair = one_side(Flavour::MariaDb, ONE_WAY, 2_000).await;
    make_users(&pair.bj, 500).await;
    pair.bj.execute(DIFFERENT).await;
    tokio::join!(pair.sh.execute("ANALYZE TABLE shop.users"), pair.bj.execute("ANALYZE TABLE shop.users"));
    let planned = weft(&pair.deployment, "check", 0).await;
    assert_says(
        &planned,
        &["will be copied and compared: sh.main has the correct rows", "does not have will be deleted"],
    );
    pair.deployment.start_all().await;
    ended(&pair.deployment).await;
    assert_eq!(pair.bj.text(KINDS).await, ["old|2000|2000"]);
}

#[tokio::test]
async fn what_is_written_at_the_target_meanwhile_wins_and_what_it_replaces_is_on_record() {
    let mut pair = one_side(Flavour::MariaDb, &format!("{BOTH_WAYS}limit.rows = 50\n"), 5_000).await;
    pair.bj.execute(USERS).await;
    pair.deployment.start_all().await;
    let Pair { sh, bj, deployment } = &pair;
    beyond(deployment, 0).await;
    bj.execute("INSERT INTO shop.users VALUES (NULL, 'counted', NULL), (5000, 'its key', NULL), (6000, 'its value', 4999)").await;
    wait_rows(
        sh,
        "SELECT v FROM shop.users WHERE id >= 4999 ORDER BY v",
        &["counted", "its key", "its value"],
    )
    .await;
    wait_rows(sh, "SELECT JSON_VALUE(local, '$.id') FROM weft.conflict ORDER BY 1", &["4999", "5000"]).await;

    // The source does not hear of the target's writes, and keeps sending the rows that they have beaten.
    weft(deployment, "channel pause orders --to sh.main", 0).await;
    bj.execute("INSERT INTO shop.users VALUES (7000, 'for a while', 4000)").await;
    edit(deployment, "rows = 50", "rows = 3000");
    weft(deployment, "apply", 0).await;
    let churns = [Churn::start(sh, 3_000), Churn::start(bj, 3_000)];
    beyond(deployment, 3_500).await;
    futures::future::join_all(churns.map(Churn::finish)).await;
    super::waits_for(deployment, "is paused").await;
    let churns = [Churn::start(sh, 3_000), Churn::start(bj, 3_000)];
    bj.execute("UPDATE shop.users SET u = NULL WHERE id = 7000").await;
    weft(deployment, "channel resume orders --to sh.main", 0).await;
    compared_under_load(deployment).await;
    futures::future::join_all(churns.map(Churn::finish)).await;
    ended(deployment).await;
    wait_equal(&[sh, bj], &["shop.users"]).await;
    assert_eq!(bj.text("SELECT COUNT(*) FROM shop.users WHERE id BETWEEN 4001 AND 4998").await, ["998"]);

    // Its ledger knows many of the rows that it loses.
    let before = sh.text(KINDS).await;
    bj.execute("SET sql_log_bin = 0; TRUNCATE shop.users").await;
    assert_says(
        &weft(deployment, "copy start orders --to bj.main --right bj.main", 1).await,
        &["has no rows at bj.main", "omit --right"],
    );
    assert_says(
        &weft(deployment, "copy start orders --to bj.main --anew", 1).await,
        &["use --right sh.main"],
    );
    weft(deployment, "copy start orders --to bj.main", 0).await;
    ended(deployment).await;
    assert_eq!((&sh.text(KINDS).await, &bj.text(KINDS).await), (&before, &before));
}
