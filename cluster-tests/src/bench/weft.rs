//! Runs Weft for the benchmarks, with one real node at each of two sites, and measures the time, CPU and
//! memory that catching up takes.

use std::time::{Duration, Instant};

use mysql_async::Row;
use mysql_async::prelude::Queryable;
use weft_actors::ports::SourceWriter;
use weft_actors::status::ChannelState;
use weft_core::capture::binlog::start_position::StartPosition;
use weft_core::common::gtid::GtidPosition;
use weft_core::common::scn::Scn;
use weft_mysql::source::ServerSource;

use super::prepared::{BinlogPosition, Prepared};
use super::{CATCH_UP_MAX, CatchUp};
use crate::brokers::give_aws_keys;
use crate::network::NetworkHost;
use crate::nodes::{Deployment, PATIENCE, tail};
use crate::process::MemoryWatch;
use crate::servers::Server;
use crate::wait::wait_until;

const SITES: [&str; 2] = ["sh", "bj"];
/// Indexes of the nodes.
pub const SH: usize = 0;
pub const BJ: usize = 1;
/// The polling interval while waiting for something to start.
const PAUSE: Duration = Duration::from_millis(5);
/// The polling interval while waiting for the nodes to run.
const LOOK: Duration = Duration::from_millis(20);
/// The longest polling interval, used while much is left to do. Each poll takes time from the nodes.
const FIRST_LOOKS: Duration = Duration::from_millis(100);
/// The shortest polling interval, used near the end so that it is timed precisely.
const LAST_LOOKS: Duration = Duration::from_millis(2);

/// Shards of the channel where their best number is not looked for.
pub const SHARDS: u16 = 2;
/// Numbers of shards that are tried, as native replication gets its best number of workers.
pub const SHARDS_TRIED: [u16; 3] = [1, 2, 4];

/// What the channel does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BenchChannel {
    /// `conflict = "none"`, from the source to the target.
    One,
    /// Last-write-wins between the two.
    Both,
    /// The same, and the target merges.
    Merged,
}

impl BenchChannel {
    pub fn name(self) -> &'static str {
        match self {
            BenchChannel::One => "one way",
            BenchChannel::Both => "last-write-wins",
            BenchChannel::Merged => "merge",
        }
    }

    /// The channel's text; it begins where the backlogs do.
    fn channel(self, prepared: &Prepared, shards: u16) -> String {
        let ends = match self {
            BenchChannel::One => "from = \"sh.main\"\nto = \"bj.main\"\nconflict = \"none\"",
            BenchChannel::Both => "between = [\"sh.main\", \"bj.main\"]\nconflict = \"last-write-wins\"",
            BenchChannel::Merged => {
                "between = [\"sh.main\", \"bj.main\"]\nconflict = \"merge\"\ndecides = \"bj\"\nsums = [\"bench.*.k\"]"
            }
        };
        let place = |name: &str, (file, position): &BinlogPosition| {
            format!("\"{name}.main\" = \"file:{file}:{position}\"")
        };
        let mut starts = vec![place("sh", &prepared.begin)];
        starts.extend(prepared.at_target.iter().map(|(begin, _)| place("bj", begin)));
        format!(
            "[channels.bench]\n{ends}\nconsistency = \"transaction\"\nshards = {shards}\ntables = [\"bench.*\"]\n\
             accept = [\"auto-increment\", \"no-such-sum\"]\nstart = {{ {} }}\n",
            starts.join(", ")
        )
    }
}

/// Both servers, and a node beside each.
pub struct Sites {
    /// This field comes first, so that the nodes are dropped before their servers.
    pub deployment: Deployment,
    pub source: Server,
    pub target: Server,
    memory: Vec<MemoryWatch>,
    /// CPU time that is not to be counted: of the target and its node, until all was ready.
    cpu_before: Duration,
}

impl Sites {
    /// Starts all, and comes back when the source's binlog begins to be read.
    pub async fn start(prepared: &Prepared, durable: bool, ways: BenchChannel, shards: u16) -> Sites {
        let (source, target) = prepared.start(durable).await;
        let channel = ways.channel(prepared, shards);
        let deployment = Deployment::new(&SITES, &[&source, &target], "", &channel);
        Sites::begin(prepared, source, target, deployment, &[BJ, SH]).await.reading().await
    }

    /// As [`Sites::start`] with no node at the target, and with `more` in the configuration.
    pub async fn source_alone(prepared: &Prepared, more: &str) -> Sites {
        let (source, target) = prepared.start(false).await;
        let channel = BenchChannel::One.channel(prepared, SHARDS) + more;
        let deployment = Deployment::new(&SITES, &[&source, &target], "", &channel);
        Sites::begin(prepared, source, target, deployment, &[SH]).await.reading().await
    }

