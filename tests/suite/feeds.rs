//! Tests the configuration and the HTTP routes of feeds, without a real node.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::mpsc;
use weft::admin::CommandError;
use weft::admin::feeds::{FeedCommanded, FeedRequest, FeedTable, FeedVerb, Feeds};
use weft::config::Deployment;
use weft_actors::status::ChannelState;
use weft_actors::status::feed::FeedStatus;
use weft_core::common::tables::TableFilter;
use weft_core::outputs::feed::error::FeedError;
use weft_core::outputs::feed::position::FeedStart;

use crate::admin::start_as;
use crate::config::TWO_SITES;

pub struct FakeFeeds;

impl FakeFeeds {
    pub fn status() -> FeedStatus {
        FeedStatus {
            name: "orders".to_owned(),
            from: "sh.main".to_owned(),
            tables: vec!["shop.*".to_owned()],
            to: None,
            node: Some("sh-1".to_owned()),
            state: ChannelState::Running,
            reason: None,
            code: None,
            can_skip: false,
            has_lost_changes: false,
            oldest: None,
            newest: None,
            position: None,
            lag_ms: None,
            messages_sent: 0,
            reader_count: 0,
            readers: Vec::new(),
        }
    }
}

impl Feeds for FakeFeeds {
    /// Its one line is what was asked for.
    fn read(&self, request: FeedRequest) -> BoxFuture<'_, Result<mpsc::Receiver<Bytes>, FeedError>> {
        let (lines, taken) = mpsc::channel(1);
        lines.try_send(format!("{}\n", serde_json::json!(request)).into()).expect("it has room");
        async { Ok(taken) }.boxed()
    }

    fn tables(&self, _: String, _: Option<String>) -> BoxFuture<'_, Result<Vec<FeedTable>, CommandError>> {
        async { Ok(Vec::new()) }.boxed()
    }

    fn command(&self, feed: String, verb: FeedVerb) -> BoxFuture<'_, Result<FeedCommanded, CommandError>> {
        async move { Ok(FeedCommanded { done: format!("{feed}: {verb:?}") }) }.boxed()
    }
}

fn deployment(lines: &str) -> Result<Deployment, String> {
    let text = format!("{TWO_SITES}\n[feeds.orders]\nfrom = 'sh.main'\ntables = ['shop.*']\n{lines}\n");
    Deployment::parse(Path::new("weft.toml"), &text).map_err(|problem| problem.to_string())
}

#[test]
fn what_a_feed_or_its_sink_cannot_do_is_refused_with_its_key() {
    let sink = |url: &str, keys: &str| format!("to = 's'\n[sinks.s]\nurl = '{url}'\n{keys}");
    for (lines, key) in [
        ("to = 'nowhere'".to_owned(), "feeds.orders.to"),
        ("start = 'copy'".to_owned(), "feeds.orders.start"),
        ("[feeds.b]\nfrom = 'sh.other'\ntables = ['a.*']".to_owned(), "feeds.b.from"),
        (sink("nats://user:hunter2@host", ""), "sinks.s.url"),
        (sink("kafka://k", "topic = '{db}'"), "sinks.s.topic"),
        (sink("kafka://k", "statements_topic = '{table}'"), "sinks.s.statements_topic"),
        (sink("kafka://k", "ca = 'ca.pem'"), "sinks.s.ca"),
        (sink("amqp://user:hunter2@host", "exactly_once = true"), "sinks.s.exactly_once"),
        (sink("kafkas://k", "cert = 'c.pem'"), "sinks.s.key"),
        (sink("kafkas://k", "format = 'avro'"), "sinks.s.schema_registry"),
        (sink("kafkas://k", "schema_registry.url = 'https://u:hunter2@r'"), "sinks.s.schema_registry"),
        (sink("kafkas://k", "format = 'canal'\nschema = true"), "sinks.s.schema"),
        (sink("kafkas://k", "create_topics.partitions = 0"), "sinks.s.create_topics.partitions"),
        (sink("kafkas://k", "proxy = 'http://p:3128'"), "sinks.s.proxy"),
        (sink("redis://host", "format = 'avro'\nschema_registry.url = 'https://r'"), "sinks.s.format"),
        (sink("redis://host", "sasl = 'plain'"), "sinks.s.sasl"),
        (sink("https://host", "proxy = 'socks5://u:hunter2@p'"), "sinks.s.proxy"),
        (sink("https://host", "headers.Content-Length = 'hunter2'"), "sinks.s.headers.Content-Length"),
        (sink("redis://host", "exchange = 'x'"), "sinks.s.exchange"),
        (sink("https://host/hunter2", "topic = 'x'"), "sinks.s.topic"),
    ] {
        let refusal = deployment(&lines).map(drop).expect_err(&lines);
        assert!(
            refusal.contains(key) && !refusal.contains('\n') && !refusal.contains("hunter2"),
            "{refusal}"
        );
    }
    let accepted =
        deployment(&sink("redis://:hunter2@host", "topic = '{{feed}}:{table}'")).expect("accepted");
    assert!(!format!("{accepted:?}").contains("hunter2"));
    assert_eq!(accepted.sinks_at("sh").expect("nothing to read")["orders"].routing.topic, "{orders}:{table}");
}

#[tokio::test]
async fn a_query_is_taken_as_people_write_it_or_refused_with_what_to_write() {
    let (_, server, address) = start_as(Vec::new(), None).await;
    let ask = async |query: &str| {
        let answer = reqwest::get(format!("http://{address}/v1/feeds/orders/changes?{query}"))
            .await
            .expect("answered");
        (answer.status().as_u16(), answer.text().await.expect("text"))
    };
    let (code, asked) = ask("after=%EF%BB%BFcopy%0D%0A&wait=5&limit=7&tables=shop.a,%20shop.b*").await;
    let asked: FeedRequest = serde_json::from_str(&asked).expect("what was asked for");
    assert_eq!((code, asked.after, asked.limit), (200, FeedStart::Copy, Some(7)));
    assert_eq!(asked.wait, Some(Duration::from_secs(5)));
    assert_eq!(asked.tables, Some(TableFilter::new(["shop.a", "shop.b*"])));
    for (query, advice) in [
        ("after=yesterday", "now, oldest, copy"),
        ("after=", "now, oldest, copy"),
        ("since=now", "after, tables, limit, wait"),
        ("format=avro", "canal or maxwell"),
        ("limit=0", "1 or more"),
        ("tables=orders", "as in shop.orders"),
        ("wait=2d", "such as 5s"),
    ] {
        let (code, text) = ask(query).await;
        assert!(code == 400 && text.contains(advice), "{query}: {code} {text}");
    }
    server.stop().await;
}
