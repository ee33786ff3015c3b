//! Benchmarks replication through a message broker, alternating with a direct link. Everything runs on the loopback
//! address.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use weft_actors::testing::broker::BrokerFaults;

use super::backlog::Backlog;
use super::figures::{Figure, Spread, Target};
use super::latency;
use super::prepared::Prepared;
use super::weft::{BJ, Sites};
use crate::brokers::{FaultySqs, SharedRabbitMq, give_aws_keys, section};
use crate::nodes::{Deployment, PATIENCE};
use crate::servers::{Flavour, Server, ServerOptions};
use crate::wait::wait_until;

const SITES: [&str; 2] = ["sh", "bj"];
/// How long the messages of idle sites are counted.
const IDLE_FOR: Duration = Duration::from_secs(10);

/// Returns nothing if RabbitMQ is not installed.
pub async fn measure(percent: u64, rounds: u32) -> Vec<Figure> {
    let Some(rabbitmq) = SharedRabbitMq::start(Ipv4Addr::LOCALHOST) else { return Vec::new() };
    let sysbench = Prepared::make(Flavour::MariaDb, Backlog::A, percent).await;
    let empty = Prepared::make(Flavour::MariaDb, Backlog::B, 0).await;
    let through_rabbitmq = section(&rabbitmq.keys(), &SITES);
    let (mut rates, mut delays, mut faulty, mut idle) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for round in 1..=rounds {
        let (direct, brokered) = (rate(&sysbench, "").await, rate(&sysbench, &through_rabbitmq).await);
        eprintln!("  round {round}: {direct:.0} rows/s directly, {brokered:.0} through RabbitMQ");
        rates.push(brokered / direct);
        let (direct, brokered) = (median_ms(&empty, "").await, median_ms(&empty, &through_rabbitmq).await);
        eprintln!("  round {round}: p50 {direct:.1} ms directly, {brokered:.1} through RabbitMQ");
        delays.push(brokered - direct);
        let sound = rate_with(&sysbench, BrokerFaults::default()).await;
        let with_faults = rate_with(&sysbench, BrokerFaults::STANDARD).await;
        eprintln!(
            "  round {round}: {sound:.0} rows/s through the SQS test server, {with_faults:.0} with faults"
        );
        faulty.push(with_faults / sound);
        idle.push(idle_messages_per_second().await);
    }
    let figure = |what: &str, unit, values: Vec<f64>, target| Figure {
        what: what.to_owned(),
        unit,
        measured: Spread::of(values),
        target,
    };
    vec![
        figure("through RabbitMQ: rate of catching up, to a direct link's", "x", rates, Target::AtLeast(0.5)),
        figure("through RabbitMQ: p50 of latency above a direct link's", "ms", delays, Target::AtMost(15.0)),
        figure(
            "through a broker with the standard faults: rate, to none",
            "x",
            faulty,
            Target::AtLeast(1.0 / 3.0),
        ),
        figure("messages of two idle sites with three nodes each", "/s", idle, Target::AtMost(50.0)),
    ]
}

/// Returns the sites once the target's node has heard from the source's node.
async fn connected(prepared: &Prepared, broker: &str) -> Sites {
    let sites = Sites::paused_behind(prepared, broker).await;
    wait_all_alive(&sites.deployment, BJ).await;
    sites
}

async fn wait_all_alive(deployment: &Deployment, node: usize) {
    let are_alive = async || {
        let nodes = deployment.status(node).await?.nodes;
        if nodes.iter().all(|node| node.alive) { Ok(()) } else { Err(format!("{nodes:?}")) }
    };
    wait_until(PATIENCE, "all nodes are alive", are_alive).await;
}

async fn rate(prepared: &Prepared, broker: &str) -> f64 {
    let sites = connected(prepared, broker).await;
    let began = Instant::now();
    sites.order(BJ, "resume").await;
    sites.wait_target(&prepared.end).await;
    let took = began.elapsed();
    prepared.assert_equal(&sites.source, &sites.target).await;
    prepared.rows as f64 / took.as_secs_f64()
}

async fn rate_with(prepared: &Prepared, faults: BrokerFaults) -> f64 {
    let sqs = FaultySqs::start(Ipv4Addr::LOCALHOST, faults);
    rate(prepared, &section(&sqs.keys(), &SITES)).await
}

async fn median_ms(prepared: &Prepared, broker: &str) -> f64 {
    let sites = connected(prepared, broker).await;
    sites.order(BJ, "resume").await;
    sites.wait_target(&prepared.end).await;
    latency::measure(&sites.source, &sites.target, 1_000_000_000).await.p50
}

async fn idle_messages_per_second() -> f64 {
    let sqs = FaultySqs::start(Ipv4Addr::LOCALHOST, BrokerFaults::default());
    let (sh, bj) = tokio::join!(Server::start(ServerOptions::new(11)), Server::start(ServerOptions::new(12)));
    let channel = "[channels.orders]\nbetween = [\"sh.main\", \"bj.main\"]\ntables = [\"shop.*\"]\n";
    let more = section(&sqs.keys(), &SITES) + channel;
    let mut deployment = Deployment::clustered(&SITES, 3, &[&sh, &bj], "", &more);
    give_aws_keys(&mut deployment);
    deployment.start_all().await;
    wait_all_alive(&deployment, 0).await;
    // The first period includes the handshakes.
    tokio::time::sleep(IDLE_FOR).await;
    let before = sqs.broker.sent().0;
    tokio::time::sleep(IDLE_FOR).await;
    (sqs.broker.sent().0 - before) as f64 / IDLE_FOR.as_secs_f64()
}
