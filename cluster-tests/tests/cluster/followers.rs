//! Tests that nodes which swap the roles of capturing and following under load end with the same frames as a
//! node that captured alone.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use cluster_tests::wait::wait_until;
use cluster_tests::workload::{TABLES_SQL, WorkloadWriter};
use ractor::{Actor, ActorCell};
use tokio::sync::watch;
use weft::node::serving::store::InstanceStore;
use weft::node::serving::store::WatermarkFile;
use weft::node::wall_clock::WallClock;
use weft::peer::connect::TcpPeers;
use weft::peer::listener::PeerListener;
use weft::peer::security::PeerSecurity;
use weft_actors::binlog::actor::Replicator;
use weft_actors::binlog::args::ReplicatorArgs;
use weft_actors::binlog::follow::actor::Follower;
use weft_actors::binlog::follow::args::FollowerArgs;
use weft_actors::binlog::ledger::SharedLedger;
use weft_actors::link::server::LinkServer;
use weft_actors::link::{FollowHandle, SourceHandle, Sources};
use weft_actors::ports::Source;
use weft_actors::shared_cell::SharedCell;
use weft_actors::trace::source::SourceTrace;
use weft_actors::upgrade::UpgradeGate;
use weft_core::capture::ledger::Ledger;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableFilter;
use weft_core::common::time::Micros;
use weft_core::transport::link::handshake::LocalIdentity;
use weft_mysql::source::ServerSource;
use weft_storage::buffer::{BufferOptions, MmapBuffer};
use weft_storage::data::DataDir;

on_both_flavours! {
    nodes_that_change_places_under_load_hold_what_one_alone_captured
}

const PATIENCE: Duration = Duration::from_secs(120);

/// A node, as far as it captures or follows.
struct Node {
    name: String,
    args: Arc<ReplicatorArgs>,
    watermarks: Arc<WatermarkFile>,
    listener: PeerListener,
    running: Option<ActorCell>,
}

struct OfNode(Arc<FollowHandle>);

impl Sources for OfNode {
    fn source(&self, _full_name: &str) -> Option<Arc<SourceHandle>> {
        None
    }

    fn master(&self, _full_name: &str) -> Option<Arc<FollowHandle>> {
        Some(self.0.clone())
    }
}

impl Node {
    async fn open(server: &Server, name: &str, place: &Path, heartbeat: Option<Duration>) -> Node {
        let data = Arc::new(DataDir::open(&place.join(name), name, "shop").expect("a directory of its own"));
        let options =
            BufferOptions { instance: "sh.main".into(), budget_bytes: 256 << 20, segment_bytes: 1 << 20 };
        let (buffer, _) = MmapBuffer::open(&data.buffer("sh.main"), options).expect("it is empty");
        let buffer = Arc::new(buffer);
        let args = Arc::new(ReplicatorArgs {
            merges: Vec::new(),
            instance: "sh.main".into(),
            id: InstanceId(1),
            source: Source::of(ServerSource::new(server.endpoint(), "sh.main", name)),
            buffer: buffer.clone(),
            store: Arc::new(InstanceStore::open(data.clone(), "sh.main", buffer).expect("it is empty")),
            ledger: Arc::new(SharedLedger::new(Ledger::default())),
            clock: Arc::new(WallClock),
            feeds: Default::default(),
            wanted: vec![TableFilter::new(["shop.*"])],
            outgoing: Vec::new(),
            heartbeat,
            upgrade: UpgradeGate::default(),
            leaves_room: false,
            conflict_window: Duration::from_secs(60),
            inbound_time: Arc::new(|| Micros(u64::MAX)),
            checkpoint_interval: Duration::from_millis(300),
            // So small that many transactions have parts.
            spill_bytes: 400,
            newest: watch::channel(Scn::ZERO).0,
            reached: SharedCell::default(),
            starts: SharedCell::default(),
            readers: watch::Sender::default(),
            status_cell: SharedCell::default(),
            trace: SourceTrace::default(),
        });
        let watermarks = WatermarkFile::open(&data).expect("it is empty");
        let master = FollowHandle { args: args.clone(), watermarks: watermarks.clone(), inbound: Vec::new() };
        let server = LinkServer {
            own: LocalIdentity::new("shop", name),
            sources: Arc::new(OfNode(Arc::new(master))),
            clock: Arc::new(WallClock),
            status: Arc::new(String::new),
            answers: None,
        };
        let listener = PeerListener::bind("127.0.0.1:0", "peer", server, PeerSecurity::default())
            .await
            .expect("a free port");
        Node { name: name.into(), args, watermarks, listener, running: None }
    }

