//! Tests a webhook sink, and the commands that pause, resume, skip and rewind a feed.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cluster_tests::nodes::{PATIENCE, run_program};
use cluster_tests::servers::Flavour;
use cluster_tests::wait::wait_until;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use weft_actors::status::ChannelState;
use weft_core::common::stop::StopCode;

use super::site::{FEED, Site, lines, told, wait_feed};

#[derive(Default)]
struct Received {
    text: String,
    is_busy: bool,
}

/// Refuses a body that has the word `poison`.
#[derive(Clone)]
pub struct Webhook {
    pub url: String,
    received: Arc<Mutex<Received>>,
}

impl Webhook {
    pub async fn start() -> Webhook {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("http://{}/changes", listener.local_addr().expect("bound"));
        let webhook = Webhook { url, received: Arc::default() };
        let own = webhook.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(own.clone().answer(BufReader::new(stream)));
            }
        });
        webhook
    }

    async fn answer(self, mut stream: BufReader<TcpStream>) -> std::io::Result<()> {
        let (mut line, mut length) = (String::new(), 0);
        while stream.read_line(&mut line).await? > 0 {
            if let Some(number) = line.strip_prefix("content-length:") {
                length = number.trim().parse().expect("a number");
            } else if line == "\r\n" {
                let mut body = vec![0; length];
                stream.read_exact(&mut body).await?;
                let code = self.take(&String::from_utf8(body).expect("text"));
                stream
                    .write_all(format!("HTTP/1.1 {code} So\r\ncontent-length: 0\r\n\r\n").as_bytes())
                    .await?;
            }
            line.clear();
        }
        Ok(())
    }

    fn take(&self, body: &str) -> u16 {
        match &mut *self.received() {
            Received { is_busy: true, .. } => 503,
            _ if body.contains("poison") => 422,
            Received { text, .. } => {
                text.push_str(body);
                200
            }
        }
    }

    fn received(&self) -> MutexGuard<'_, Received> {
        self.received.lock().expect("nobody panicked")
    }

    pub fn lines(&self) -> Vec<Value> {
        lines(&self.received().text)
    }

    /// Waits for just these rows, and forgets them.
    async fn gets(&self, rows: &[&str]) {
        let same =
            async || (told(&self.lines()) == rows).then_some(()).ok_or(format!("{:?}", told(&self.lines())));
        wait_until(PATIENCE, &format!("the webhook gets {rows:?}"), same).await;
        self.received().text.clear();
    }
}

#[tokio::test]
async fn a_feed_waits_for_its_sink_stands_at_what_is_refused_and_does_as_it_is_told() {
    let webhook = Webhook::start().await;
    let create = "CREATE TABLE t (id INT PRIMARY KEY, v TEXT); INSERT INTO t VALUES (1, 'a')";
    let config = format!("{FEED}to = 'hook'\nstart = 'copy'\n[sinks.hook]\nurl = '{}'\n", webhook.url);
    let site = Site::start(Flavour::MariaDb, create, &config).await;
    let state = async |state| wait_feed(&site.nodes, 0, "orders", state).await;
    webhook.gets(&["r t {id:1,v:a}"]).await;

    webhook.received().is_busy = true;
    site.server.execute("INSERT INTO shop.t VALUES (2, 'b')").await;
    let busy = state(ChannelState::Stopped).await;
    assert_eq!(busy.code, Some(StopCode::SinkUnreachable));
    assert!(busy.reason.is_some_and(|reason| reason.contains("503")));
    webhook.received().is_busy = false;
    webhook.gets(&["c t {id:2,v:b}"]).await;
    let mark = state(ChannelState::Running).await.position.expect("it has sent");

    site.server.execute("INSERT INTO shop.t VALUES (3, 'c'), (4, 'poison'), (5, 'e')").await;
    let stopped = state(ChannelState::Stopped).await;
    assert!(stopped.can_skip && !stopped.has_lost_changes, "{stopped:?}");
    assert_eq!(stopped.code, Some(StopCode::FeedChangeRejected));
    let (reason, sent_before) = (stopped.reason.expect("it says why"), stopped.messages_sent);
    assert!(
        reason.contains("shop.t with the key {\"id\":4}") && reason.ends_with("weft feed skip orders"),
        "{reason}"
    );
    assert!(site.feed("list").contains(&reason));
    webhook.gets(&["c t {id:3,v:c}"]).await;
    site.feed("skip orders");
    webhook.gets(&["c t {id:5,v:e}"]).await;
    wait_until(PATIENCE, "the audit log has what was skipped", async || {
        let (_, audit, _) = run_program(&["audit", "--admin", &site.nodes.admin_url(0)]);
        (audit.contains("skip") && audit.contains("{\"id\":4}")).then_some(()).ok_or(audit)
    })
    .await;

    // A batch whose answer the node has not read yet would come again behind the pause.
    wait_until(PATIENCE, "the node knows that the row has arrived", async || {
        let feed = wait_feed(&site.nodes, 0, "orders", ChannelState::Running).await;
        (feed.messages_sent > sent_before).then_some(()).ok_or_else(|| format!("{feed:?}"))
    })
    .await;
    site.feed("pause orders");
    state(ChannelState::Paused).await;
    site.server.execute("UPDATE shop.t SET v = 'f' WHERE id = 1").await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    webhook.gets(&[]).await;
    site.feed("resume orders");
    webhook.gets(&["u t {id:1,v:f}"]).await;

    site.feed(&format!("rewind orders --to {mark}"));
    webhook.gets(&["c t {id:3,v:c}"]).await;
    // What was skipped is tried again.
    state(ChannelState::Stopped).await;
    site.feed("skip orders");
    webhook.gets(&["c t {id:5,v:e}", "u t {id:1,v:f}"]).await;
    site.server.execute("TRUNCATE shop.t; INSERT INTO shop.t VALUES (6, 'g')").await;
    webhook.gets(&["t t null", "c t {id:6,v:g}"]).await;
    site.feed("rewind orders --to copy");
    webhook.gets(&["r t {id:6,v:g}"]).await;
}
