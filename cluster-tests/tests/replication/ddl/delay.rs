//! Tests delayed channels, whose target stays behind its source so that a mistake can be stopped before it
//! arrives.

use std::time::{Duration, SystemTime};

use cluster_tests::nodes::PATIENCE;
use cluster_tests::wait::wait_until;
use weft_actors::status::ChannelState;

use super::support::{ONE_WAY, TABLES, try_weft, weft};
use crate::pair::{BJ, Pair, SH, wait_rows};
use crate::repair::assert_says;

const ROWS: &str = "SELECT id FROM shop.t ORDER BY id";

#[tokio::test]
async fn changes_come_late_also_where_their_session_sets_its_own_time_and_lag_is_shown_without_the_delay() {
    let Pair { sh, bj, deployment } = &Pair::start(TABLES, &format!("{ONE_WAY}delay = '6s'\n")).await;
    // A change is known to be no older than the heartbeat before it.
    let beat = "SELECT written FROM weft.heartbeat WHERE instance = 'sh.main'";
    let before =
        wait_until(PATIENCE, "a heartbeat", async || sh.query(beat).await.pop().ok_or("none".to_owned()))
            .await;
    let before = SystemTime::UNIX_EPOCH + Duration::from_micros(before);
    let elapsed = || before.elapsed().expect("the clock continues");
    sh.execute("USE shop; SET timestamp = 1000000000; INSERT INTO t VALUES (1, 1); SET timestamp = 2000000000; INSERT INTO t VALUES (2, 2)").await;
    wait_rows(bj, "SELECT id FROM shop.t WHERE id = 1", &["1"]).await;
    assert!(elapsed() >= Duration::from_secs(6), "{:?}", elapsed());
    wait_rows(bj, ROWS, &["-2", "-1", "1", "2"]).await;
    let lag_ms = deployment.direction(BJ, "orders", "sh.main").await.expect("it answers").lag_ms;
    assert!(lag_ms < Some(elapsed().as_millis() as u64 - 3_000), "{lag_ms:?}");
    assert_says(&weft(deployment, "repair orders", 3).await, &["is delayed"]);
}

#[tokio::test]
async fn a_delayed_copy_is_filled_at_once_and_ends_just_before_a_mistake() {
    let channel = format!("{ONE_WAY}delay = '1h'\nstart = 'copy'\n");
    let mut pair = Pair::servers("CREATE TABLE t (id INT PRIMARY KEY)", "", &channel).await;
    pair.sh.execute("INSERT INTO shop.t VALUES (1)").await;
    pair.deployment.start_all().await;
    wait_rows(&pair.bj, ROWS, &["1"]).await;
    pair.state(ChannelState::Running).await;
    pair.sh
        .execute(
            "INSERT INTO shop.t VALUES (2); DROP TABLE shop.t; CREATE TABLE shop.later (id INT PRIMARY KEY)",
        )
        .await;
    let scn = wait_until(PATIENCE, "the SCN of the mistake", async || {
        let (_, schema) = try_weft(&pair.deployment, "instance schema sh.main --table shop.t").await;
        let line = schema.lines().find(|line| line.contains("DROP TABLE")).unwrap_or_default();
        let scn = line.split([' ', ':']).find(|word| word.parse::<weft_core::common::scn::Scn>().is_ok());
        scn.map(str::to_owned).ok_or(schema.clone())
    })
    .await;
    assert_eq!(pair.bj.text(ROWS).await, ["1"]);
    assert_says(
        &weft(&pair.deployment, &format!("channel resume orders --until {scn}"), 0).await,
        &[&format!("before SCN {scn}")],
    );
    let ended = pair.state(ChannelState::Paused).await;
    assert_eq!(ended.reason, Some(format!("everything before SCN {scn} is applied")));
    assert_eq!(pair.bj.text(ROWS).await, ["1", "2"]);
    pair.deployment.kill9(BJ);
    pair.deployment.start(BJ);
    pair.deployment.wait_ready(BJ).await;
    pair.state(ChannelState::Paused).await;
    assert_eq!(pair.bj.text("SHOW TABLES IN shop").await, ["t"]);
    pair.deployment.wait_ready(SH).await;
    weft(&pair.deployment, "channel resume orders --until 2100-01-01T00:00:00Z", 0).await;
    wait_rows(&pair.bj, "SHOW TABLES IN shop", &["later"]).await;
}
