//! Tests that a table stays listed as unverified or different until a comparison finds it equal.

use cluster_tests::nodes::{Deployment, PATIENCE, run_program};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server};
use cluster_tests::wait::wait_until;
use weft_actors::ports::SourceWriter;
use weft_actors::status::{ChannelState, StatusReport};
use weft_core::common::unverified::{Doubt, DoubtCause};
use weft_mysql::source::ServerSource;

use super::wait_found;
use crate::ddl::support::{ONE_WAY, TABLES, TWO_WAYS, take, wait_held, weft};
use crate::pair::{BJ, Pair, SH, wait_metric, wait_rows};
use crate::repair::assert_says;

on_both_flavours! {
    a_doubt_outlives_a_restart_and_ends_only_when_the_table_is_equal
}

const OFF: &str = "verify = 'off'\n";

/// Waits until the first node shows exactly these tables as unverified, and these as different.
async fn wait_marks(deployment: &Deployment, unverified: &[&str], different: &[&str]) -> StatusReport {
    wait_until(PATIENCE, &format!("{unverified:?} are unverified and {different:?} differ"), async || {
        let status = deployment.status(SH).await?;
        let are_shown = status.unverified.iter().map(|one| one.table.as_str()).eq(unverified.iter().copied())
            && status.differences.iter().map(|one| one.table.as_str()).eq(different.iter().copied());
        if are_shown { Ok(status) } else { Err(format!("{:?} {:?}", status.unverified, status.differences)) }
    })
    .await
}

/// Marks all tables of bj.main, as its capture would.
async fn doubt_all(bj: &Server) {
    let source = ServerSource::new(bj.endpoint(), "bj.main", "bj-1");
    source.mark_unverified(&Doubt::of_all(DoubtCause::VersionsLost)).await.expect("the server takes it");
}

async fn a_doubt_outlives_a_restart_and_ends_only_when_the_table_is_equal(flavour: Flavour) {
    let mut pair = Pair::of([flavour; 2], TABLES, &format!("{ONE_WAY}{OFF}")).await;
    pair.bj.execute("SET sql_log_bin = 0; UPDATE shop.t SET v = 0 WHERE id = -1").await;
    doubt_all(&pair.bj).await;
    let status = wait_marks(&pair.deployment, &["shop.t"], &["shop.t"]).await;
    assert_eq!((&*status.unverified[0].cause, status.differences[0].rows), ("versions_lost", 1));
    assert!(status.channels.iter().all(|channel| channel.verify.is_none()));

    pair.deployment.kill9(BJ);
    pair.deployment.start(BJ);
    let metric = "weft_verify_unverified_tables{channel=\"orders\",database=\"bj.main\"}";
    pair.deployment.wait_ready(BJ).await;
    wait_metric(&pair.deployment, BJ, metric, |tables| tables == 1.0).await;
    wait_marks(&pair.deployment, &["shop.t"], &["shop.t"]).await;
    let said = weft(&pair.deployment, "status", 0).await;
    assert_says(&said, &["shop.t at bj.main is unverified", "shop.t differs between the sites"]);

    weft(&pair.deployment, "repair orders --apply", 0).await;
    wait_marks(&pair.deployment, &[], &[]).await;
    wait_metric(&pair.deployment, BJ, metric, |tables| tables == 0.0).await;
}

/// The tables are equal while the direction is paused, but the doubtful change may be among those that wait.
#[tokio::test]
async fn a_doubt_is_not_cleared_before_the_changes_in_flight_have_arrived() {
    let pair = Pair::start(TABLES, &format!("{ONE_WAY}{OFF}")).await;
    pair.channel("pause");
    pair.state(ChannelState::Paused).await;
    doubt_all(&pair.bj).await;
    wait_until(PATIENCE, "it says why nothing is compared", async || {
        let all = pair.deployment.status(SH).await?.unverified;
        let waiting =
            all.iter().filter(|one| one.problem.as_ref().is_some_and(|why| why.contains("is paused")));
        if waiting.count() == 2 { Ok(()) } else { Err(format!("{all:?}")) }
    })
    .await;
    pair.channel("resume");
    wait_marks(&pair.deployment, &[], &[]).await;
}

#[tokio::test]
async fn a_difference_that_an_operator_finds_is_shown_until_it_is_gone_even_under_another_name() {
    let Pair { sh, bj, deployment } = &Pair::start(TABLES, &format!("{ONE_WAY}{OFF}")).await;
    let (config, admin) = (deployment.config().display().to_string(), deployment.admin_url(SH));
    for command in ["verify start orders --wait", "repair orders", "verify"] {
        bj.execute("SET sql_log_bin = 0; UPDATE shop.t SET v = 0 WHERE id = -1").await;
        if command == "verify" {
            let (status, out, err) = run_program(&["verify", "--config", &config, "--admin", &admin]);
            assert_eq!((status, err.as_str()), (Some(1), ""), "{out}");
        } else {
            weft(deployment, command, 1).await;
        }
        wait_marks(deployment, &[], &["shop.t"]).await;
        bj.execute("SET sql_log_bin = 0; UPDATE shop.t SET v = 1 WHERE id = -1").await;
        weft(deployment, "verify start orders --wait", 0).await;
        wait_marks(deployment, &[], &[]).await;
    }
    bj.execute("SET sql_log_bin = 0; DELETE FROM shop.t WHERE id = -1").await;
    weft(deployment, "repair orders", 1).await;
    sh.execute("RENAME TABLE shop.t TO shop.u").await;
    wait_marks(deployment, &["shop.u"], &["shop.u"]).await;
}

