//! Moving traffic between sites: how long waits, switchovers and moves of buckets take, and what a home map costs.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures::future::join_all;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error, OptsBuilder};
use reqwest::RequestBuilder;
use serde_json::{Value, json};

use super::backlog::Backlog;
use super::figures::{Figure, Spread, Target};
use super::latency::{self, InsertLoad};
use super::prepared::Prepared;
use super::weft::{BJ, BenchChannel, SH, SHARDS, Sites};
use crate::nodes::{PATIENCE, run_program};
use crate::servers::{Flavour, Server};
use crate::wait::wait_until;

/// Transactions per second of the applications.
const LOAD: f64 = 200.0;
/// Waits in each round, over HTTP and by the command.
const HTTP_WAITS: u64 = 200;
const COMMAND_WAITS: u64 = 40;
/// The ids of the rows that are waited for, and of those that clients write during switchovers, begin here.
const FIRST_WAITED_ID: u64 = 1_000_000_000;
const FIRST_FOLLOWING_ID: u64 = 1_500_000_000;
const FOLLOWING_CLIENTS: u64 = 4;
const ER_OPTION_PREVENTS_STATEMENT: u16 = 1290;
/// The load runs alone for this long before each measured switchover and move.
const SETTLE: Duration = Duration::from_secs(1);

fn figure(what: &str, flavour: Flavour, unit: &'static str, measured: Vec<f64>, target: Target) -> Figure {
    Figure { what: format!("{what}, {}", flavour.name()), unit, measured: Spread::of(measured), target }
}

fn milliseconds(since: Instant) -> f64 {
    since.elapsed().as_secs_f64() * 1e3
}

/// The response to a request that must succeed.
async fn send(request: RequestBuilder) -> Value {
    let response = request.send().await.expect("the node responds");
    let (status, body) = (response.status(), response.text().await.expect("text"));
    assert!(status.is_success(), "{status}: {body}");
    serde_json::from_str(&body).expect("JSON")
}

async fn running_pair(prepared: &Prepared) -> Sites {
    let sites = Sites::start(prepared, false, BenchChannel::Both, SHARDS).await;
    sites.wait_target(&prepared.end).await;
    sites
}

