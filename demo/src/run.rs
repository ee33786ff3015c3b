//! Runs the steps of the demo in order: start the servers and nodes, copy the initial rows, write at both
//! sites, wait, and compare.

use std::path::Path;
use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior, interval};
use weft_actors::status::ChannelStatus;

use super::error::DemoError;
use super::probe::{self, Samples};
use super::progress::{DemoProgress, Snapshot};
use super::report::{DemoReport, DirectionCounts, Lag};
use super::servers::DemoServer;
use super::sites::{AdminUrl, DIRECTIONS, DemoNode, SITES, SitePorts, channel_of, write_config};
use super::writer::{Counters, Timetable};
use super::{DemoProcesses, compare, servers, settle, workload, writer};
use weft_mysql::checked_query::CheckedQuery;

/// Every demo runs the same transactions. Which of them conflict depends on timing.
const SEED: u64 = 20;
const SETTLE_WITHIN: Duration = Duration::from_secs(60);

/// Runs the demo in `directory`. Started processes are recorded in `processes`, so the caller can stop them after
/// a failure or cancellation.
pub async fn show(
    processes: &mut DemoProcesses,
    directory: &Path,
    write_for: Duration,
    progress: &DemoProgress,
) -> Result<DemoReport, DemoError> {
    let ports = start_servers(processes, directory, workload::schema(), progress).await?;
    let config = write_config(directory, &ports)?;
    progress.step(&format!("starting two nodes, {}-1 and {}-1", SITES[0], SITES[1]));
    for (site, ports) in ports.iter().enumerate() {
        processes.nodes.push(DemoNode::start(&config, site, *ports)?);
    }
    for node in &mut processes.nodes {
        node.wait_until_ready().await?;
    }

    progress
        .step(&format!("copying the tables and rows of site {} to the empty site {}", SITES[0], SITES[1]));
    settle::settle(processes, SETTLE_WITHIN).await?.map_err(DemoError::NotCopied)?;

    progress.step(&format!("writing at both sites for {} s", write_for.as_secs_f32()));
    progress.step(&format!(
        "to follow the changes, run this in another terminal: {}",
        processes.nodes[0].admin().curl()
    ));
    let counters = [Counters::default(), Counters::default()];
    let samples = [Samples::default(), Samples::default()];
    write(processes, write_for, &counters, &samples, progress).await?;

    progress.step("waiting until all changes are applied");
    let began = Instant::now();
    let settled = settle::settle(processes, SETTLE_WITHIN).await?.map(|()| began.elapsed());
    progress.step("comparing the two sites");
    let channels = channels(&admins(processes)).await;
    Ok(DemoReport {
        wrote_for: write_for,
        written: counters.each_ref().map(Counters::read),
        applied: channels.map(|channel| channel.as_ref().map(applied).unwrap_or_default()),
        lag: samples.each_ref().map(|samples| Lag::of(samples.read())),
        decided: [
            compare::conflicts(0, &processes.servers[0]).await?,
            compare::conflicts(1, &processes.servers[1]).await?,
        ],
        order_lines: [
            compare::order_lines(0, &processes.servers[0]).await?,
            compare::order_lines(1, &processes.servers[1]).await?,
        ],
        settled,
        verified: compare::verify(&config).await?,
        checksums: compare::checksums(&processes.servers).await?,
    })
}

/// Starts both servers, and runs the statements of `schema` on the first.
pub(super) async fn start_servers(
    processes: &mut DemoProcesses,
    directory: &Path,
    schema: Vec<String>,
    progress: &DemoProgress,
) -> Result<[SitePorts; 2], DemoError> {
    progress.step(&format!("starting two MariaDB servers in {}", directory.display()));
    servers::prepare(directory, &SITES).await?;
    let [a, b, c, d, e, f] = servers::free_ports()?;
    let ports = [SitePorts { server: a, peer: b, admin: c }, SitePorts { server: d, peer: e, admin: f }];
    for (site, ports) in SITES.into_iter().zip(ports) {
        processes.servers.push(DemoServer::start(directory, site, ports.server).await?);
    }
    let failed = |cause| DemoError::Query { site: SITES[0], doing: "creating the tables", cause };
    let mut conn = processes.servers[0].conn().await?;
    for statement in schema {
        conn.query_drop(statement).await.map_err(failed)?;
    }
    conn.disconnect().await.map_err(failed)?;
    Ok(ports)
}

/// Writes and measures until the time is over.
async fn write(
    processes: &mut DemoProcesses,
    write_for: Duration,
    counters: &[Counters; 2],
    samples: &[Samples; 2],
    progress: &DemoProgress,
) -> Result<(), DemoError> {
    let begin = Instant::now();
    let timetable = Timetable { seed: SEED, begin, end: begin + write_for };
    let ports = [processes.servers[0].port, processes.servers[1].port];
    let writers = (0..2).map(|site| writer::write(site, ports[site], timetable, &counters[site]));
    let probes = DIRECTIONS.iter().zip(samples).map(|(&(from, to), samples)| {
        probe::measure((from, to), (ports[from], ports[to]), timetable.end, samples)
    });
    let work = async {
        tokio::try_join!(futures::future::try_join_all(writers), futures::future::try_join_all(probes))
    };
    tokio::pin!(work);
    let admins = admins(processes);
    let mut ticks = interval(progress.interval());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        tokio::select! {
            done = &mut work => return done.map(|_| ()),
            _ = ticks.tick() => {}
        }
        processes.check_alive()?;
        // The writers keep running during this request, so a node that hangs does not block them.
        let channels = tokio::select! {
            done = &mut work => return done.map(|_| ()),
            channels = channels(&admins) => channels,
        };
        let elapsed = begin.elapsed();
        let written = counters.each_ref().map(Counters::read);
        progress.show(&Snapshot { elapsed, of: write_for, written, channels });
    }
}

fn admins(processes: &DemoProcesses) -> Vec<AdminUrl> {
    processes.nodes.iter().map(DemoNode::admin).collect()
}

/// Fetches the status of each direction from its target's node.
async fn channels(admins: &[AdminUrl]) -> [Option<ChannelStatus>; 2] {
    let ask = async |(from, to): (usize, usize)| {
        let report = admins[to].status().await.ok()?;
        channel_of(&report, (from, to)).cloned()
    };
    tokio::join!(ask(DIRECTIONS[0]), ask(DIRECTIONS[1])).into()
}

fn applied(channel: &ChannelStatus) -> DirectionCounts {
    DirectionCounts {
        transactions: channel.transactions_applied,
        rows: channel.rows_applied,
        rows_skipped: channel.rows_skipped,
    }
}
