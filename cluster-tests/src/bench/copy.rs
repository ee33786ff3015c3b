//! Benchmarks the initial copy of five million rows of 190 bytes into an empty site, while the source takes
//! writes. It compares `start = "copy"` in a two-way channel with a piped dump.

use std::convert::Infallible;
use std::process::Stdio;
use std::time::{Duration, Instant};

use mysql_async::prelude::Queryable;
use tokio::time::{interval, sleep};
use weft_actors::status::ChannelState;

use super::CATCH_UP_MAX;
use super::figures::{Figure, Spread, Target};
use super::prepared::with_large_buffers;
use crate::nodes::{Deployment, wait_equal};
use crate::servers::{Flavour, Server, ServerOptions};

const ROWS: u64 = 5_000_000;
/// The number of rows that one statement inserts.
const ROWS_AT_ONCE: u64 = 50_000;
const WRITE_EVERY: Duration = Duration::from_millis(10);
const CHANNEL: &str =
    "[channels.bench]\nbetween = ['sh.main', 'bj.main']\ntables = ['bench.*']\nstart = 'copy'\n";

/// What a copy took.
struct CopyCost {
    seconds: f64,
    memory_mib: f64,
    /// The 99th percentile of the lag of another table's changes during the copy.
    delay_ms: f64,
}

pub async fn measure(flavour: Flavour, percent: u64, rounds: u32) -> Vec<Figure> {
    let start = |id| Server::start(with_large_buffers(ServerOptions::of(flavour, id)));
    let (source, rows) = (start(1).await, ROWS * percent / 100);
    make_rows(&source, rows).await;
    let (mut ratios, mut costs) = (Vec::new(), Vec::new());
    for round in 1..=rounds {
        let dumped = dump(&source, &start(2).await, rows).await;
        let cost = copy(&source, &start(2).await, rows).await;
        eprintln!("  round {round}: dump {dumped:.1} s, copy {:.1} s", cost.seconds);
        ratios.push(cost.seconds / dumped);
        costs.push(cost);
    }
    let figure = |what: &str, unit, measured: Vec<f64>, most| Figure {
        what: format!("copy of {rows} rows: {what}, {}", flavour.name()),
        unit,
        measured: Spread::of(measured),
        target: Target::AtMost(most),
    };
    vec![
        figure("time, to a dump's", "x", ratios, 1.0),
        figure("memory of a node", "MiB", costs.iter().map(|cost| cost.memory_mib).collect(), 300.0),
        figure("delay of another table, p99", "ms", costs.iter().map(|cost| cost.delay_ms).collect(), 100.0),
    ]
}

/// The table of sysbench.
async fn make_rows(source: &Server, rows: u64) {
    let create = "CREATE DATABASE bench; USE bench; CREATE TABLE other (id INT PRIMARY KEY, n INT) SELECT 1 id, 0 n; CREATE \
                  TABLE t (id INT PRIMARY KEY, k INT NOT NULL, c CHAR(120) NOT NULL, pad CHAR(60) NOT NULL, KEY (k))";
    source.execute(create).await;
    for first in (0..rows).step_by(ROWS_AT_ONCE as usize) {
        let insert = format!(
            "SET sql_log_bin = 0; INSERT INTO bench.t WITH RECURSIVE s (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM s WHERE n < \
             249) SELECT id, CRC32(id) % {rows}, LEFT(SHA2(id, 512), 120), LEFT(SHA2(id, 256), 60) FROM (SELECT {first} + \
             250 * a.n + b.n id FROM s a, s b WHERE 250 * a.n < {ROWS_AT_ONCE}) ids ORDER BY id"
        );
        source.execute(&insert).await;
    }
}

/// Changes rows all over the table that is copied.
async fn keep_writing(source: &Server, rows: u64) -> Infallible {
    let (mut conn, mut ticks) = (source.conn().await, interval(WRITE_EVERY));
    loop {
        ticks.tick().await;
        let update = format!("UPDATE bench.t SET k = k + 1 WHERE id = {}", rand::random_range(0..rows));
        conn.query_drop(update).await.expect("the source takes writes");
    }
}

/// Copies the table with a piped dump, and returns the seconds that took.
async fn dump(source: &Server, target: &Server, rows: u64) -> f64 {
    let (flavour, began) = (source.flavour(), Instant::now());
    let (mut dump, mut load) = (source.aim(flavour.dump_program()), target.aim(flavour.client_program()));
    // With the GTIDs, MySQL's dump would be loaded without a binlog.
    dump.args((flavour == Flavour::MySql).then_some("--set-gtid-purged=OFF")).args([
        "--single-transaction",
        "--databases",
        "bench",
    ]);
    let piped = tokio::task::spawn_blocking(move || {
        let mut dump = dump.stdout(Stdio::piped()).spawn().expect("it comes with the server");
        let loaded = load.stdin(dump.stdout.take().expect("piped")).status();
        assert!(
            [dump.wait(), loaded].iter().all(|status| status.as_ref().is_ok_and(|status| status.success()))
        );
    });
    tokio::select! {
        piped = piped => piped.expect("both end well"),
        never = keep_writing(source, rows) => match never {},
    }
    began.elapsed().as_secs_f64()
}

/// Copies the table with Weft, timed from the start of the nodes.
async fn copy(source: &Server, target: &Server, rows: u64) -> CopyCost {
    source.execute("DROP DATABASE IF EXISTS weft").await;
    let mut deployment = Deployment::new(&["sh", "bj"], &[source, target], "", CHANNEL);
    let (began, mut delays_ms) = (Instant::now(), Vec::new());
    deployment.start_all().await;
    let memory = [0, 1].map(|node| deployment.process(node).watch_memory());
    let copied = async {
        while !deployment
            .direction(1, "bench", "sh.main")
            .await
            .is_ok_and(|one| one.state == ChannelState::Running)
        {
            assert!(began.elapsed() < CATCH_UP_MAX, "{:?}", deployment.status(1).await);
            sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::select! {
        () = copied => {}
        never = keep_writing(source, rows) => match never {},
        never = keep_timing(source, target, &mut delays_ms) => match never {},
    }
    let seconds = began.elapsed().as_secs_f64();
    let cpu =
        [target.process(), deployment.process(0), deployment.process(1)].map(|process| process.cpu_time());
    eprintln!("  CPU of the target, the source's node and the target's: {cpu:.1?}");
    wait_equal(&[source, target], &["bench.t"]).await;
    delays_ms.sort_by(f64::total_cmp);
    let memory_mib = memory[0].most_mib().max(memory[1].most_mib()) as f64;
    CopyCost { seconds, memory_mib, delay_ms: delays_ms[delays_ms.len() * 99 / 100] }
}

/// From the commit at the source until the change is seen at the target, once that has the table.
async fn keep_timing(source: &Server, target: &Server, delays_ms: &mut Vec<f64>) -> Infallible {
    let (mut writer, mut reader) = (source.conn().await, target.conn().await);
    let mut seen = async || reader.query_first::<u64, _>("SELECT n FROM bench.other").await.ok().flatten();
    loop {
        sleep(Duration::from_millis(100)).await;
        let Some(before) = seen().await else { continue };
        writer.query_drop("UPDATE bench.other SET n = n + 1").await.expect("the source takes writes");
        let committed = Instant::now();
        while seen().await == Some(before) {
            sleep(Duration::from_millis(3)).await;
        }
        delays_ms.push(committed.elapsed().as_secs_f64() * 1e3);
    }
}
