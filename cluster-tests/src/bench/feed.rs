//! Benchmarks change feeds: their throughput compared with Debezium, the latency from a commit to a reader,
//! and publishing to Kafka.

use std::time::{Duration, Instant};

use mysql_async::prelude::Queryable;
use weft_actors::status::ChannelState;
use weft_actors::status::feed::FeedStatus;
use weft_sinks::testing::{MockKafka, MockRegistry};

use super::CatchUp;
use super::backlog::Backlog;
use super::figures::{Figure, Spread, Target};
use super::prepared::Prepared;
use super::weft::{SH, Sites, wait_captured};
use crate::debezium;
use crate::nodes::PATIENCE;
use crate::servers::Flavour;
use crate::wait::watch_for;

pub(super) const FEED: &str = "[feeds.bench]\nfrom = 'sh.main'\ntables = ['bench.*']\n";
/// Commits that are timed in each round.
const SAMPLES: u64 = 300;
/// The formats that are compared with the default one, and the share of its rate that each must reach.
const JSON_FORMATS: [(&str, f64); 2] = [("canal", 0.8), ("maxwell", 0.8)];
const AVRO: (&str, f64) = ("avro", 1.0);

pub async fn measure(flavour: Flavour, percent: u64, rounds: u32) -> Vec<Figure> {
    let mut figures = Vec::new();
    for backlog in [Backlog::A, Backlog::B, Backlog::C] {
        let prepared = Prepared::make(flavour, backlog, percent).await;
        let (mut ours, mut theirs, mut delays, mut sent) = (vec![], vec![], vec![], vec![]);
        let (mut json_shares, mut avro_shares) = ([vec![], vec![]], vec![]);
        for round in 1..=rounds {
            let sites = Sites::source_alone(&prepared, FEED).await;
            ours.push(by_weft(&sites, &prepared).await);
            theirs.extend((!flavour.is_mariadb()).then(|| by_debezium(&sites, &prepared)));
            eprintln!("  {backlog:?}, round {round}: {:?}, Debezium {:?}", ours.last(), theirs.last());
            let default_rate = reading_rate(&sites, &prepared, "debezium").await;
            for ((format, _), shares) in JSON_FORMATS.iter().zip(&mut json_shares) {
                shares.push(reading_rate(&sites, &prepared, format).await / default_rate);
            }
            if backlog == Backlog::B {
                delays.push(delay_ms(&sites).await);
                drop(sites);
                let default_rate = into_kafka(&prepared, "").await;
                let avro =
                    format!("format = 'avro'\nschema_registry.url = '{}'\n", MockRegistry::start().url);
                avro_shares.push(into_kafka(&prepared, &avro).await / default_rate);
                sent.push(default_rate);
            }
        }
        let each = |of: fn(&CatchUp) -> f64| ours.iter().map(of).collect::<Vec<_>>();
        let paired = |of: fn(&CatchUp) -> f64| {
            ours.iter().zip(&theirs).map(|(a, b)| of(a) / of(b)).collect::<Vec<_>>()
        };
        let all = [
            (
                "binlog to a reader's lines",
                "rows/s",
                each(CatchUp::rows_per_second),
                Target::AtLeast(150_000.0),
            ),
            ("the node's CPU for 1,000 of them", "ms", each(CatchUp::cpu_ms), Target::AtMost(8.0)),
            ("its memory", "MiB", each(|one| one.memory_mib as f64), Target::AtMost(50.0)),
            ("lines a second, to Debezium's", "x", paired(CatchUp::rows_per_second), Target::AtLeast(3.0)),
            ("CPU for a line, to Debezium's", "x", paired(CatchUp::cpu_ms), Target::AtMost(0.25)),
            ("commit to reader, p50", "ms", delays, Target::AtMost(2.0)),
            ("event buffer to librdkafka's mock cluster", "rows/s", sent, Target::AtLeast(100_000.0)),
        ];
        let shares = JSON_FORMATS.into_iter().zip(json_shares).chain([(AVRO, avro_shares)]);
        let shares = shares.map(|((format, least), measured)| {
            (
                format!("rate in the format {format}, to that in the default format"),
                "x",
                measured,
                Target::AtLeast(least),
            )
        });
        let all =
            all.into_iter().map(|(what, unit, measured, target)| (what.to_owned(), unit, measured, target));
        figures.extend(all.chain(shares).filter(|one| !one.2.is_empty()).map(
            |(what, unit, measured, target)| {
                let what = format!("{backlog:?}, {}, feed: {what}", flavour.name());
                Figure { what, unit, measured: Spread::of(measured), target }
            },
        ));
    }
    figures
}

