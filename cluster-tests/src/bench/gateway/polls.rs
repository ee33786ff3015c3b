//! Measures the gateway's long polling, which Electric's client uses: its latency, and the speed of a first sync.

use std::time::{Duration, Instant};

use bytes::Bytes;
use mysql_async::prelude::Queryable;
use serde_json::Value;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::task::JoinSet;

use super::{LoadSize, start};
use crate::bench::figures::Spread;
use crate::gateway::GatewayWorld;
use crate::nodes::PATIENCE;

pub(super) const POLLS: u64 = 1_000;
pub(super) const SNAPSHOT_ROWS: u64 = 1_000_000;

/// 200 writes per second.
const WRITE_INTERVAL: Duration = Duration::from_millis(5);

/// A client that follows one shape.
struct ShapeClient {
    http: reqwest::Client,
    url: String,
    offset: String,
    handle: Option<String>,
    is_up_to_date: bool,
}

impl ShapeClient {
    fn new(world: &GatewayWorld, http: &reqwest::Client, parameters: &str) -> ShapeClient {
        let url = format!("{}/shape?table=shop.item{parameters}", world.app_url(0));
        ShapeClient { http: http.clone(), url, offset: "-1".to_owned(), handle: None, is_up_to_date: false }
    }

    /// Returns the next page of the snapshot, or waits for the next changes.
    async fn next(&mut self) -> Bytes {
        let mut parameters = vec![("offset", self.offset.as_str())];
        parameters.extend(self.handle.as_deref().map(|handle| ("handle", handle)));
        parameters.extend(self.is_up_to_date.then_some(("live", "true")));
        let response = self.http.get(&self.url).query(&parameters).send().await;
        let response =
            response.and_then(reqwest::Response::error_for_status).expect("the gateway serves the shape");
        let header = |name: &str| Some(response.headers().get(name)?.to_str().ok()?.to_owned());
        self.offset = header("electric-offset").expect("every response has an offset");
        self.handle = header("electric-handle");
        self.is_up_to_date = header("electric-up-to-date").is_some();
        response.bytes().await.expect("the response is complete")
    }
}

/// Each row contains the time just before its statement was sent, in microseconds since `epoch`.
pub(super) async fn latency_ms(size: LoadSize) -> Spread {
    let (world, http, epoch) = (start().await, reqwest::Client::new(), Instant::now());
    let (sender, mut latencies) = unbounded_channel();
    let (lists, mut pollers) = (size.of(POLLS), JoinSet::new());
    for list in 0..lists {
        let mut client = ShapeClient::new(&world, &http, &format!("&where=list_id%3D{list}"));
        client.next().await;
        pollers.spawn(report_latencies(client, epoch, sender.clone()));
    }
    let mut writer = world.servers[0].conn().await;
    size.repeat(async || {
        let writes = size.of(2_000).max(200);
        let mut ticks = tokio::time::interval(WRITE_INTERVAL);
        for write in 0..writes {
            ticks.tick().await;
            let (list, sent_us) = (write % lists, epoch.elapsed().as_micros());
            let sql = format!("INSERT INTO shop.item (list_id, n) VALUES ({list}, {sent_us})");
            writer.query_drop(sql).await.expect("the server accepts the row");
        }
        let mut all = Vec::new();
        for _ in 0..writes {
            all.extend(tokio::time::timeout(PATIENCE, latencies.recv()).await.expect("every row arrives"));
        }
        Spread::of(all).median
    })
    .await
}

async fn report_latencies(mut client: ShapeClient, epoch: Instant, latencies: UnboundedSender<f64>) {
    loop {
        let body = client.next().await;
        let arrived_us = epoch.elapsed().as_micros() as f64;
        let messages: Vec<Value> = serde_json::from_slice(&body).expect("the body is an array");
        for sent in messages.iter().filter_map(|message| message["value"]["n"].as_str()) {
            let sent_us: f64 = sent.parse().expect("the column is a number");
            if latencies.send((arrived_us - sent_us) / 1e3).is_err() {
                return;
            }
        }
    }
}

/// One client fetches a table of 200-byte rows. The rows are counted after the time has been taken.
pub(super) async fn initial_rows(size: LoadSize) -> Spread {
    let (world, http, rows) = (start().await, reqwest::Client::new(), size.of(SNAPSHOT_ROWS));
    let fill = format!(
        "SET sql_log_bin = 0; INSERT INTO shop.item SELECT seq, 0, seq, REPEAT('x', 180) FROM shop.seq_1_to_{rows}"
    );
    world.servers[0].execute(&fill).await;
    size.repeat(async || {
        let (mut client, mut pages, began) =
            (ShapeClient::new(&world, &http, ""), Vec::new(), Instant::now());
        while !client.is_up_to_date {
            pages.push(client.next().await);
        }
        let took = began.elapsed();
        let rows_in = |page: &Bytes| {
            let messages: Vec<Value> = serde_json::from_slice(page).expect("the body is an array");
            messages.iter().filter(|message| message["headers"]["operation"] == "insert").count() as u64
        };
        assert_eq!(pages.iter().map(rows_in).sum::<u64>(), rows);
        rows as f64 / took.as_secs_f64()
    })
    .await
}
