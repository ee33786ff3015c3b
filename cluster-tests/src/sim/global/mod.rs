//! Simulates a global binlog: the product's merger on three nodes, with models of their disks, their network and three
//! shards. It is separate from the other scenes, whose servers have no XA.
//!
//! Nodes are killed, lose power and are cut off. Two of them may believe that they merge. Requests are lost or arrive
//! twice. A client reads the released files of any node.
//!
//! | Module | Contents |
//! |---|---|
//! | `shard` | A shard with its frames, and the transfers between shards. |
//! | `reader` | The client, and the checks of what it has read. |

mod reader;
mod shard;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use weft_actors::global::message::{LogReply, LogRequest};
use weft_actors::global::ports::LogPeers;
use weft_actors::global::{GlobalLog, GlobalMember, MergerDuty};
use weft_actors::ports::archive::WritableArchive;
use weft_actors::shared_cell::SharedCell;
use weft_actors::testing::clock::ModelClock;
use weft_core::cluster::site::Member;
use weft_core::common::flavour::Flavour;
use weft_core::common::tables::TableFilter;
use weft_core::outputs::global::order::QueueLimits;
use weft_core::outputs::global::route::GlobalRoutes;

use super::randomness::with_seed;
use super::services::archive_disk::{ArchiveDisk, ModelArchive};
use super::time::BEGINNING;
use reader::LogReader;
use shard::ModelShard;

const GLOBAL: &str = "sh.all";
const NODES: usize = 3;
const CLIENTS: u32 = 4;
const FAULTS: usize = 25;
/// In simulated time.
const PATIENCE: Duration = Duration::from_secs(60);

/// Runs one seed. Returns the number of files in the log.
///
/// # Errors
/// The log has broken a guarantee.
pub fn run(seed: u64) -> Result<usize, String> {
    with_seed(seed, move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime
            .expect("a runtime needs nothing but memory")
            .block_on(async { GlobalSite::new(seed).run().await })
    })
}

/// Waits for a random time of up to this many milliseconds.
async fn pause(most_ms: u64) {
    sleep(Duration::from_millis(rand::random_range(0..=most_ms))).await;
}

/// The processes that run, and the node that is cut off from the others.
#[derive(Clone, Default)]
struct Wiring {
    logs: [Option<Arc<GlobalLog>>; NODES],
    cut_off: Option<usize>,
    is_lossy: bool,
}

struct LossyLogPeers {
    own: usize,
    wiring: SharedCell<Wiring>,
}

impl LossyLogPeers {
    fn deliver(&self, to: usize, request: &[u8]) -> Option<LogReply> {
        let Wiring { logs, cut_off, is_lossy } = self.wiring.get();
        let is_lost = || is_lossy && rand::random_bool(0.02);
        let log =
            logs[to].as_ref().filter(|_| cut_off != Some(to) && cut_off != Some(self.own) && !is_lost())?;
        let request = LogRequest::decode(request).expect("the request is valid");
        if is_lost() {
            log.answer(&request);
        }
        Some(log.answer(&request)).filter(|_| !is_lost())
    }
}

impl LogPeers for LossyLogPeers {
    fn ask<'a>(&'a self, node: &'a Member, request: LogRequest) -> BoxFuture<'a, Result<LogReply, String>> {
        async move {
            pause(4).await;
            let reply = self.deliver(node.peer.parse().expect("the address is an index"), &request.encode());
            pause(4).await;
            LogReply::decode(&reply.ok_or("it does not answer")?.encode())
        }
        .boxed()
    }
}

struct GlobalSite {
    random: StdRng,
    limits: QueueLimits,
    shards: Vec<Arc<ModelShard>>,
    disks: [ArchiveDisk; NODES],
    processes: [Option<JoinHandle<()>>; NODES],
    wiring: SharedCell<Wiring>,
    reader: LogReader,
}

impl GlobalSite {
    fn new(seed: u64) -> GlobalSite {
        let mut random = StdRng::seed_from_u64(seed);
        let flavour = if random.random() { Flavour::MariaDb } else { Flavour::MySql };
        let entries_max = if random.random() { random.random_range(2..12) } else { 10_000 };
        GlobalSite {
            random,
            limits: QueueLimits { entries_usual: 8, entries_max, bytes_max: 1 << 20 },
            shards: (0..3).map(|index| ModelShard::start(index, flavour)).collect(),
            disks: Default::default(),
            processes: Default::default(),
            wiring: SharedCell::default(),
            reader: LogReader::default(),
        }
    }

