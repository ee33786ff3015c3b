//! A test fixture for the nodes of one site, in one process and without sockets. Each node captures an
//! instance or follows the node that does.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use ractor::{Actor, ActorRef};
use tokio::sync::watch;
use weft_core::capture::ledger::Ledger;
use weft_core::capture::stamp::ClockRequest;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;
use weft_core::transport::link::handshake::LocalIdentity;
use weft_core::transport::link::message::Hello;

use super::clock::ModelClock;
use super::peers::PipePeers;
use super::store::ModelStore;
use crate::binlog::args::ReplicatorArgs;
use crate::binlog::follow::actor::{Follower, FollowerMessage};
use crate::binlog::follow::args::FollowerArgs;
use crate::binlog::ledger::SharedLedger;
use crate::binlog::lost_frames::recover_ledger;
use crate::link::server::LinkServer;
use crate::link::{FollowHandle, SourceHandle, Sources};
use crate::ports::*;
use crate::shared_cell::SharedCell;
use crate::trace::source::SourceTrace;
use crate::upgrade::UpgradeGate;

/// Name of the instance that the site's nodes capture.
pub const INSTANCE: &str = "sh.main";

/// One process of a node.
pub struct SiteNode {
    pub name: String,
    pub args: Arc<ReplicatorArgs>,
    pub store: ModelStore,
    follower: Option<ActorRef<FollowerMessage>>,
}

/// How the nodes reach each other.
#[derive(Default)]
pub struct SitePipes(Mutex<HashMap<String, Arc<PipePeers>>>);

impl SiteNode {
    /// A process that begins with what is on its disk.
    pub fn start(name: &str, buffer: Arc<dyn EventBuffer>, store: ModelStore) -> SiteNode {
        SiteNode::asking(name, buffer, store, || {})
    }

    /// The same; `asked` is called when it looks for the instance's server.
    pub fn asking(name: &str, buffer: Arc<dyn EventBuffer>, store: ModelStore, asked: fn()) -> SiteNode {
        let args = ReplicatorArgs {
            instance: INSTANCE.to_owned(),
            id: InstanceId(1),
            source: Source::of(Nowhere { asked }),
            newest: watch::channel(buffer.newest().unwrap_or(Scn::ZERO)).0,
            buffer,
            store: Arc::new(store.clone()),
            ledger: Arc::new(SharedLedger::new(Ledger::default())),
            clock: Arc::new(ModelClock::at(Micros::from_secs(1000))),
            feeds: Default::default(),
            wanted: Vec::new(),
            merges: Vec::new(),
            outgoing: Vec::new(),
            heartbeat: None,
            upgrade: UpgradeGate::default(),
            leaves_room: false,
            conflict_window: Duration::from_secs(7 * 86_400),
            inbound_time: Arc::new(|| Micros(u64::MAX)),
            checkpoint_interval: Duration::from_secs(3),
            spill_bytes: 1 << 20,
            reached: SharedCell::default(),
            starts: SharedCell::default(),
            readers: watch::Sender::default(),
            status_cell: SharedCell::default(),
            trace: SourceTrace::default(),
        };
        SiteNode { name: name.to_owned(), args: Arc::new(args), store, follower: None }
    }

    /// Lets the others reach the node; each connection to it is cut after so many bytes, while there are any.
    pub fn listen(&self, site: &SitePipes, cuts: impl IntoIterator<Item = u64>) {
        let server = LinkServer {
            own: LocalIdentity::new("shop", &self.name),
            sources: Arc::new(OfNode(FollowHandle {
                args: self.args.clone(),
                watermarks: Arc::new(self.store.clone()),
                inbound: vec!["orders/bj.main/sh.main".to_owned()],
            })),
            clock: self.args.clock.clone(),
            status: Arc::new(String::new),
            answers: None,
        };
        let peers = PipePeers::new(server, 4096, cuts);
        site.0.lock().expect("no holder of the lock panics").insert(self.name.clone(), peers);
    }

    /// What a replicator does before it captures.
    pub async fn capture(&mut self) {
        self.stop().await;
        recover_ledger(&self.args).await.expect("what is held is sound");
        self.args.status_cell.update(|status| status.captures = true);
    }

    /// Follows the node of that name.
    pub async fn follow(&mut self, site: &Arc<SitePipes>, master: &str) {
        self.stop().await;
        let args = FollowerArgs {
            capture: self.args.clone(),
            watermarks: Arc::new(self.store.clone()),
            peers: site.clone(),
            master: watch::channel(Some(master.to_owned())).1,
            cluster: "shop".into(),
            node: self.name.clone(),
            window_bytes: 2000,
        };
        let spawned = Actor::spawn(None, Follower, Arc::new(args)).await;
        self.follower = Some(spawned.expect("it starts").0);
    }

