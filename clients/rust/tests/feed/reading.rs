//! Tests how a reader receives transactions and positions.

use std::time::Duration;

use serde_json::json;
use tokio::time::{Instant, sleep, timeout};
use weft_client::{Feed, Op};

use crate::scripted::*;

#[tokio::test]
async fn rows_and_statements_come_exactly_and_what_is_unknown_is_ignored() {
    let statement = line(json!({"ddl": null, "source": {"db": "shop", "table": null}, "new": 1}));
    let others = ["u", "d", "r", "t", "x"].map(|op| line(json!({"op": op}))).concat();
    let lines = [insert(u64::MAX), line(json!({"status": "NEW"})), statement, others, end("p1")].concat();
    let bytewise = lines.bytes().fold(stream(&[position("p0")]), |script, byte| script.chunk([byte]));
    let mut feed = Node::start([bytewise]).await.feed();
    assert_eq!(told(&mut feed, 1).await, ["p0[]"]);
    // Spawning checks that the future is `Send`.
    let changes = tokio::spawn(async move { feed.next().await }).await.unwrap().unwrap().changes;
    let ops: Vec<Op> = changes.iter().map(|change| change.op()).collect();
    assert_eq!(ops, [Op::Create, Op::Ddl, Op::Update, Op::Delete, Op::Read, Op::Truncate, Op::Unknown]);
    let (row, ddl) = (&changes[0], &changes[1]);
    assert_eq!((row.schema(), row.table(), row.before()), (Some("shop"), Some("t"), None));
    assert_eq!(row.after(), json!({"id": u64::MAX, "v": "线"}).as_object());
    assert_eq!((ddl.schema(), ddl.table(), &ddl.envelope["new"]), (Some("shop"), None, &json!(1)));
}

#[tokio::test]
async fn a_line_of_thirty_megabytes_comes_whole() {
    let long = insert(1).replace('线', &"x".repeat(30_000_000));
    let mut feed = Node::start([stream(&[position("p0"), long, end("p1")])]).await.feed();
    told(&mut feed, 1).await;
    let changes = next(&mut feed).await.unwrap().changes;
    assert_eq!(changes[0].after().unwrap()["v"].as_str().unwrap().len(), 30_000_000);
}

#[tokio::test]
async fn an_answer_cut_at_any_byte_repeats_and_misses_nothing() {
    let (first, second) = ([insert(1), insert(2), end("p1")].concat(), insert(3) + &end("p2"));
    let body = [position("p0"), first.clone(), second.clone()].concat();
    let whole = format!("{HEAD}{:x}\r\n{body}", body.len());
    for cut in 0..whole.len() {
        let (after, rest) = match cut {
            _ if cut >= whole.find(&second).unwrap() => ("p1", position("p1") + &second),
            _ if cut >= whole.find(&first).unwrap() => ("p0", body.clone()),
            _ => ("now", body.clone()),
        };
        let node = Node::start([Script::default().raw(&whole.as_bytes()[..cut]), stream(&[rest])]).await;
        let mut feed = Feed::new([&node.url; 2], "orders");
        assert_eq!(told(&mut feed, 3).await, ["p0[]", "p1[1, 2]", "p2[3]"], "cut at {cut}");
        assert_eq!(node.afters(), ["now", after], "cut at {cut}");
    }
}

#[tokio::test]
async fn a_transaction_comes_again_whole_however_it_was_broken() {
    let begun = || stream(&[position("p0"), insert(1)]);
    let lines = ["<html>\n", "[]\n", "{}\n", "{\"status\":\"END\"}\n", &position("p9"), &error(503)];
    let broken = lines.map(|line| begun().chunk(line).chunk(end("p9")));
    for script in broken.into_iter().chain([begun().raw("0\r\n\r\n"), begun().then(Step::Silence)]) {
        let a = Node::start([script]).await;
        let b = Node::start([stream(&[position("p0"), insert(1), insert(2), end("p1")])]).await;
        let mut feed = Feed::new([&a.url, &b.url], "orders").silence(SILENCE);
        assert_eq!(told(&mut feed, 2).await, ["p0[]", "p1[1, 2]"]);
        assert_eq!(b.afters(), ["p0"]);
    }
}

