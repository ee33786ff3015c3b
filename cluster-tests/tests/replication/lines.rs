//! Tests that each line of a node's JSON log is one object without duplicate keys.

use cluster_tests::collector::Collector;
use cluster_tests::nodes::{PATIENCE, wait_equal};
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use serde_json::{Map, Value};
use weft_actors::status::ChannelState;

use crate::pair::{BJ, BOTH_WAYS, Pair, SH};

/// A line as its object. A name that is there twice means one thing to one reader and another thing to the next.
fn read(line: &str) -> Map<String, Value> {
    let read: Map<String, Value> =
        serde_json::from_str(line).unwrap_or_else(|error| panic!("{error} in {line}"));
    for name in read.keys() {
        assert_eq!(line.matches(&format!("\"{name}\":")).count(), 1, "{name} in {line}");
    }
    for name in ["timestamp", "level", "message"] {
        assert!(read.get(name).is_some_and(Value::is_string), "{name} is missing in {line}");
    }
    read
}

#[tokio::test]
async fn each_line_of_a_json_log_is_an_object_with_every_name_once() {
    let collector = Collector::start().await;
    let tracing = format!("{BOTH_WAYS}[tracing]\nurl = \"{}\"\none_in = 1\n", collector.url());
    let mut pair = Pair::servers("CREATE TABLE t (id INT PRIMARY KEY)", "", &tracing).await;
    for site in [SH, BJ] {
        pair.deployment.start_with(site, &["--log-format=json"]);
    }
    for site in [SH, BJ] {
        pair.deployment.wait_ready(site).await;
    }
    pair.sh.execute("INSERT INTO shop.t VALUES (1)").await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    // The node notices at its next change.
    let sessions =
        "SELECT id FROM information_schema.processlist WHERE id <> CONNECTION_ID() AND command = 'Sleep'";
    let sessions = pair.bj.text(sessions).await;
    let mut conn = pair.bj.conn().await;
    for session in sessions {
        // It may have ended by itself.
        let _ = conn.query_drop(format!("KILL {session}")).await;
    }
    pair.sh.execute("INSERT INTO shop.t VALUES (2)").await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    pair.sh.execute("TRUNCATE TABLE shop.t").await;
    pair.state(ChannelState::Stopped).await;

    let lines = |site| pair.deployment.log(site).lines().map(read).collect::<Vec<_>>();
    let stopped = wait_until(PATIENCE, "the log says that it stopped", async || {
        let is_cause = |reason: &Value| reason.to_string().contains("TRUNCATE TABLE");
        let is_stop = |line: &Map<String, Value>| {
            line["message"] == "stopped" && line["code"] == "ddl-not-replicated" && is_cause(&line["reason"])
        };
        let found = lines(BJ).into_iter().find(is_stop);
        found.ok_or_else(|| pair.deployment.log(BJ))
    })
    .await;
    assert!(stopped["scn"].is_string() && stopped["trace_id"].is_string(), "{stopped:?}");
    assert!(
        lines(BJ).iter().any(|line| line["message"] == "lost the connection to the target"),
        "{}",
        pair.deployment.log(BJ)
    );
    assert!(!lines(SH).is_empty());
}