    async fn begin(
        prepared: &Prepared,
        source: Server,
        target: Server,
        mut deployment: Deployment,
        nodes: &[usize],
    ) -> Sites {
        set_up(prepared, &source, &target).await;
        deployment.client = keeping_connections();
        let mut sites = Sites { deployment, source, target, memory: Vec::new(), cpu_before: Duration::ZERO };
        nodes.iter().for_each(|node| sites.begin_node(*node));
        sites
    }

    fn begin_node(&mut self, node: usize) {
        self.deployment.start(node);
        self.memory.push(self.deployment.process(node).watch_memory());
    }

    /// Comes back when the source's binlog begins to be read.
    async fn reading(self) -> Sites {
        wait_dump(&self.source).await;
        self
    }

    /// Waits until the target has the source's changes up to there; says how far it is then.
    pub async fn wait_target(&self, end: &BinlogPosition) -> Scn {
        wait_applied(&self.deployment, BJ, "sh.main", end).await
    }

    /// Waits until the source has the target's changes up to there.
    pub async fn wait_source(&self, end: &BinlogPosition) {
        wait_applied(&self.deployment, SH, "bj.main", end).await;
    }

    /// CPU time that the nodes and the target server used since all was ready.
    fn cpu(&self) -> Duration {
        self.target_cpu() + self.deployment.process(SH).cpu_time() - self.cpu_before
    }

    /// CPU time that the target server and its node used in all.
    fn target_cpu(&self) -> Duration {
        self.target.process().cpu_time() + self.deployment.process(BJ).cpu_time()
    }

    fn memory_mib(&self) -> u64 {
        self.memory.iter().map(MemoryWatch::most_mib).max().unwrap_or(0)
    }
}

/// What a cascade has cost a two-way channel.
#[derive(Debug, Clone, Copy)]
pub struct TwoWayCascade {
    /// Until the target has committed it.
    pub there: CatchUp,
    /// From then until the source has applied the cascaded rows, which come back to it.
    pub back: Duration,
    /// The rows that came back.
    pub rows_back: u64,
    /// The entries of the larger of the two ledgers.
    pub ledger_keys: f64,
}

/// As [`catch_up`], but also waits for what the target's cascade sends back. The memory includes that.
pub async fn cascade_two_ways(prepared: &Prepared) -> TwoWayCascade {
    let sites = Sites::paused(prepared, false, (BenchChannel::Both, SHARDS), "").await;
    let began = Instant::now();
    sites.order(BJ, "resume").await;
    sites.wait_target(&prepared.end).await;
    let (took, cpu) = (began.elapsed(), sites.cpu());
    sites.wait_source(&sites.target.binlog_position().await).await;
    let back = began.elapsed() - took;
    prepared.assert_equal(&sites.source, &sites.target).await;
    let status =
        sites.deployment.direction(SH, "bench", "bj.main").await.expect("the node has just answered");
    let there = CatchUp { rows: prepared.rows, took, cpu, memory_mib: sites.memory_mib() };
    let mut ledger_keys = 0.0_f64;
    for node in [SH, BJ] {
        let metrics = sites.deployment.metrics(node).await.expect("the node has just answered");
        let line = metrics.lines().find(|line| line.starts_with("weft_ledger_keys"));
        let keys = line.and_then(|line| line.rsplit(' ').next()?.parse().ok());
        ledger_keys = ledger_keys.max(keys.expect("a node that captures has a ledger"));
    }
    TwoWayCascade { there, back, rows_back: status.rows_applied + status.rows_skipped, ledger_keys }
}

/// Resumes a paused direction and measures how it catches up, just as a stopped replica would be started. The
/// CPU time includes capture.
pub async fn catch_up(prepared: &Prepared, durable: bool, ways: BenchChannel, shards: u16) -> CatchUp {
    let sites = Sites::paused(prepared, durable, (ways, shards), "").await;
    let began = Instant::now();
    sites.order(BJ, "resume").await;
    sites.wait_target(&prepared.end).await;
    let took = began.elapsed();
    let cpu = sites.cpu();
    prepared.assert_equal(&sites.source, &sites.target).await;
    CatchUp { rows: prepared.rows, took, cpu, memory_mib: sites.memory_mib() }
}

impl Sites {
    /// As [`Sites::start`], with the direction into the target paused, and comes back when the source's node has read
    /// the backlog, as it does while applications write it.
    pub async fn paused(
        prepared: &Prepared,
        durable: bool,
        (ways, shards): (BenchChannel, u16),
        more: &str,
    ) -> Sites {
        let (source, target) = prepared.start(durable).await;
        let channel = ways.channel(prepared, shards) + more;
        let deployment = Deployment::new(&SITES, &[&source, &target], "", &channel);
        Sites::pausing(prepared, source, target, deployment).await
    }