    async fn run(mut self) -> Result<usize, String> {
        (0..NODES).for_each(|node| self.start(node));
        self.assign(0);
        self.sync(0).await?;
        let stops = SharedCell::new(false);
        let clients = (0..CLIENTS)
            .map(|client| tokio::spawn(shard::transfer(self.shards.clone(), client, stops.clone())));
        let clients: Vec<_> = clients.collect();
        self.wiring.update(|wiring| wiring.is_lossy = true);
        for _ in 0..FAULTS {
            for _ in 0..self.random.random_range(0..40) {
                pause(10).await;
                let node = self.random.random_range(0..NODES);
                self.read_at(node)?;
            }
            self.disturb().await;
        }
        stops.set(true);
        join_all(clients).await.into_iter().for_each(|ended| ended.expect("no client panics"));
        self.wiring.update(|wiring| (wiring.cut_off, wiring.is_lossy) = (None, false));
        (0..NODES).for_each(|node| self.start(node));
        self.relieve_all_but(1);
        self.assign(1);
        self.sync(1).await?;
        self.read_at(1)?;
        let files = self.reader.check(&self.shards)?;
        // Every node must come to show the same.
        sleep(Duration::from_secs(3)).await;
        for log in self.wiring.get().logs.iter().flatten() {
            let mut alone = LogReader::default();
            alone.read(&*log.released())?;
            alone.check(&self.shards)?;
            self.reader.read(&*log.released())?;
        }
        Ok(files)
    }

    fn read_at(&mut self, node: usize) -> Result<(), String> {
        self.wiring.get().logs[node].as_ref().map_or(Ok(()), |log| self.reader.read(&*log.released()))
    }

    async fn disturb(&mut self) {
        let node = self.random.random_range(0..NODES);
        match self.random.random_range(0..10) {
            0 | 1 => {
                self.wiring.update(|wiring| wiring.logs[node] = None);
                if let Some(process) = self.processes[node].take() {
                    process.abort();
                    process.await.expect_err("a node runs until it is killed");
                }
                self.disks[node].lose_power(&mut self.random);
            }
            2 | 3 => (0..NODES).for_each(|node| self.start(node)),
            4 => self.wiring.update(|wiring| wiring.cut_off = wiring.cut_off.xor(Some(node))),
            // The previous merger does not notice that it was replaced.
            5 | 6 => self.assign(node),
            _ => {
                self.relieve_all_but(node);
                self.start(node);
                self.assign(node);
            }
        }
    }

    fn start(&mut self, node: usize) {
        if self.processes[node].is_some() {
            return;
        }
        let archive = ModelArchive::new(self.disks[node].clone());
        archive.load().expect("the model's disk does not fail");
        let log = Arc::new(GlobalLog::new(GLOBAL, Arc::new(archive)));
        self.wiring.update(|wiring| wiring.logs[node] = Some(log.clone()));
        self.processes[node] = Some(tokio::spawn(async move { log.run(|| async {}.boxed()).await }));
    }

    fn relieve_all_but(&self, node: usize) {
        let logs = self.wiring.get().logs.into_iter().enumerate();
        logs.filter(|(other, _)| *other != node).filter_map(|(_, log)| log).for_each(|log| log.assign(None));
    }

    fn assign(&self, node: usize) {
        let Some(log) = &self.wiring.get().logs[node] else { return };
        let other = |other: usize| Member {
            name: format!("sh-{other}"),
            peer: other.to_string(),
            zone: String::new(),
        };
        let member =
            |shard: &Arc<ModelShard>| GlobalMember { capture: shard.capture.clone(), server: shard.clone() };
        log.assign(Some(MergerDuty {
            node: format!("sh-{node}"),
            others: (0..NODES).filter(|index| *index != node).map(other).collect(),
            members: self.shards.iter().map(member).collect(),
            routes: GlobalRoutes { tables: TableFilter::new(["shop.*"]), list: Vec::new() },
            server_id: 7700,
            barrier_interval: Duration::from_millis(100),
            file_bytes: 8 << 10,
            limits: self.limits,
            peers: Arc::new(LossyLogPeers { own: node, wiring: self.wiring.clone() }),
            clock: Arc::new(ModelClock::at(BEGINNING)),
        }));
    }

    async fn sync(&self, node: usize) -> Result<(), String> {
        let log = self.wiring.get().logs[node].clone().expect("the node runs");
        let synced = timeout(PATIENCE, log.sync())
            .await
            .map_err(|_| format!("the log is stuck: {:?}", log.status()))?;
        synced.map(drop).map_err(|reason| reason.text)
    }
}
