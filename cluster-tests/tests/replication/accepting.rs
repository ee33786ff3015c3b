//! Tests that a channel for which `weft check` reports errors is refused until they are fixed or accepted.

use weft_core::common::stop::StopCode;

use crate::copy::{edit, weft};
use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, wait_rows};
use crate::repair::assert_says;

const CRM: &str = "from = 'sh.main'\nto = 'bj.main'\ntables = ['crm.*']\n";

#[tokio::test]
async fn a_channel_from_a_file_starts_once_its_errors_are_fixed_or_accepted_and_then_survives_restarts() {
    let tables = "CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY); CREATE TABLE old (a INT PRIMARY KEY) ENGINE = MyISAM";
    let mut pair = Pair::servers(tables, "", BOTH_WAYS).await;
    [SH, BJ].into_iter().for_each(|node| pair.deployment.start(node));
    pair.stop(StopCode::CheckFailed, &["--accept auto-increment --accept not-transactional"]).await;
    weft(&pair.deployment, "ready", 1).await;
    pair.sh.execute("INSERT INTO shop.t VALUES (1)").await;

    for server in [&pair.sh, &pair.bj] {
        server.execute("SET sql_log_bin = 0; DROP TABLE shop.old").await;
    }
    pair.stop(StopCode::CheckFailed, &["with --accept auto-increment, or"]).await;
    assert_eq!(pair.bj.text("SELECT COUNT(*) FROM shop.t").await, ["0"]);
    let applied = weft(&pair.deployment, "apply --accept auto-increment", 0).await;
    assert_says(&applied, &["+ channels.orders.accept = [\"auto-increment\"]"]);
    // The row was written while the channel waited.
    wait_rows(&pair.bj, "SELECT id FROM shop.t", &["1"]).await;
    pair.deployment.wait_ready(SH).await;
    assert_says(&weft(&pair.deployment, "apply", 0).await, &["nothing changes"]);

    // Each node takes the changed file, which accepts nothing, as after an upgrade.
    [SH, BJ].into_iter().for_each(|node| pair.deployment.kill9(node));
    edit(&pair.deployment, "[channels.orders]", "[channels.orders]\nshards = 2");
    pair.deployment.start_all().await;
    pair.bj.execute("INSERT INTO shop.t VALUES (2)").await;
    wait_rows(&pair.sh, "SELECT id FROM shop.t ORDER BY id", &["1", "2"]).await;
}

#[tokio::test]
async fn apply_and_put_refuse_errors_and_an_unreachable_database_is_checked_when_it_returns() {
    let tables = "CREATE TABLE t (id INT PRIMARY KEY); CREATE DATABASE crm; CREATE TABLE crm.past (id INT PRIMARY KEY, \
                  s BIGINT UNSIGNED AS ROW START, e BIGINT UNSIGNED AS ROW END, PERIOD FOR SYSTEM_TIME (s, e)) \
                  WITH SYSTEM VERSIONING";
    let mut pair = Pair::start(tables, &format!("{ONE_WAY}# more")).await;
    let file = pair.deployment.directory.path().join("crm.toml");
    std::fs::write(&file, CRM).expect("writable");
    let put = format!("channel put crm --file {}", file.display());
    edit(&pair.deployment, "# more", &format!("[channels.crm]\n{CRM}"));
    for command in ["apply --dry-run", "apply", "apply --accept cascade", &put] {
        assert_says(
            &weft(&pair.deployment, command, 1).await,
            &["crm.past", "--accept versioned-by-transaction"],
        );
    }
    assert_says(&weft(&pair.deployment, "channel show crm", 1).await, &["no channel crm"]);

    pair.bj.kill9();
    let put_accepting = |codes: &str| format!("{put} --accept {codes}");
    assert_says(
        &weft(&pair.deployment, &put_accepting("versioned-by-transaction"), 1).await,
        &["--accept unreachable"],
    );
    weft(&pair.deployment, &put_accepting("versioned-by-transaction --accept unreachable"), 0).await;
    pair.sh.execute("CREATE TABLE crm.old (id INT PRIMARY KEY) ENGINE = MyISAM").await;
    pair.bj.restart().await;
    let reason = pair.stop_of("crm", StopCode::CheckFailed, &["--accept not-transactional"]).await;
    assert!(!reason.contains("[versioned-by-transaction]"), "{reason}");
    pair.sh.execute("SET sql_log_bin = 0; DROP TABLE crm.old").await;
    pair.deployment.wait_ready(BJ).await;
}
