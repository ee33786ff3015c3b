//! Measures how long a client of the global binlog waits: for each commit, when the merging node is killed, and when a
//! member joins. The site has three nodes, and the client reads from one that does not merge.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use tokio::task::JoinSet;
use weft_actors::ports::{SourceReader, StreamFrom};
use weft_mysql::connect::Endpoint;
use weft_mysql::source::ServerSource;

use crate::bench::figures::{Figure, Spread, Target};
use crate::nodes::PATIENCE;
use crate::servers::{Flavour, ServerOptions};
use crate::shards::{GLOBAL_SERVER_ID, REPLICA_PASSWORD, REPLICA_USER, Shards, ShardsOptions};
use crate::wait::wait_until;

/// The clients together commit 200 transactions a second.
const WRITERS: u64 = 4;
const PERIOD: Duration = Duration::from_millis(20);
/// How long each kind of transaction is measured in a round, at 100 percent.
const MEASURED_FOR: Duration = Duration::from_secs(10);
/// Each row has this text and then its transaction's number, in 12 digits.
const MARK: &[u8] = b"timed#";

/// When each transaction was committed or received, by its number.
type Times = Arc<Mutex<BTreeMap<u64, Instant>>>;

fn note(times: &Times, number: u64) {
    times.lock().expect("nothing panics while it holds the lock").entry(number).or_insert_with(Instant::now);
}

fn read(times: &Times) -> BTreeMap<u64, Instant> {
    times.lock().expect("nothing panics while it holds the lock").clone()
}