    /// The same one way, with `broker`, which is the section of a message broker or empty.
    pub async fn paused_behind(prepared: &Prepared, broker: &str) -> Sites {
        let (source, target) = prepared.start(false).await;
        let channel = BenchChannel::One.channel(prepared, SHARDS) + broker;
        let mut deployment = Deployment::new(&SITES, &[&source, &target], "", &channel);
        give_aws_keys(&mut deployment);
        Sites::pausing(prepared, source, target, deployment).await
    }

    /// The same with the servers and the nodes on hosts of a network, one way: those of the source come first.
    pub async fn paused_on(
        prepared: &Prepared,
        servers: &[NetworkHost; 2],
        nodes: &[NetworkHost; 2],
    ) -> Sites {
        let (source, target) = prepared.start_on(servers).await;
        let channel = BenchChannel::One.channel(prepared, SHARDS);
        let deployment = Deployment::networked(&SITES, nodes, &[&source, &target], "", &channel);
        Sites::pausing(prepared, source, target, deployment).await
    }

    async fn pausing(prepared: &Prepared, source: Server, target: Server, deployment: Deployment) -> Sites {
        // While the source has no node, nothing comes before the pause.
        let mut sites = Sites::begin(prepared, source, target, deployment, &[BJ]).await;
        sites.pause(BJ, "sh.main").await;
        // A replica's server is running too before its CPU is counted. The node of the source is counted whole.
        sites.cpu_before = sites.target_cpu();
        sites.begin_node(SH);
        let sites = sites.reading().await;
        wait_captured(&sites.deployment, SH, &prepared.end).await;
        sites
    }

    /// The same with both directions paused, between two servers that each have a backlog.
    async fn both_paused(prepared: &Prepared, end_at_target: &BinlogPosition) -> Sites {
        let (source, target) = prepared.start(false).await;
        let channel = BenchChannel::Both.channel(prepared, SHARDS);
        let deployment = Deployment::new(&SITES, &[&source, &target], "", &channel);
        let mut sites = Sites::begin(prepared, source, target, deployment, &[SH]).await;
        // Each direction is paused while the other site has no node. A pause survives a restart of the node.
        sites.pause(SH, "bj.main").await;
        sites.deployment.kill9(SH);
        sites.begin_node(BJ);
        sites.pause(BJ, "sh.main").await;
        sites.begin_node(SH);
        wait_captured(&sites.deployment, SH, &prepared.end).await;
        wait_captured(&sites.deployment, BJ, end_at_target).await;
        sites
    }

    /// Pauses the direction into the node's instance once it is there.
    async fn pause(&self, node: usize, from: &str) {
        let runs = async || self.deployment.direction(node, "bench", from).await;
        wait_until(PATIENCE, "the target's node has the direction", runs).await;
        self.order(node, "pause").await;
    }

    /// Gives a command for the direction into the node's instance.
    pub async fn order(&self, node: usize, verb: &str) {
        let to = format!("{}.main", SITES[node]);
        let url = format!("{}/v1/channels/bench/{verb}?to={to}", self.deployment.admin_url(node));
        let answer = self.deployment.client.post(url).send().await.expect("the node answers");
        let (status, text) = (answer.status(), answer.text().await.unwrap_or_default());
        assert!(status.is_success(), "{verb}: {status} {text}");
    }

    /// Resumes the direction into the target, and returns the rows per second after the first third of the
    /// backlog. This excludes connection setup and TCP slow start.
    pub async fn rate_under_way(self, prepared: &Prepared) -> f64 {
        let ((file, begin), (last_file, end)) = (&prepared.begin, &prepared.end);
        assert_eq!(file, last_file, "the backlog fits one binlog file");
        self.order(BJ, "resume").await;
        let seen = self.wait_target(&(file.clone(), begin + (end - begin) / 3)).await;
        let under_way = Instant::now();
        self.wait_target(&prepared.end).await;
        let took = under_way.elapsed();
        prepared.assert_equal(&self.source, &self.target).await;
        let rest = (end - seen.log_pos) as f64 / (end - begin) as f64;
        prepared.rows as f64 * rest / took.as_secs_f64()
    }
}

/// Has both sites catch up with each other's backlog at once, as [`catch_up`] has one; gives the rows per second of each
/// direction.
pub async fn catch_up_both(prepared: &Prepared) -> [f64; 2] {
    let (_, end) = prepared.at_target.as_ref().expect("the caller wrote at the target too");
    let sites = Sites::both_paused(prepared, end).await;
    let began = Instant::now();
    tokio::join!(sites.order(SH, "resume"), sites.order(BJ, "resume"));
    let there = async {
        sites.wait_target(&prepared.end).await;
        began.elapsed()
    };
    let back = async {
        sites.wait_source(end).await;
        began.elapsed()
    };
    let (there, back) = tokio::join!(there, back);
    prepared.assert_equal(&sites.source, &sites.target).await;
    [there, back].map(|took| prepared.rows as f64 / took.as_secs_f64())
}