#[tokio::test]
async fn the_first_position_and_the_end_of_a_copy_are_told_and_others_only_kept() {
    let copying = |at| line(json!({"status": "POSITION", "position": at, "copying": true}));
    let rest = stream(&[copying("c1"), position("p2"), end("p3"), insert(1), end("p4")]);
    let node = Node::start([stream(&[copying("c0"), copying("c1")]), rest]).await;
    let mut feed = node.feed().after("copy");
    for wanted in [("c0", true), ("p2", false), ("p4", false)] {
        let transaction = next(&mut feed).await.unwrap();
        assert_eq!((transaction.position.as_str(), transaction.copying), wanted);
    }
    assert_eq!(node.afters(), ["copy", "c1"]);
}

#[tokio::test]
async fn a_quiet_feed_tells_its_position_when_it_has_moved() {
    let script = stream(&[position("p0"), position("p0"), position("p1")]);
    let mut feed = Node::start([script]).await.feed().idle(Duration::from_millis(10));
    assert_eq!(told(&mut feed, 1).await, ["p0[]"]);
    // The sleep is in the reader and not in the node, because a late reader gets lines together, however far
    // apart they were sent.
    sleep(Duration::from_millis(20)).await;
    assert_eq!(told(&mut feed, 1).await, ["p1[]"]);
}

#[tokio::test]
async fn a_slow_caller_is_not_taken_for_a_silent_node() {
    let script =
        stream(&[position("p0")]).then(Step::PauseMs(SILENCE_MS + 300)).chunk(insert(1) + &end("p1"));
    let mut feed = Node::start([script]).await.feed().silence(SILENCE);
    told(&mut feed, 1).await;
    sleep(Duration::from_millis(SILENCE_MS + 100)).await;
    assert_eq!(told(&mut feed, 1).await, ["p1[1]"]);
}

#[tokio::test]
async fn a_caller_that_cancels_all_the_time_loses_nothing_and_gets_past_silence_and_pauses() {
    let lines = [position("p0"), insert(1), insert(2), end("p1"), insert(3)].concat();
    let late = Script::default().then(Step::PauseMs(50)).raw(HEAD);
    let slow =
        lines.as_bytes().chunks(20).fold(late, |script, part| script.chunk(part).then(Step::PauseMs(5)));
    let rest = stream(&[position("p1"), insert(3), end("p2")]);
    let node = Node::start([slow.then(Step::Silence), problem(503, ""), rest]).await;
    let mut feed = node.feed().silence(SILENCE);
    let (mut seen, began) = (Vec::new(), Instant::now());
    while seen.len() < 3 && began.elapsed() < DEADLINE {
        if let Ok(transaction) = timeout(Duration::from_millis(1), feed.next()).await {
            seen.push(summary(&transaction.unwrap()));
        }
    }
    assert_eq!(seen, ["p0[]", "p1[1, 2]", "p2[3]"]);
    assert_eq!(node.afters(), ["now", "p1", "p1"]);
}

#[tokio::test]
async fn everything_is_encoded_and_the_token_is_a_header() {
    let node = Node::start([stream(&[position("p0")])]).await;
    let feed = Feed::new([format!("{}/in/", node.url)], "a/b");
    told(&mut feed.after("p+&=").token("secret").tables(["s.a", "s.b*"]), 1).await;
    let request = &node.requests()[0];
    assert!(
        request.starts_with("GET /in/v1/feeds/a%2Fb/changes?tables=s.a%2Cs.b*&after=p%2B%26%3D "),
        "{request}"
    );
    assert!(request.contains("authorization: Bearer secret\r\n"), "{request}");
}