pub async fn measure(flavour: Flavour, percent: u64, rounds: u32) -> Vec<Figure> {
    let options = ShardsOptions {
        servers: (1..=4).map(|id| ServerOptions::of(flavour, id)).collect(),
        schema: "CREATE DATABASE shop; CREATE TABLE shop.timed (id BIGINT PRIMARY KEY, mark VARCHAR(20))"
            .to_owned(),
        ..ShardsOptions::of(flavour)
    };
    let (mut shards, mut all) = (Shards::start(options.nodes(3)).await, [const { Vec::new() }; 4]);
    let duration = (MEASURED_FOR * percent as u32 / 100).max(Duration::from_secs(2));
    for first in (0..u64::from(rounds)).map(|round| round * 4_000_000) {
        for (kind, is_xa) in [false, true].into_iter().enumerate() {
            let traffic = TimedTraffic::start(&shards, first + kind as u64 * 1_000_000, is_xa).await;
            tokio::time::sleep(duration).await;
            all[kind].push(traffic.finish().await.0);
        }
        let traffic = TimedTraffic::start(&shards, first + 2_000_000, false).await;
        let merger = shards.merging_node().await;
        shards.nodes.kill9(merger);
        shards.sync().await;
        all[2].push(traffic.finish().await.1);
        shards.nodes.start(merger);
        shards.nodes.wait_ready(merger).await;

        let traffic = TimedTraffic::start(&shards, first + 3_000_000, false).await;
        shards.set_members(&[0, 1, 2, 3], &[]).await.expect("the shard joins");
        shards.sync().await;
        all[3].push(traffic.finish().await.1);
        eprintln!("  delays in ms and pauses in s so far: {all:.2?}");
        shards.set_members(&[0, 1, 2], &[]).await.expect("the shard leaves");
    }
    let targets = [
        ("commit to client, p99", "ms", 10.0),
        ("commit to client, XA, p99", "ms", 50.0),
        ("a client's pause when the merging node is killed", "s", 10.0),
        ("a client's pause when a member joins", "s", 1.0),
    ];
    let figure = |((what, unit, most), values): ((&str, &'static str, f64), Vec<f64>)| Figure {
        what: format!("global, {}: {what}", flavour.name()),
        unit,
        measured: Spread::of(values),
        target: Target::AtMost(most),
    };
    targets.into_iter().zip(all).map(figure).collect()
}

/// Writers at the first three shards, and a client of the global binlog.
struct TimedTraffic {
    committed: Times,
    received: Times,
    stop: Arc<AtomicBool>,
    writers: JoinSet<()>,
    _client: JoinSet<()>,
}

impl TimedTraffic {
    /// Returns once the client receives transactions. Their numbers start at `first`.
    async fn start(shards: &Shards, first: u64, is_xa: bool) -> TimedTraffic {
        let (port, end) = (shards.binlog_port((shards.merging_node().await + 1) % 3), shards.sync().await);
        let (user, password) = (REPLICA_USER.to_owned(), REPLICA_PASSWORD.to_owned());
        let endpoint = Endpoint { port, user, password, ..shards.servers[0].endpoint() };
        let (committed, received, stop): (Times, Times, Arc<AtomicBool>) = Default::default();
        let (mut writers, mut client) = (JoinSet::new(), JoinSet::new());
        client.spawn(receive(
            endpoint,
            StreamFrom::Position { file: end.file, position: end.position },
            received.clone(),
        ));
        shards.servers[0].execute(&insert(first, 0)).await;
        wait_until(PATIENCE, "the client receives", async || {
            read(&received).get(&first).map(drop).ok_or_else(String::new)
        })
        .await;
        for writer in 1..=WRITERS {
            let conns =
                futures::future::join_all(shards.servers[..3].iter().map(|server| server.conn())).await;
            writers.spawn(write(conns, first + writer, is_xa, committed.clone(), stop.clone()));
        }
        TimedTraffic { committed, received, stop, writers, _client: client }
    }

    /// Returns the 99th percentile of the delays in milliseconds, and the longest delay in seconds.
    async fn finish(self) -> (f64, f64) {
        self.stop.store(true, Ordering::Relaxed);
        self.writers.join_all().await;
        let committed = read(&self.committed);
        let mut delays = wait_until(PATIENCE, "the client has everything", async || {
            let received = read(&self.received);
            let delay =
                |(number, at): (&u64, &Instant)| Some(received.get(number)?.saturating_duration_since(*at));
            committed.iter().map(delay).collect::<Option<Vec<Duration>>>().ok_or_else(String::new)
        })
        .await;
        delays.sort_unstable();
        (delays[delays.len() * 99 / 100].as_secs_f64() * 1e3, delays[delays.len() - 1].as_secs_f64())
    }
}

fn insert(number: u64, branch: u64) -> String {
    format!("INSERT INTO shop.timed VALUES ({}, '{}{number:012}')", 2 * number + branch, MARK.escape_ascii())
}

async fn write(mut conns: Vec<Conn>, mut number: u64, is_xa: bool, committed: Times, stop: Arc<AtomicBool>) {
    tokio::time::sleep(PERIOD * (number % WRITERS) as u32 / WRITERS as u32).await;
    let mut ticks = tokio::time::interval(PERIOD);
    while !stop.load(Ordering::Relaxed) {
        ticks.tick().await;
        let (one, other, xid) =
            ((number % 3) as usize, ((number + 1) % 3) as usize, format!("'timed{number}'"));
        let prepare =
            |branch| format!("XA START {xid}; {}; XA END {xid}; XA PREPARE {xid}", insert(number, branch));
        let commit = format!("XA COMMIT {xid}");
        let steps = match is_xa {
            true => vec![(one, prepare(0)), (other, prepare(1)), (one, commit.clone()), (other, commit)],
            false => vec![(one, insert(number, 0))],
        };
        for (shard, sql) in steps {
            conns[shard].query_drop(sql).await.expect("the shard takes the transaction");
        }
        note(&committed, number);
        number += WRITERS;
    }
}

/// Reads the binlog for ever. After an error it reads again from the same position.
async fn receive(endpoint: Endpoint, from: StreamFrom, received: Times) {
    let source = ServerSource::new(endpoint, "sh.all", "bench");
    loop {
        if let Ok(mut stream) = source.stream(from.clone(), GLOBAL_SERVER_ID).await {
            while let Ok(events) = stream.next().await {
                let marked = events.iter().flat_map(|event| event.windows(MARK.len() + 12));
                let numbers =
                    marked.filter_map(|bytes| str::from_utf8(bytes.strip_prefix(MARK)?).ok()?.parse().ok());
                numbers.for_each(|number| note(&received, number));
            }
        }
        tokio::time::sleep(PERIOD).await;
    }
}
