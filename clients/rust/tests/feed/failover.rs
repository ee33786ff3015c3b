//! Tests that a reader continues at another site.

use std::time::Duration;

use serde_json::json;
use weft_client::{Error, Feed};

use crate::scripted::*;

fn change(id: u64, scn: &str, origin: &str) -> String {
    let source = json!({"db": "shop", "table": "t", "instance": "sh.main", "origin": origin, "scn": scn});
    line(json!({"op": "c", "key": {"id": id}, "after": {"id": id}, "source": source}))
}

fn between(first: &str, second: &str) -> Feed {
    Feed::new([first], "orders").failover([second], "orders-bj").failover_after(Duration::ZERO)
}

#[tokio::test]
async fn a_reader_continues_at_the_next_site_and_is_told_which_changes_it_lacks() {
    let read = [change(1, "s1", "sh.main"), change(2, "s2", "sh.main"), change(3, "s3", "bj.main")].concat();
    let sh = Node::start([stream(&[position("p0"), read, end("p1")]), problem(503, "")]).await;
    let unreceived = json!([{"origin": "sh.main", "first": "s2", "last": "s4"}]);
    let notice = json!({"from": "sh.main", "to": "bj.main", "repeats": true, "unreceived": unreceived});
    let first = line(json!({"status": "POSITION", "failover": notice, "position": "q0"}));
    let bj = Node::start([stream(&[first, insert(1), end("q1")])]).await;
    let mut feed = between(&sh.url, &bj.url);
    assert_eq!(told(&mut feed, 1).await, ["p0[]"]);
    let read = next(&mut feed).await.unwrap();
    assert_eq!(feed.failed_over(), None);
    assert_eq!(told(&mut feed, 1).await, ["q0[]"]);
    let failover = feed.failed_over().unwrap();
    assert_eq!(
        Vec::from_iter(read.changes.iter().map(|change| failover.lacks(change))),
        [false, true, false]
    );
    assert_eq!(told(&mut feed, 1).await, ["q1[1]"]);
    assert_eq!(feed.failed_over(), None);
    assert!(bj.requests()[0].starts_with("GET /v1/feeds/orders-bj/changes?failover=true&after=p1 "));
}

#[tokio::test]
async fn a_refused_position_is_an_error_only_if_no_site_accepts_it() {
    let sh = Node::start([problem(410, "")]).await;
    let bj = Node::start([stream(&[position("q0")])]).await;
    assert_eq!(told(&mut between(&sh.url, &bj.url).after("q0"), 1).await, ["q0[]"]);
    let ((dead, _held), bj) = (dead_node(), Node::start([problem(410, "")]).await);
    assert!(matches!(failure(&mut between(&dead, &bj.url).after("p0")).await, Error::TooOld { .. }));
}

#[tokio::test]
async fn a_site_is_not_left_for_a_short_failure() {
    let sh = Node::start([problem(503, ""), problem(503, ""), stream(&[position("p0")])]).await;
    let bj = Node::start([problem(400, "")]).await;
    let mut feed = between(&sh.url, &bj.url).failover_after(Duration::from_secs(600));
    assert_eq!(told(&mut feed, 1).await, ["p0[]"]);
    assert!(bj.requests().is_empty());
}
