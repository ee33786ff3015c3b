//! Tests that every command which shows a state gives the same reason, and that table names cannot inject
//! lines or terminal codes into it.

use cluster_tests::nodes::{PATIENCE, has_small_disks, run_program};
use cluster_tests::wait::wait_until;
use weft_actors::status::ChannelState;
use weft_core::common::stop::StopCode;

use crate::pair::{BJ, ONE_WAY, Pair, SH, wait_rows};

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, v LONGBLOB)";

/// Waits until the command has these words, and gives all that it prints.
async fn wait_said(line: &str, words: &str) -> String {
    wait_until(PATIENCE, &format!("{line} says {words}"), async || {
        let (_, out, err) = run_program(&Vec::from_iter(line.split(' ')));
        let said = out + &err;
        if said.contains(words) { Ok(said) } else { Err(said) }
    })
    .await
}

/// Whoever may create a table could clear an operator's screen, and write lines of the log.
#[tokio::test]
async fn a_tables_name_forges_no_line_and_speaks_to_no_terminal() {
    let pair = Pair::start(TABLE, ONE_WAY).await;
    let name = "shop.`a\u{1b}[2J\nforged`";
    pair.sh
        .execute(&format!("CREATE TABLE {name} (id INT PRIMARY KEY); INSERT INTO {name} VALUES (1)"))
        .await;
    pair.stopped().await;
    let admin = format!("--admin {}", pair.deployment.admin_url(BJ));
    let config = format!("--config {}", pair.deployment.config().display());
    let mut all = vec![pair.deployment.log(BJ)];
    for (command, place) in [
        ("status", &admin),
        ("ready", &admin),
        ("channel show orders", &admin),
        ("verify", &config),
        ("check", &config),
    ] {
        all.push(wait_said(&format!("{command} {place}"), "forged").await);
    }
    for said in all {
        let is_forged = said.lines().any(|line| line.trim_start().starts_with("forged"));
        assert!(said.contains("forged") && !is_forged && !said.contains("\u{1b}[2J"), "{said:?}");
    }
}

/// Only `weft ready` had the reason; the others said "running, 0 B behind".
#[tokio::test]
async fn the_full_disk_of_a_node_that_reads_is_the_reason_wherever_a_state_is_shown() {
    if !has_small_disks("the full disk of a node that reads") {
        return;
    }
    let mut pair = Pair::servers(TABLE, "buffer = '256MiB'\nsegment = '1MiB'", ONE_WAY).await;
    pair.deployment.start_on_small_disk(SH, 400);
    pair.deployment.start(BJ);
    for node in [SH, BJ] {
        pair.deployment.wait_ready(node).await;
    }
    let filled = pair.deployment.fill_disk(SH);
    pair.sh.execute("INSERT INTO shop.t VALUES (1, REPEAT('x', 5000000))").await;
    let words = "No space left on device";
    for (node, command) in [(SH, "ready"), (SH, "status"), (BJ, "status"), (BJ, "channel show orders")] {
        wait_said(&format!("{command} --admin {}", pair.deployment.admin_url(node)), words).await;
    }
    let direction = pair.state(ChannelState::Stopped).await;
    assert!(direction.reason.as_ref().is_some_and(|reason| reason.contains(words)), "{direction:?}");
    assert_eq!(direction.code, Some(StopCode::NodeStorage), "{direction:?}");
    assert_eq!(direction.waits_for.as_deref(), Some("sh.main"), "{direction:?}");
    drop(filled);
    wait_rows(&pair.bj, "SELECT id FROM shop.t", &["1"]).await;
    pair.untroubled(BJ, "sh.main").await;
}