    async fn stop(&mut self) {
        if let Some(running) = self.running.take() {
            running.stop_and_wait(None, None).await.expect("it was running");
        }
    }

    async fn capture(&mut self) {
        self.stop().await;
        let spawned = Actor::spawn(None, Replicator, self.args.clone()).await;
        self.running = Some(spawned.expect("it starts").0.get_cell());
    }

    async fn follow(&mut self, master: &Node) {
        self.stop().await;
        let args = FollowerArgs {
            capture: self.args.clone(),
            watermarks: self.watermarks.clone(),
            peers: Arc::new(TcpPeers::default()),
            master: watch::channel(Some(master.listener.address().to_string())).1,
            cluster: "shop".into(),
            node: self.name.clone(),
            window_bytes: 1 << 20,
        };
        let spawned = Actor::spawn(None, Follower, Arc::new(args)).await;
        self.running = Some(spawned.expect("it starts").0.get_cell());
    }

    /// Waits until it holds this transaction or a later one.
    async fn reaches(&self, scn: Scn) {
        wait_until(PATIENCE, &format!("{} is at {scn}", self.name), async || {
            let newest = self.args.buffer.newest();
            if newest >= Some(scn) {
                Ok(())
            } else {
                Err(format!("{newest:?} {:?}", self.args.status_cell.get()))
            }
        })
        .await;
    }
}

/// Two nodes write heartbeats in turn; the third only reads, from the beginning to the end.
async fn nodes_that_change_places_under_load_hold_what_one_alone_captured(flavour: Flavour) {
    let server = Server::start(ServerOptions::of(flavour, 11)).await;
    server.execute(TABLES_SQL).await;
    let place = tempfile::tempdir().expect("a temporary directory");
    let often = Some(Duration::from_millis(100));
    let mut a = Node::open(&server, "a", place.path(), often).await;
    let mut b = Node::open(&server, "b", place.path(), often).await;
    let mut alone = Node::open(&server, "alone", place.path(), None).await;
    a.capture().await;
    a.reaches(Scn::of_transaction(1, 1, 4)).await;
    alone.capture().await;
    b.follow(&a).await;
    let writers: Vec<WorkloadWriter> =
        (0..3).map(|number| WorkloadWriter::start(&server, number, u64::from(number))).collect();

    for round in 0..6 {
        // It may have been in its first copy when it took over, and begin with nothing.
        a.reaches(Scn::of_transaction(1, 1, 4)).await;
        let before = a.args.buffer.newest().expect("it captured");
        b.reaches(before).await;
        tokio::time::sleep(Duration::from_millis(200 + 70 * round)).await;
        // The one that captured does so for a while yet: it is cut off and does not know.
        b.capture().await;
        if round % 2 == 0 {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        a.follow(&b).await;
        std::mem::swap(&mut a, &mut b);
    }
    if flavour == Flavour::MariaDb {
        // MySQL's commit times are exact, so that changes of one key hardly ever share one.
        wait_until(PATIENCE, "many changes follow another of their key within a second", async || {
            let raised = alone.args.store.stamps_after(Scn::ZERO, usize::MAX).expect("readable").len();
            if raised > 20 { Ok(()) } else { Err(raised.to_string()) }
        })
        .await;
    }
    for writer in writers {
        writer.finish().await;
    }
    // The last heartbeat of all of them comes behind the last write.
    server.execute("INSERT INTO shop.log VALUES (-1, 'the last one')").await;
    tokio::time::sleep(Duration::from_millis(300)).await;
    let last = a.args.buffer.newest().expect("it captured");
    for node in [&a, &b, &alone] {
        node.reaches(last).await;
    }
    let digest = |node: &Node| node.args.buffer.digest(last).expect("all hold it");
    let copies = [&a, &b, &alone].map(digest);
    assert_eq!(copies[0], copies[2], "{} differs from what one node alone captured", a.name);
    assert_eq!(copies[1], copies[2], "{} differs from what one node alone captured", b.name);
    let stamps = |node: &Node| {
        let mut stamps = node.args.store.stamps_after(Scn::ZERO, usize::MAX).expect("readable");
        stamps.retain(|(scn, _)| *scn <= last);
        stamps
    };
    assert_eq!(stamps(&a), stamps(&alone));
    assert_eq!(stamps(&b), stamps(&alone));
    for mut node in [a, b, alone] {
        node.stop().await;
    }
}