/// Returns a client that reuses connections for frequent polling. Nodes close a connection that is idle for
/// five seconds.
fn keeping_connections() -> reqwest::Client {
    let client = reqwest::Client::builder().pool_idle_timeout(Duration::from_secs(1));
    client.build().expect("no options that fail")
}

/// Has both servers know their instance, as a replica knows its source before it is started.
async fn set_up(prepared: &Prepared, source: &Server, target: &Server) {
    let at_target = prepared.at_target.as_ref().map(|(begin, _)| begin);
    let instances = [("sh.main", source, Some(&prepared.begin)), ("bj.main", target, at_target)];
    for (instance, server, begin) in instances {
        let place = begin.map(|(file, position)| StartPosition {
            file: file.clone(),
            position: *position,
            gtids: GtidPosition::default(),
        });
        let known = ServerSource::new(server.endpoint(), instance, "test").begin(place).await;
        known.expect("root may create the schema");
    }
}

/// Waits until somebody reads the server's binlog.
async fn wait_dump(source: &Server) {
    let mut conn = source.conn().await;
    let began = Instant::now();
    loop {
        let connections: Vec<Row> = conn.query("SHOW PROCESSLIST").await.expect("root may see them");
        let mut commands = connections.iter().filter_map(|row| row.get::<String, _>("Command"));
        if commands.any(|command| command.starts_with("Binlog Dump")) {
            return;
        }
        assert!(began.elapsed() < PATIENCE, "no node reads the source's binlog");
        tokio::time::sleep(PAUSE).await;
    }
}

/// Number of the place's binlog file.
pub fn place_number((file, _): &BinlogPosition) -> u32 {
    let number = file.rsplit('.').next().and_then(|number| number.parse().ok());
    number.expect("a binlog file's name ends with its number")
}

/// Waits until the node has captured its server's binlog up to there; gives the SCN of the newest change.
pub async fn wait_captured(deployment: &Deployment, node: usize, end: &BinlogPosition) -> Scn {
    let began = Instant::now();
    loop {
        // None yet of a node that was just started.
        let report = deployment.status(node).await;
        let sources = report.iter().flat_map(|report| &report.sources);
        let scn = sources.filter_map(|source| source.scn.as_ref()?.parse::<Scn>().ok()).max();
        if let Some(scn) = scn.filter(|scn| (scn.log_index, scn.log_pos) >= (place_number(end), end.1)) {
            return scn;
        }
        assert!(
            began.elapsed() < CATCH_UP_MAX,
            "the node does not come to the end of the binlog: {report:?}"
        );
        tokio::time::sleep(LOOK).await;
    }
}

/// Waits until the direction into the node's instance has applied everything up to a place in the binlog; gives the
/// watermark that was seen.
async fn wait_applied(deployment: &Deployment, node: usize, from: &str, end: &BinlogPosition) -> Scn {
    let number = place_number(end);
    let began = Instant::now();
    let mut first: Option<(Instant, Scn)> = None;
    loop {
        let seen = deployment.direction(node, "bench", from).await;
        let mut pause = LOOK;
        if let Ok(status) = &seen {
            let watermark = status.watermark.as_ref().and_then(|text| text.parse::<Scn>().ok());
            if let Some(scn) = watermark {
                if (scn.log_index, scn.log_pos) >= (number, end.1) {
                    return scn;
                }
                let (since, from) = *first.get_or_insert((Instant::now(), scn));
                pause = until_next_look(
                    since.elapsed(),
                    scn.log_pos.saturating_sub(from.log_pos),
                    end.1.saturating_sub(scn.log_pos),
                );
            }
            assert!(status.state != ChannelState::Stopped, "{status:?}");
        }
        let waits = began.elapsed() < CATCH_UP_MAX;
        assert!(waits, "not caught up: {seen:?}\n{}", tail(&deployment.log(node)));
        tokio::time::sleep(pause).await;
    }
}

/// Returns half of the estimated remaining time. `done` and `rest` are bytes of binlog.
fn until_next_look(elapsed: Duration, done: u64, rest: u64) -> Duration {
    let share = rest as f64 / done.max(1) as f64;
    Duration::try_from_secs_f64(elapsed.as_secs_f64() * share / 2.0)
        .unwrap_or(FIRST_LOOKS)
        .clamp(LAST_LOOKS, FIRST_LOOKS)
}