    /// Neither captures nor follows any more.
    pub async fn stop(&mut self) {
        if let Some(follower) = self.follower.take() {
            follower.stop_and_wait(None, None).await.expect("it was running");
        }
        self.args.status_cell.update(|status| status.captures = false);
    }

    /// Waits until it has everything up to here, ledger included, and continues with it after a kill.
    pub async fn reaches(&self, scn: Scn) {
        let there = || self.args.buffer.newest() == Some(scn) && self.args.ledger.read().scn() >= scn;
        for _ in 0..60_000 {
            let is_whole = !self.store.is_void().expect("it is in memory");
            if there() && is_whole && !self.args.ledger.read().is_midway() {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!(
            "{} is at {:?}, not {scn}: {:?}",
            self.name,
            self.args.buffer.newest(),
            self.args.status_cell.get()
        );
    }
}

impl Peers for SitePipes {
    fn connect(
        &self,
        address: String,
        hello: Hello,
    ) -> BoxFuture<'_, Result<Box<dyn PeerStream>, PeerError>> {
        async move {
            let peers = self.0.lock().expect("no holder of the lock panics").get(&address).cloned();
            match peers {
                Some(peers) => peers.connect(address, hello).await,
                None => Err(PeerError::Unreachable("nobody listens there".into())),
            }
        }
        .boxed()
    }
}

struct OfNode(FollowHandle);

impl Sources for OfNode {
    fn source(&self, _full_name: &str) -> Option<Arc<SourceHandle>> {
        None
    }

    fn master(&self, full_name: &str) -> Option<Arc<FollowHandle>> {
        (full_name == INSTANCE).then(|| Arc::new(self.0.clone()))
    }
}

/// No server: tests capture a made-up binlog themselves.
struct Nowhere {
    asked: fn(),
}

fn nowhere<T: Send + 'static>() -> BoxFuture<'static, Result<T, SourceError>> {
    std::future::ready(Err(SourceError::Unreachable("there is no server".into()))).boxed()
}

impl SourceReader for Nowhere {
    fn identify(
        &self,
        _: Option<weft_core::capture::binlog::primary::LastCaptured>,
    ) -> BoxFuture<'_, Result<SourceIdentity, SourceError>> {
        (self.asked)();
        nowhere()
    }

    fn moved(
        &self,
        _: Arc<dyn Fn() -> weft_core::capture::binlog::primary::LastCaptured + Send + Sync>,
    ) -> BoxFuture<'_, ()> {
        std::future::pending().boxed()
    }

    fn stream(&self, _: StreamFrom, _: u32) -> BoxFuture<'_, Result<Box<dyn EventStream>, SourceError>> {
        nowhere()
    }

    fn locate<'a>(
        &'a self,
        _: &'a weft_core::capture::binlog::start_position::StartAt,
    ) -> BoxFuture<'a, Result<weft_core::capture::binlog::start_position::StartPosition, SourceError>> {
        nowhere()
    }

    fn files(&self) -> BoxFuture<'_, Result<ServerFiles, SourceError>> {
        nowhere()
    }
}

impl SourceMetadata for Nowhere {
    fn describe<'a>(&'a self, _: &'a TableName) -> BoxFuture<'a, Result<Option<TableFacts>, SourceError>> {
        nowhere()
    }
}

impl SourceWriter for Nowhere {
    fn history(&self) -> BoxFuture<'_, Result<Option<CaptureStart>, SourceError>> {
        nowhere()
    }

    fn begin(
        &self,
        _: Option<weft_core::capture::binlog::start_position::StartPosition>,
    ) -> BoxFuture<'_, Result<CaptureStart, SourceError>> {
        nowhere()
    }

    fn begin_epoch(&self, _: EpochStart) -> BoxFuture<'_, Result<(), SourceError>> {
        nowhere()
    }

    fn channel_start<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<Option<ChannelStart>, SourceError>> {
        nowhere()
    }

    fn begin_channel<'a>(
        &'a self,
        _: &'a str,
        _: ChannelStart,
    ) -> BoxFuture<'a, Result<ChannelStart, SourceError>> {
        nowhere()
    }

    fn clock(&self, _: ClockRequest) -> BoxFuture<'_, Result<Micros, SourceError>> {
        unreachable!("it has no binlog")
    }

    fn heartbeat(&self, _: Micros) -> BoxFuture<'_, Result<u32, SourceError>> {
        nowhere()
    }
}