/// Times waits that start right after a commit.
pub async fn waits(flavour: Flavour, rounds: u32) -> Vec<Figure> {
    let prepared = Prepared::make(flavour, Backlog::B, 0).await;
    let sites = running_pair(&prepared).await;
    let load = InsertLoad::start(&sites.source, 0, Some(LOAD)).await;
    let (admin, mut writer) = (sites.deployment.admin_url(BJ), sites.source.conn().await);
    let url = format!("{admin}/v1/instances/bj.main/wait?from=sh.main");
    let (mut medians, mut slowest, mut commands) = (Vec::new(), Vec::new(), Vec::new());
    let mut id = FIRST_WAITED_ID;
    for round in 1..=rounds {
        let (mut by_http, mut by_command) = (Vec::new(), Vec::new());
        for sample in 0..HTTP_WAITS + COMMAND_WAITS {
            id += 1;
            writer.query_drop(latency::insert(id)).await.expect("the source takes inserts");
            let committed = Instant::now();
            if sample < HTTP_WAITS {
                send(sites.deployment.client.get(&url)).await;
                by_http.push(milliseconds(committed));
            } else {
                let ended = run_program(&["wait", "--from", "sh.main", "--to", "bj.main", "--admin", &admin]);
                assert_eq!(ended.0, Some(0), "{ended:?}");
                by_command.push(milliseconds(committed));
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        by_http.sort_by(f64::total_cmp);
        let (p50, p99) = (by_http[by_http.len() / 2], by_http[by_http.len() * 99 / 100]);
        let command = Spread::of(by_command).median;
        eprintln!("  round {round}: p50 {p50:.1} ms, p99 {p99:.1} ms, the command {command:.1} ms");
        medians.push(p50);
        slowest.push(p99);
        commands.push(command);
    }
    load.finish().await;
    vec![
        figure("waiting over HTTP: p50", flavour, "ms", medians, Target::AtMost(20.0)),
        figure("waiting over HTTP: p99", flavour, "ms", slowest, Target::AtMost(20.0)),
        figure(
            "weft wait, with the start of its process: p50",
            flavour,
            "ms",
            commands,
            Target::AtMost(20.0),
        ),
    ]
}

/// Switches back and forth while clients write to whichever server accepts it.
pub async fn switchovers(flavour: Flavour, rounds: u32) -> Vec<Figure> {
    let prepared = Prepared::make(flavour, Backlog::B, 0).await;
    let sites = running_pair(&prepared).await;
    for server in [&sites.source, &sites.target] {
        server.execute("SET sql_log_bin = 0; CREATE USER app@'%'; GRANT INSERT ON bench.* TO app@'%'").await;
    }
    let (stop, mut clients) = (Arc::new(AtomicBool::new(false)), Vec::new());
    for client in 0..FOLLOWING_CLIENTS {
        let servers = [application(&sites.source).await, application(&sites.target).await];
        clients.push(tokio::spawn(follow_the_writes(servers, client, stop.clone())));
    }
    // Both servers are writable until the first switchover, so that one is not counted.
    switch_over(&sites, "sh.main", "bj.main").await;
    let mut closed = Vec::new();
    for round in 1..=rounds {
        tokio::time::sleep(SETTLE).await;
        let (from, to) = if round % 2 == 1 { ("bj.main", "sh.main") } else { ("sh.main", "bj.main") };
        let closed_ms = switch_over(&sites, from, to).await;
        eprintln!("  round {round}: writes were closed for {closed_ms} ms");
        closed.push(closed_ms);
    }
    stop.store(true, Ordering::Relaxed);
    join_all(clients).await.into_iter().for_each(|client| client.expect("a client does not panic"));
    vec![figure("a switchover: time without writes", flavour, "ms", closed, Target::AtMost(1_000.0))]
}

/// Returns for how many milliseconds neither server accepted writes.
async fn switch_over(sites: &Sites, from: &str, to: &str) -> f64 {
    let (http, admin) = (&sites.deployment.client, sites.deployment.admin_url(BJ));
    let order = json!({ "channel": "bench", "from": from, "to": to, "whole_server": true });
    let started = send(http.post(format!("{admin}/v1/switchovers")).json(&order)).await;
    wait_until(PATIENCE, "the switchover is done", async || {
        let now = send(http.get(format!("{admin}/v1/instances/{to}/switchover"))).await;
        let switchover = &now["switchover"];
        let is_done = switchover["id"] == started["id"] && switchover["phase"] == "done";
        switchover["writes_closed_ms"].as_f64().filter(|_| is_done).ok_or_else(|| now.to_string())
    })
    .await
}

/// A session that cannot write to a read-only server.
async fn application(server: &Server) -> Conn {
    Conn::new(OptsBuilder::from_opts(server.opts()).user(Some("app"))).await.expect("the account exists")
}

/// Writes its share of the load, and turns to the other server whenever one is read-only.
async fn follow_the_writes(mut servers: [Conn; 2], client: u64, stop: Arc<AtomicBool>) {
    let mut ticks = tokio::time::interval(Duration::from_secs_f64(FOLLOWING_CLIENTS as f64 / LOAD));
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    let mut id = FIRST_FOLLOWING_ID + client;
    while !stop.load(Ordering::Relaxed) {
        ticks.tick().await;
        id += FOLLOWING_CLIENTS;
        let written = servers[0].query_drop(latency::insert(id)).await;
        match written {
            Err(Error::Server(error)) if error.code == ER_OPTION_PREVENTS_STATEMENT => servers.swap(0, 1),
            other => other.expect("a writable server takes inserts"),
        }
    }
}

/// A pair with the direction into the target paused, and with a map that gives all 1,024 buckets to the source.
async fn mapped_pair(prepared: &Prepared, column: &str) -> Sites {
    let tables = prepared.backlog.tables().into_iter().map(|table| format!("\"{table}\" = \"{column}\""));
    let map = format!(
        "[homes.bench]\nchannel = \"bench\"\ntables = {{ {} }}\nby = \"modulo\"\nbuckets = 1024\n\
         initial = {{ sh = \"0-1023\" }}\ndrain = \"0s\"\n",
        tables.collect::<Vec<_>>().join(", ")
    );
    let sites = Sites::paused(prepared, false, (BenchChannel::Both, SHARDS), &map).await;
    for node in [SH, BJ] {
        let url = format!("{}/v1/homes/bench", sites.deployment.admin_url(node));
        wait_until(PATIENCE, "the site has the map", async || {
            let response = sites.deployment.client.get(&url).send().await;
            response
                .and_then(reqwest::Response::error_for_status)
                .map(drop)
                .map_err(|error| error.to_string())
        })
        .await;
    }
    sites
}

/// Times moves of 512 buckets, and compares catching up with and without a map.
pub async fn homes(flavour: Flavour, percent: u64, rounds: u32) -> Vec<Figure> {
    let (moves, rates) =
        (time_moves(flavour, rounds).await, rates_with_a_map(flavour, percent, rounds).await);
    vec![
        figure(
            "a move of 512 buckets: time until they are open",
            flavour,
            "ms",
            moves,
            Target::AtMost(1_000.0),
        ),
        figure("A with a home map: rate, to that without", flavour, "x", rates, Target::AtLeast(0.9)),
    ]
}

/// It times the whole request, so the buckets are closed for less. The load writes to a bucket that stays at the source.
async fn time_moves(flavour: Flavour, rounds: u32) -> Vec<f64> {
    let prepared = Prepared::make(flavour, Backlog::B, 0).await;
    let sites = mapped_pair(&prepared, "customer").await;
    sites.order(BJ, "resume").await;
    sites.wait_target(&prepared.end).await;
    sites.wait_source(&sites.target.binlog_position().await).await;
    let load = InsertLoad::start(&sites.source, 0, Some(LOAD)).await;
    let url = format!("{}/v1/homes/bench/moves", sites.deployment.admin_url(BJ));
    let mut times = Vec::new();
    for round in 1..=rounds {
        tokio::time::sleep(SETTLE).await;
        let order = json!({ "buckets": "512-1023", "to": if round % 2 == 1 { "bj" } else { "sh" } });
        let began = Instant::now();
        let moved = send(sites.deployment.client.post(&url).json(&order)).await;
        let took = milliseconds(began);
        assert_eq!(moved["proven"], true, "{moved}");
        eprintln!("  round {round}: the move took {took:.0} ms");
        times.push(took);
    }
    load.finish().await;
    times
}

/// While a direction catches up, a map costs the scan of the applied rows at the target's node.
async fn rates_with_a_map(flavour: Flavour, percent: u64, rounds: u32) -> Vec<f64> {
    let prepared = Prepared::make(flavour, Backlog::A, percent).await;
    let seconds = async |has_map: bool| {
        let sites = match has_map {
            true => mapped_pair(&prepared, "id").await,
            false => Sites::paused(&prepared, false, (BenchChannel::Both, SHARDS), "").await,
        };
        let began = Instant::now();
        sites.order(BJ, "resume").await;
        sites.wait_target(&prepared.end).await;
        let took = began.elapsed().as_secs_f64();
        prepared.assert_equal(&sites.source, &sites.target).await;
        took
    };
    let mut ratios = Vec::new();
    for round in 1..=rounds {
        // Each goes first in every second round.
        let is_map_first = round % 2 == 0;
        let (first, second) = (seconds(is_map_first).await, seconds(!is_map_first).await);
        let (with, without) = if is_map_first { (first, second) } else { (second, first) };
        eprintln!("  round {round}: {with:.1} s with a map, {without:.1} s without");
        ratios.push(without / with);
    }
    ratios
}
