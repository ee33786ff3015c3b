//! Tests how a reader handles errors, failing nodes and invalid settings.

use std::time::Duration;

use tokio::process::Command;
use tokio::time::Instant;
use weft_client::{Error, Feed};

use crate::scripted::*;

fn refused(status: u16) -> Error {
    Error::Refused { status, detail: format!("because of {status}") }
}

#[tokio::test]
async fn final_statuses_are_errors_of_their_kind_before_the_first_line_and_as_the_last() {
    for status in [400, 401, 403, 404, 409, 410, 422] {
        let (detail, at) = (format!("because of {status}"), Some("p7".to_owned()));
        let wanted = match status {
            409 => Error::Lost { detail, position: at },
            410 => Error::TooOld { detail, position: at },
            422 => Error::Unreadable { detail, position: at },
            _ => refused(status),
        };
        for answer in [problem(status, ""), stream(&[position("p0"), insert(1), error(status)])] {
            assert_eq!(failure(&mut Node::start([answer]).await.feed()).await, wanted);
        }
    }
}

#[tokio::test]
async fn what_cannot_be_read_is_passed_only_when_the_caller_says_so() {
    let rest = stream(&[position("p7"), insert(1), end("p8")]);
    let node = Node::start([stream(&[position("p0"), error(422)]), problem(422, ""), rest]).await;
    let mut feed = node.feed();
    assert_eq!(failure(&mut feed).await, failure(&mut feed).await);
    assert_eq!(told(&mut feed.after("p7"), 2).await, ["p7[]", "p8[1]"]);
    assert_eq!(node.afters(), ["now", "p0", "p7"]);
}

#[tokio::test]
async fn nodes_that_cannot_now_are_passed() {
    let (dead, _held) = dead_node();
    let mut urls = vec![dead];
    let page = Script::default().raw("HTTP/1.1 502 No\r\n\r\n<html>");
    let others = [page, Script::default().then(Step::Silence), stream(&[position("p0")])];
    for answer in [503, 500, 429, 404].map(|status| problem(status, "")).into_iter().chain(others) {
        urls.push(Node::start([answer]).await.url);
    }
    assert_eq!(told(&mut Feed::new(urls, "orders").silence(SILENCE), 1).await, ["p0[]"]);
}

#[tokio::test]
async fn a_feed_is_missing_only_if_every_node_that_answers_says_so() {
    let (dead, _held) = dead_node();
    for busy in [problem(503, ""), stream(&[position("p0")])] {
        let a = Node::start([problem(404, ""), problem(404, "")]).await;
        let b = Node::start([busy, problem(404, "")]).await;
        assert_eq!(failure(&mut Feed::new([&a.url, &dead, &b.url], "orders")).await, refused(404));
        assert_eq!(b.afters().len(), 2);
    }
}

#[tokio::test]
async fn pauses_grow_and_heed_retry_after() {
    let growing = vec![stream(&[position("p0")]); 4];
    for (answers, least_ms) in
        [(growing, 25 + 50 + 100 + 200), (vec![problem(503, "Retry-After: 1\r\n")], 1000)]
    {
        let (node, began) = (Node::start(answers).await, Instant::now());
        assert_eq!(failure(&mut node.feed()).await, refused(400));
        assert!(began.elapsed() >= Duration::from_millis(least_ms), "{:?}", began.elapsed());
    }
}

#[tokio::test]
async fn it_gives_up_only_after_failures_for_so_long() {
    let mut answers = vec![problem(503, ""); 50];
    answers[0] = stream(&[position("p0")]).then(Step::PauseMs(300)).chunk(position("p1"));
    let (node, began) = (Node::start(answers).await, Instant::now());
    let error = failure(&mut node.feed().give_up_after(Duration::from_millis(200))).await;
    let detail = format!("{}: because of 503", node.url);
    assert_eq!(error, Error::Unreachable { detail, position: Some("p1".to_owned()) });
    assert!(began.elapsed() >= Duration::from_millis(500), "{:?}", began.elapsed());
}

#[tokio::test]
async fn the_token_follows_no_redirect() {
    let other = Node::start([]).await;
    let node = Node::start([problem(307, &format!("Location: {}/\r\n", other.url))]).await;
    assert_eq!(failure(&mut node.feed().token("secret")).await, refused(307));
    assert!(other.requests().is_empty());
}

/// This runs in a child process, because all tests share the environment.
#[tokio::test]
async fn the_token_goes_to_no_proxy() {
    let proxy = Node::start([]).await;
    let mut test = Command::new(std::env::current_exe().unwrap());
    test.arg("the_token_follows_no_redirect").env_clear().env("http_proxy", &proxy.url);
    let said = String::from_utf8(test.output().await.unwrap().stdout).unwrap();
    assert!(said.contains("1 passed") && proxy.requests().is_empty(), "{said}");
}

#[tokio::test]
async fn settings_that_cannot_be_right_are_refused_without_their_secrets() {
    let node = Node::start([]).await;
    let feeds = [
        ("nodes", Feed::new([""; 0], "orders")),
        ("nodes", Feed::new([node.url.replace("http://", "")], "orders")),
        ("nodes", Feed::new([node.url.replace("//", "//me:secret@")], "orders")),
        ("name", Feed::new([&node.url], "")),
        ("after", node.feed().after("")),
        ("tables", node.feed().tables([""; 0])),
        ("token", node.feed().token("secret\n")),
        ("ca", node.feed().ca("secret")),
        ("silence", node.feed().silence(Duration::ZERO)),
    ];
    for (wanted, mut feed) in feeds {
        let error = failure(&mut feed).await;
        assert!(matches!(error, Error::Invalid { setting, .. } if setting == wanted), "{error}");
        assert!(!error.to_string().contains("secret"), "{error}");
    }
}