pub(super) fn url(sites: &Sites, rest: &str) -> String {
    format!("{}/v1/feeds/bench{rest}", sites.deployment.admin_url(SH))
}

async fn open(sites: &Sites, query: &str) -> reqwest::Response {
    let served = async || {
        let answer = sites.deployment.client.get(url(sites, &format!("/changes?{query}"))).send().await;
        answer.and_then(reqwest::Response::error_for_status).map_err(|error| error.to_string())
    };
    watch_for(PATIENCE, "the node serves the feed", served).await
}

/// The node has just started to read the binlog, so capture is included in the time.
async fn by_weft(sites: &Sites, prepared: &Prepared) -> CatchUp {
    let (node, began) = (sites.deployment.process(SH), Instant::now());
    let (before, memory) = (node.cpu_time(), node.watch_memory());
    let mut answer = open(sites, &format!("after=oldest&limit={}", prepared.rows)).await;
    while answer.chunk().await.expect("the answer is unbroken").is_some() {}
    let (took, cpu) = (began.elapsed(), node.cpu_time() - before);
    let metrics = sites.deployment.metrics(SH).await.expect("the node answers");
    let all = format!("weft_feed_read_records_total{{feed=\"bench\"}} {}\n", prepared.rows);
    assert!(metrics.contains(&all), "not {all}");
    CatchUp { rows: prepared.rows, took, cpu, memory_mib: memory.most_mib() }
}

/// The rows a second that a reader gets once they have been captured.
async fn reading_rate(sites: &Sites, prepared: &Prepared, format: &str) -> f64 {
    let began = Instant::now();
    let mut answer = open(sites, &format!("after=oldest&limit={}&format={format}", prepared.rows)).await;
    while answer.chunk().await.expect("the answer is unbroken").is_some() {}
    prepared.rows as f64 / began.elapsed().as_secs_f64()
}

/// Debezium is timed from its first change, and sends its output nowhere.
fn by_debezium(sites: &Sites, prepared: &Prepared) -> CatchUp {
    let told =
        debezium::read(sites.source.port(), "bench", &prepared.begin, prepared.rows, &["--quiet"]).remove(0);
    let time = |field: &str| Duration::from_millis(told[field].as_u64().expect("a number"));
    CatchUp { rows: prepared.rows, took: time("took_ms"), cpu: time("cpu_ms"), memory_mib: 0 }
}

/// The latency is measured from the moment the client's commit is acknowledged.
async fn delay_ms(sites: &Sites) -> f64 {
    let (mut answer, mut writer, mut took) =
        (open(sites, "after=now").await, sites.source.conn().await, Vec::new());
    for id in 1..=SAMPLES {
        writer
            .query_drop(format!("INSERT INTO bench.orders VALUES (-{id}, 7, 'timed')"))
            .await
            .expect("it is new");
        let (committed, mut text) = (Instant::now(), Vec::new());
        while !text.windows(5).any(|word| word == b"\"END\"") {
            text.extend(answer.chunk().await.expect("the answer is unbroken").expect("it continues"));
        }
        took.push(committed.elapsed().as_secs_f64() * 1e3);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Spread::of(took).median
}

pub(super) async fn status(sites: &Sites) -> Result<FeedStatus, String> {
    sites.deployment.status(SH).await?.feeds.pop().ok_or_else(String::new)
}

/// `keys` has more keys of the sink.
async fn into_kafka(prepared: &Prepared, keys: &str) -> f64 {
    let kafka = MockKafka::start();
    kafka.create_topic("sh.main.bench.orders", 4);
    let sites =
        Sites::source_alone(prepared, &format!("{FEED}to = 'k'\n[sinks.k]\nurl = '{}'\n{keys}", kafka.url()))
            .await;
    wait_captured(&sites.deployment, SH, &prepared.end).await;
    let order = async |verb: &str, body: &'static str| {
        let answer = sites.deployment.client.post(url(&sites, verb)).body(body).send().await;
        answer.and_then(reqwest::Response::error_for_status).expect("the node does it");
    };
    order("/pause", "").await;
    let paused = async || {
        Some(status(&sites).await?).filter(|feed| feed.state == ChannelState::Paused).ok_or(String::new())
    };
    let before = watch_for(PATIENCE, "the feed is paused", paused).await.messages_sent;
    order("/rewind", "{\"to\":\"oldest\"}").await;
    let began = Instant::now();
    order("/resume", "").await;
    let has_all = async || {
        Some(status(&sites).await?)
            .filter(|feed| feed.messages_sent >= before + prepared.rows)
            .ok_or(String::new())
    };
    watch_for(PATIENCE, "Kafka has all rows", has_all).await;
    prepared.rows as f64 / began.elapsed().as_secs_f64()
}
