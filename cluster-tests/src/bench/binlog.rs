//! Benchmarks Weft's binlog server, by comparing a native replica that reads from Weft with one that reads
//! from the database.

use std::process::Stdio;
use std::time::{Duration, Instant};

use tokio::time::timeout;

use super::backlog::Backlog;
use super::figures::{Figure, Spread, Target};
use super::prepared::{Prepared, settle};
use super::{latency, native};
use crate::nodes::{Deployment, PATIENCE};
use crate::ports::Port;
use crate::process::Process;
use crate::servers::{Flavour, Server};
use crate::wait::watch_for;

const WORKERS: u32 = 4;
const CLIENTS: u64 = 10;
/// How often catching up is compared in each round.
const PAIRS: u32 = 3;
/// The two replicas run alternately, for this long each. A virtual machine's speed varies by a third within
/// seconds, so consecutive whole runs could not show a difference of 5%.
const TURN: Duration = Duration::from_millis(200);
/// The first id of the rows that measure each replica's lag.
const LAG_IDS: [u64; 2] = [1_000_000_000, 1_100_000_000];

/// A source with two replicas.
struct Replicas {
    nodes: Deployment,
    port: Port,
    source: Server,
    direct: Server,
    through_weft: Server,
}

pub async fn measure(flavour: Flavour, backlogs: &[Backlog], percent: u64, rounds: u32) -> Vec<Figure> {
    let mut figures = Vec::new();
    for &backlog in backlogs {
        let prepared = Prepared::make(flavour, backlog, percent).await;
        let (mut ratios, mut lags, mut dumps) = (Vec::new(), Vec::new(), Vec::new());
        for pair in 0..rounds * PAIRS {
            let replicas = Replicas::start(&prepared, pair % 2 == 0).await;
            let [direct, through_weft] = replicas.catch_up(&prepared, pair as usize % 2).await;
            eprintln!("  {backlog:?}: {direct:.2} s from the database, {through_weft:.2} s through Weft");
            ratios.push(through_weft / direct);
            if pair % PAIRS == 0 {
                let (more, count) = replicas.follow_live(&prepared).await;
                lags.push(more);
                dumps.extend(count);
            }
        }
        let all = [
            ("catching up, to the time from the database", "x", ratios, 1.05),
            ("lag of a single row, p50, more", "ms", lags, 0.5),
            ("dumps at the database for eleven clients", "", dumps, 1.0),
        ];
        figures.extend(all.map(|(what, unit, values, most)| {
            let what = format!("{backlog:?}, {}, a replica through Weft: {what}", flavour.name());
            Figure { what, unit, measured: Spread::of(values), target: Target::AtMost(most) }
        }));
    }
    figures
}

impl Replicas {
    async fn start(prepared: &Prepared, is_direct_first: bool) -> Replicas {
        let ((source, first), port) = (prepared.start(false).await, Port::take());
        let second = prepared.start_another_target().await;
        let (direct, through_weft) = if is_direct_first { (first, second) } else { (second, first) };
        let nodes = archived(prepared, &source, port.number()).await;
        for (replica, from) in [(&direct, source.port()), (&through_weft, port.number())] {
            if !prepared.flavour.is_mariadb() {
                // Neither way is encrypted.
                replica.execute("CHANGE REPLICATION SOURCE TO SOURCE_SSL = 0").await;
            }
            native::connect(prepared, from, replica, WORKERS).await;
        }
        Replicas { nodes, port, source, direct, through_weft }
    }

    /// Returns the seconds that each replica needed, first the direct one and then the one that reads from
    /// Weft. The node runs only in its own replica's turns.
    async fn catch_up(&self, prepared: &Prepared, first: usize) -> [f64; 2] {
        let ways = [vec![self.direct.process()], vec![self.through_weft.process(), self.nodes.process(0)]];
        let mut running =
            [&self.direct, &self.through_weft].map(|one| Some(Box::pin(native::run(prepared, one))));
        let mut seconds = [0.0; 2];
        settle().await;
        ways.iter().flatten().for_each(|process| process.freeze());
        let mut turns = (0..2).cycle().skip(first);
        while let Some(way) = turns.by_ref().take(2).find(|way| running[*way].is_some()) {
            let began = Instant::now();
            ways[way].iter().for_each(|process| process.thaw());
            let has_ended = timeout(TURN, running[way].as_mut().expect("it was found so")).await.is_ok();
            seconds[way] += began.elapsed().as_secs_f64();
            ways[way].iter().for_each(|process| process.freeze());
            running[way].take_if(|_| has_ended);
        }
        ways.iter().flatten().for_each(|process| process.thaw());
        for replica in [&self.direct, &self.through_weft] {
            prepared.assert_equal(&self.source, replica).await;
        }
        seconds
    }

    /// Returns how many milliseconds later a row arrives through Weft, and the number of dumps at the
    /// database. No node runs while the direct replica is measured.
    async fn follow_live(self, prepared: &Prepared) -> (f64, Option<f64>) {
        let Replicas { nodes, port, source, direct, through_weft } = self;
        native::stop(prepared, &direct).await;
        let later = latency::measure(&source, &through_weft, LAG_IDS[0]).await;
        let dumps = dumps_with_more_clients(prepared, &nodes, &source, port.number()).await;
        drop((through_weft, nodes));
        native::run(prepared, &direct).await;
        (later.p50 - latency::measure(&source, &direct, LAG_IDS[1]).await.p50, dumps)
    }
}

/// Counts the dumps at the database, apart from capture's own, while ten more clients read from Weft.
async fn dumps_with_more_clients(
    prepared: &Prepared,
    nodes: &Deployment,
    source: &Server,
    from: u16,
) -> Option<f64> {
    let newest = source.binlog_position().await.0;
    let client = |number: u64| {
        let mut tool = prepared.flavour.binlog_printer();
        let id = if prepared.flavour.is_mariadb() { "stop-never-slave" } else { "connection" };
        tool.args([
            "--no-defaults",
            "--read-from-remote-server",
            "--stop-never",
            "--host=127.0.0.1",
            "--user=root",
        ]);
        tool.args([&format!("--port={from}"), &format!("--{id}-server-id={}", 100 + number), &newest])
            .stdout(Stdio::null());
        Process::spawn(tool)
    };
    let _reading: Vec<Process> = (0..CLIENTS).map(client).collect();
    let all_read = async || {
        nodes
            .status(0)
            .await?
            .archives
            .pop()
            .filter(|one| one.attached == CLIENTS + 1)
            .ok_or_else(String::new)
    };
    watch_for(PATIENCE, "all clients have a dump", all_read).await;
    let dumps: Vec<f64> = source
        .query("SELECT COUNT(*) - 1 FROM information_schema.PROCESSLIST WHERE COMMAND LIKE 'Binlog Dump%'")
        .await;
    dumps.first().copied()
}

/// A node that has the backlog, and has compressed it, as one that ran all the while would.
async fn archived(prepared: &Prepared, source: &Server, port: u16) -> Deployment {
    let binlog =
        format!("[sites.sh.instances.main.binlog]\nlisten = {port}\naccounts = [{{ user = 'root' }}]\n");
    let mut nodes = Deployment::new(&["sh"], &[source], "", &binlog);
    nodes.start_all().await;
    let number = prepared.end.0.rsplit('.').next().unwrap_or_default();
    let plain = nodes.sites[0].data.join("archive/sh.main").join(number);
    let is_packed = async || {
        (plain.with_extension("zst").exists() && !plain.exists()).then_some(()).ok_or_else(String::new)
    };
    watch_for(PATIENCE, "the backlog is archived", is_packed).await;
    nodes
}