#[tokio::test]
async fn a_delayed_channel_stays_unverified_until_an_operator_dismisses_that() {
    let Pair { bj, deployment, .. } = &Pair::start(TABLES, &format!("{ONE_WAY}delay = '1h'\n")).await;
    doubt_all(bj).await;
    wait_until(PATIENCE, "it says that it cannot compare", async || {
        let said = weft(deployment, "status", 0).await;
        if said.contains("weft verify dismiss orders") { Ok(()) } else { Err(said) }
    })
    .await;
    let status = deployment.direction(crate::pair::BJ, "orders", "sh.main").await.expect("the node answers");
    assert!(status.not_compared.is_some() && status.verify.is_none(), "{status:?}");
    assert_says(&weft(deployment, "verify dismiss orders --table shop.x", 1).await, &["no table shop.x"]);
    assert_says(&weft(deployment, "verify dismiss orders", 0).await, &["dismissed 1 warning"]);
    wait_marks(deployment, &[], &[]).await;
}

#[tokio::test]
async fn by_default_a_write_without_a_log_is_found_and_a_table_that_cannot_be_read_keeps_no_other_waiting() {
    let create = format!("{TABLES}; CREATE TABLE a_secret LIKE t");
    let mut pair = Pair::servers(&create, "", crate::pair::ONE_WAY).await;
    let account = "CREATE USER weft; GRANT BINLOG REPLAY, BINLOG ADMIN, BINLOG MONITOR ON *.* TO weft; GRANT ALL ON weft.* TO weft; \
                   GRANT ALL ON shop.t TO weft; GRANT ALL ON shop.free TO weft; GRANT ALL ON shop.a_secret TO weft";
    pair.bj.execute(account).await;
    let text = std::fs::read_to_string(pair.deployment.config()).expect("it is there");
    let restricted = text.replace(&pair.bj.url(), &pair.bj.url().replace("root", "weft"));
    assert_ne!(text, restricted);
    std::fs::write(pair.deployment.config(), restricted).expect("it is written");
    pair.deployment.start_all().await;
    pair.bj
        .execute(
            "REVOKE SELECT ON shop.a_secret FROM weft; SET sql_log_bin = 0; DELETE FROM shop.t WHERE id = -1",
        )
        .await;
    wait_marks(&pair.deployment, &[], &["shop.t"]).await;
    let found = wait_found(&pair.deployment, "a whole round", |found| found.compared_ms.is_some()).await;
    assert_eq!((found.tables_unequal, found.different, found.equal_ms), (2, 1, None));
    assert_eq!(found.tables_not_compared, 1);

    // The next round is a minute away.
    weft(&pair.deployment, "repair orders --table shop.t --apply", 0).await;
    wait_marks(&pair.deployment, &[], &[]).await;
    let repaired = wait_found(&pair.deployment, "no difference", |found| found.different == 0).await;
    assert_eq!(repaired.compared_ms, found.compared_ms);
    pair.bj.execute("SET lock_wait_timeout = 5; ALTER TABLE shop.t ADD INDEX (v)").await;
    pair.sh.execute("INSERT INTO shop.t VALUES (1, 1)").await;
    wait_rows(&pair.bj, "SELECT v FROM shop.t WHERE id = 1", &["1"]).await;
}

#[tokio::test]
async fn a_skipped_transaction_makes_all_its_tables_unverified() {
    let pair = Pair::start(TABLES, &format!("{}{OFF}", crate::pair::ONE_WAY)).await;
    pair.bj.execute("ALTER TABLE shop.t MODIFY v TINYINT").await;
    let both = "INSERT INTO shop.free VALUES (1, 1); INSERT INTO shop.t VALUES (1, 1000)";
    pair.sh.execute(&format!("BEGIN; {both}; COMMIT")).await;
    pair.stopped().await;
    pair.channel("skip");
    let status = wait_marks(&pair.deployment, &["shop.free", "shop.t"], &["shop.free", "shop.t"]).await;
    assert!(status.unverified.iter().all(|one| one.cause == "skipped_change"), "{:?}", status.unverified);
}

#[tokio::test]
async fn a_skipped_drop_is_shown_until_the_table_is_gone_at_both_sites() {
    let Pair { sh, bj, deployment } = &Pair::start(TABLES, &format!("{TWO_WAYS}{OFF}")).await;
    sh.execute("DROP TABLE shop.t").await;
    take(deployment, "skip", &wait_held(deployment, "bj.main", "DROP").await).await;
    let status = wait_marks(deployment, &["shop.t"], &["shop.t"]).await;
    assert_eq!(status.unverified[0].cause, "skipped_statement");
    assert_eq!(status.differences[0].problem.as_deref(), Some("the table is missing at sh.main"));
    bj.execute("SET sql_log_bin = 0; DROP TABLE shop.t").await;
    wait_marks(deployment, &[], &[]).await;
}
