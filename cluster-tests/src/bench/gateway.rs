//! Benchmarks the sync gateway. One node, a MariaDB server without commit syncs and this load generator share the
//! machine. Each measurement starts its own server and node.

mod polls;
mod writes;

use std::time::{Duration, Instant};

use super::figures::{Figure, Spread, Target, number};
use crate::gateway::{Audience, GatewayPlan, GatewayWorld, ITEM_RULES, ITEM_TABLE};

const LISTENERS_PER_SOCKET: u64 = 100;
const ROWS_PER_TRANSACTION: u64 = 100;

/// The writers must not be slowed by the limit for each user.
const LIMITS: &str = "[apps.shop.limits]\nwrites_per_user = 10000\n";

/// How much of each workload runs, and how often.
#[derive(Clone, Copy)]
struct LoadSize {
    percent: u64,
    rounds: u32,
}

impl LoadSize {
    fn of(self, full: u64) -> u64 {
        (full * self.percent / 100).max(1)
    }

    async fn repeat(self, mut round: impl AsyncFnMut() -> f64) -> Spread {
        let mut values = Vec::new();
        for _ in 0..self.rounds {
            values.push(round().await);
        }
        Spread::of(values)
    }
}

pub async fn measure(percent: u64, rounds: u32) -> Vec<Figure> {
    let size = LoadSize { percent, rounds };
    let mut figures = Vec::new();
    let mut add = |what: String, unit, measured: Spread, target| {
        eprintln!("  {what}: {} {unit}", number(measured.median));
        figures.push(Figure { what: format!("gateway: {what}"), unit, measured, target });
    };
    let count = |full| number(size.of(full) as f64);

    let what = format!("statement to client with {} polls, p50", count(polls::POLLS));
    add(what, "ms", polls::latency_ms(size).await, Target::AtMost(3.0));
    let what = format!("first sync of {} rows", count(polls::SNAPSHOT_ROWS));
    add(what, "rows/s", polls::initial_rows(size).await, Target::AtLeast(60_000.0));
    let what = format!("numbered updates by {} clients", writes::CLIENTS);
    add(what, "writes/s", writes::rate(size).await, Target::AtLeast(2_500.0));
    let what = format!("fan-out of one list to {} sockets", count(1_000));
    add(what, "rows/s", fan_out(size).await, Target::AtLeast(200_000.0));

    let (few, many) = (deliveries(size, 10).await, deliveries(size, size.of(3_000)).await);
    let listeners = number((size.of(3_000) * LISTENERS_PER_SOCKET) as f64);
    add(format!("changes delivered to {listeners} listeners"), "rows/s", many, Target::AtLeast(25_000.0));
    let ratio = Spread::of([many.min, many.median, many.max].map(|rate| rate / few.median));
    add("the same, compared with 1,000 listeners".to_owned(), "x", ratio, Target::AtLeast(0.5));

    let what = format!("memory with {} idle connections", count(15_000));
    add(what, "MiB", idle_memory_mib(size).await, Target::AtMost(500.0));
    figures
}

async fn start() -> GatewayWorld {
    GatewayPlan::new(ITEM_TABLE, &format!("{ITEM_RULES}{LIMITS}")).start().await
}

async fn deliveries(size: LoadSize, sockets: u64) -> Spread {
    let world = start().await;
    let began = Instant::now();
    let audience = Audience::distinct(&world, sockets, LISTENERS_PER_SOCKET).await;
    let (took, memory_mib) = (began.elapsed(), world.deployment.process(0).memory_kib() / 1024);
    eprintln!(
        "  {} listeners opened in {took:.1?}; the node holds {memory_mib} MiB",
        sockets * LISTENERS_PER_SOCKET
    );
    size.repeat(async || audience.deliver(&world, size.of(3_000), ROWS_PER_TRANSACTION).await).await
}

/// Each row is a transaction of its own. A merged push counts once for each of its rows.
async fn fan_out(size: LoadSize) -> Spread {
    let world = start().await;
    let audience = Audience::shared(&world, size.of(1_000)).await;
    size.repeat(async || audience.deliver(&world, 2_000, 1).await).await
}

/// Each connection has a token and one listener. This is measured once, because it hardly varies.
async fn idle_memory_mib(size: LoadSize) -> Spread {
    let world = start().await;
    let audience = Audience::distinct(&world, size.of(15_000), 1).await;
    tokio::time::sleep(Duration::from_secs(size.of(60))).await;
    let memory_mib = world.deployment.process(0).memory_kib() as f64 / 1024.0;
    // This shows that every connection was still open.
    audience.deliver(&world, size.of(15_000), 1).await;
    Spread::of([memory_mib])
}
