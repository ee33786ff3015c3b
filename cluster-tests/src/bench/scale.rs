//! Benchmarks large deployments: the CPU time of a channel with many tables, and the memory of a ledger with
//! many keys.

use super::backlog::Backlog;
use super::figures::{Figure, Spread, Target};
use super::prepared::{Prepared, with_large_buffers};
use super::weft::{self, BenchChannel};
use crate::nodes::Deployment;
use crate::servers::{Flavour, Server, ServerOptions};

/// Backlog B is written this many times. Each table then gets 500 rows, so one-time work for each table
/// hardly counts.
const LENGTH: u64 = 5;

/// Compares the CPU time of single-row inserts into 1,000 tables with that of as many inserts into one. The
/// files are grown beforehand, because extending 1,000 small files costs a server more than extending a large
/// one.
pub async fn tables(flavour: Flavour, percent: u64, rounds: u32) -> Vec<Figure> {
    let one = Prepared::make_grown(flavour, Backlog::B, LENGTH * percent).await;
    let many = Prepared::make_grown(flavour, Backlog::Spread, LENGTH * percent).await;
    let (mut ratios, mut memory_mib) = (Vec::new(), Vec::new());
    for round in 1..=rounds {
        let one = weft::catch_up(&one, false, BenchChannel::One, weft::SHARDS).await.cpu_ms();
        let many = weft::catch_up(&many, false, BenchChannel::One, weft::SHARDS).await;
        memory_mib.push(many.memory_mib as f64);
        let many = many.cpu_ms();
        eprintln!("  round {round}: CPU ms per 1,000 rows: {one:.1} into one table, {many:.1} into 1,000");
        ratios.push(many / one);
    }
    let figure = |what: &str, unit, measured, most| Figure {
        what: format!("1,000 tables: {what}, {}", flavour.name()),
        unit,
        measured: Spread::of(measured),
        target: Target::AtMost(most),
    };
    vec![
        figure("CPU per row, to one table", "x", ratios, 1.15),
        figure("memory of a node besides the mapped buffer", "MiB", memory_mib, 256.0),
    ]
}

/// Measures the memory of a node whose ledger has ten million keys.
pub async fn ledger(percent: u64) -> Vec<Figure> {
    const TRANSACTIONS: u64 = 100;
    let source = Server::start(with_large_buffers(ServerOptions::new(1))).await;
    let other = Server::start(ServerOptions::new(2)).await;
    source.execute("CREATE DATABASE bench; CREATE TABLE bench.keyed (id INT PRIMARY KEY)").await;
    let channel = "[channels.bench]\nbetween = [\"sh.main\", \"bj.main\"]\ntables = [\"bench.*\"]\n";
    let mut deployment = Deployment::new(&["sh", "bj"], &[&source, &other], "", channel);
    deployment.start_all().await;
    // The rows need not go anywhere.
    deployment.kill9(1);
    let before = deployment.process(0).memory_kib();
    let each = 100_000 * percent / 100;
    for transaction in 0..TRANSACTIONS {
        let (from, to) = (transaction * each + 1, (transaction + 1) * each);
        source.execute(&format!("INSERT INTO bench.keyed SELECT seq FROM bench.seq_{from}_to_{to}")).await;
    }
    let end = source.binlog_position().await;
    weft::wait_captured(&deployment, weft::SH, &end).await;
    let mib = (deployment.process(0).memory_kib() - before) as f64 / 1024.0;
    eprintln!("  {} keys: {mib:.0} MiB", each * TRANSACTIONS);
    vec![Figure {
        what: format!("ledger of {} million keys: memory", each * TRANSACTIONS / 1_000_000),
        unit: "MiB",
        measured: Spread::of([mib]),
        target: Target::AtMost(400.0),
    }]
}
