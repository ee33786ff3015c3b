//! Tests of the peer link's client and server over real sockets.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use weft_actors::binlog::ledger::SharedLedger;
use weft_actors::link::addresses::Addresses;
use weft_actors::link::puller::{PullHandle, PullerConfig, spawn};
use weft_actors::link::server::LinkServer;
use weft_actors::link::{SourceHandle, SourceState, Sources};
use weft_actors::ports::FrameStream;
use weft_actors::ports::Refill;
use weft_actors::ports::{EventBuffer, FrameReader, FrameRef, PeerError, Peers, SourceError};
use weft_actors::pulled::Pulled;
use weft_actors::testing::buffer::ModelBuffer;
use weft_actors::testing::clock::ModelClock;
use weft_actors::testing::transactions::{format_entry, inserts, scn, table_entry};
use weft_actors::trace::source::SourceTrace;
use weft_core::capture::buffer::frame;
use weft_core::capture::buffer::row_filter::RowFilter;
use weft_core::capture::ledger::Ledger;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::stop::StopCode;
use weft_core::common::tables::{TableFilter, TableName};
use weft_core::common::transaction::Transaction;
use weft_core::transport::link::handshake::LocalIdentity;
use weft_core::transport::link::message::{FromClient, FromServer, Hello, PROTOCOL, Purpose};

use super::connect::TcpPeers;
use super::listener::{ListenError, PeerListener};
use super::security::PeerSecurity;
use weft_storage::buffer::{BufferOptions, MmapBuffer};

mod secured;

const KEY: &str = "sites.sh.nodes.sh-1.peer";

struct TestNode(Arc<SourceHandle>);

impl Sources for TestNode {
    fn source(&self, full_name: &str) -> Option<Arc<SourceHandle>> {
        (full_name == "sh.main").then(|| self.0.clone())
    }
}

/// A fake source instance, which has all transactions for readers that are older than the buffer.
struct TestInstance(ModelBuffer);

impl SourceState for TestInstance {
    fn channel_start<'a>(&'a self, _channel: &'a str) -> BoxFuture<'a, Result<Scn, SourceError>> {
        async { Ok(Scn::ZERO) }.boxed()
    }

    fn server_id(&self) -> u32 {
        1
    }
}

impl Refill for TestInstance {
    fn refill(&self, after: Scn, until: Scn) -> BoxFuture<'_, Result<Box<dyn FrameStream>, SourceError>> {
        async move {
            let reader = self
                .0
                .reader(after)
                .map_err(|cause| SourceError::Purged(StopCode::BinlogPurged.because(cause.to_string())))?;
            Ok(Box::new(Until { reader, until }) as Box<dyn FrameStream>)
        }
        .boxed()
    }
}

struct Until {
    reader: Box<dyn FrameReader>,
    until: Scn,
}

impl FrameStream for Until {
    fn next(&mut self) -> BoxFuture<'_, Result<Option<FrameRef>, SourceError>> {
        async {
            let frame = self
                .reader
                .next()
                .map_err(|cause| SourceError::Purged(StopCode::BinlogPurged.because(cause.to_string())))?;
            Ok(frame
                .filter(|frame| frame::peek(frame).expect("a sound frame").scn.transaction() <= self.until))
        }
        .boxed()
    }
}

/// Returns a node that serves `buffer`. `instance` has the same transactions, and signals new ones.
fn node_with(buffer: Arc<dyn EventBuffer>, instance: &ModelBuffer) -> LinkServer {
    for entry in [format_entry(), table_entry(1, "shop", "a")] {
        buffer.add_catalog(entry).expect("there is room");
    }
    let handle = SourceHandle {
        buffer,
        newest: instance.watch(),
        starts: Arc::new(TestInstance(instance.clone())),
        refill: Arc::new(TestInstance(instance.clone())),
        ledger: Arc::new(SharedLedger::new(Ledger::default())),
        trace: SourceTrace::default(),
        backlog_sent: Default::default(),
    };
    LinkServer {
        own: LocalIdentity::new("shop", "sh-1"),
        sources: Arc::new(TestNode(Arc::new(handle))),
        clock: Arc::new(ModelClock::default()),
        status: Arc::new(|| "{}".to_owned()),
        answers: None,
    }
}

fn node() -> (LinkServer, ModelBuffer) {
    let buffer = ModelBuffer::default();
    (node_with(Arc::new(buffer.clone()), &buffer), buffer)
}

fn transaction(n: u64) -> Transaction {
    inserts(scn(n), &[(1, TableName::new("shop", "a"), InstanceId(1))], 200)
}

fn append(buffer: &ModelBuffer, numbers: std::ops::RangeInclusive<u64>) {
    for n in numbers {
        buffer.append(&transaction(n)).expect("rising");
    }
}

async fn listen(address: &str, server: LinkServer) -> Result<PeerListener, ListenError> {
    PeerListener::bind(address, KEY, server, PeerSecurity::default()).await
}

fn pull_from(address: String) -> PullHandle {
    pull_with(TcpPeers::default(), address)
}

/// A pull as from another site.
fn pull_with(peers: TcpPeers, address: String) -> PullHandle {
    let filter =
        RowFilter { tables: TableFilter::new(["shop.*"]), target: InstanceId(2), direct: Vec::new() };
    let config = PullerConfig {
        addresses: Addresses::fixed(vec![address]),
        cluster: "shop".into(),
        node: "bj-1".into(),
        source: "sh.main".into(),
        channel: "orders".into(),
        filter,
        after: None,
        renews_to: None,
        receipts: None,
        window_bytes: 4096,
        packed: true,
    };
    spawn(Arc::new(peers), config)
}

/// The SCNs of deliveries until there are `count`; everything must come within 20 s.
async fn deliveries(handle: &mut PullHandle, count: usize) -> Vec<Scn> {
    let mut seen = Vec::new();
    while seen.len() < count {
        let pulled = timeout(Duration::from_secs(20), handle.pulled.recv()).await;
        match pulled.unwrap_or_else(|_| panic!("stalled after {seen:?}")).expect("it continues for ever") {
            Pulled::Delivery(delivery, bytes) => {
                seen.push(delivery.transaction.header.scn);
                handle.control.credit(bytes);
            }
            Pulled::Restarted { after } => panic!("no large transaction was cut at {after}"),
            _ => {}
        }
    }
    seen
}

#[tokio::test]
async fn a_pull_goes_on_where_it_was_when_the_node_comes_back() {
    let (server, buffer) = node();
    append(&buffer, 1..=50);
    let listener = listen("127.0.0.1:0", server.clone()).await.expect("a free port");
    let address = listener.address().to_string();
    let mut handle = pull_from(address.clone());
    assert_eq!(deliveries(&mut handle, 50).await, (1..=50).map(scn).collect::<Vec<_>>());
    listener.stop().await;
    append(&buffer, 51..=99);
    let _again = listen(&address, server).await.expect("the port is free again");
    assert_eq!(deliveries(&mut handle, 49).await, (51..=99).map(scn).collect::<Vec<_>>());
}

/// Forwards connections to `to` and closes each after so many bytes of answers; once `cuts` is used
/// up, connections live on.
async fn cutting_proxy(to: String, cuts: Vec<u64>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound").to_string();
    tokio::spawn(async move {
        let mut cuts = cuts.into_iter();
        while let Ok((mut near, _)) = listener.accept().await {
            let mut far = TcpStream::connect(&to).await.expect("the node listens");
            let cut = cuts.next();
            tokio::spawn(async move {
                let (mut near_read, mut near_write) = near.split();
                let (far_read, mut far_write) = far.split();
                let mut far_read = far_read.take(cut.unwrap_or(u64::MAX));
                tokio::select! {
                    _ = tokio::io::copy(&mut near_read, &mut far_write) => {}
                    _ = tokio::io::copy(&mut far_read, &mut near_write) => {}
                }
            });
        }
    });
    address
}

#[tokio::test]
async fn sockets_cut_anywhere_leave_no_gap_and_no_repeat() {
    let (server, buffer) = node();
    append(&buffer, 1..=300);
    let listener = listen("127.0.0.1:0", server).await.expect("a free port");
    // The cuts range from within the welcome message to a few dozen frames.
    let cuts = vec![10, 97, 211, 1009, 4001, 7919, 12_007, 9973, 503, 6007];
    let mut handle = pull_from(cutting_proxy(listener.address().to_string(), cuts).await);
    assert_eq!(deliveries(&mut handle, 300).await, (1..=300).map(scn).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_reader_that_the_ring_overtakes_is_served_from_the_source_and_comes_back() {
    let folder = tempfile::tempdir().expect("a folder");
    let options =
        BufferOptions { instance: "sh.main".into(), budget_bytes: 32 << 10, segment_bytes: 8 << 10 };
    let (ring, _) = MmapBuffer::open(folder.path(), options).expect("a new buffer");
    let (ring, instance) = (Arc::new(ring), ModelBuffer::default());
    let server = node_with(ring.clone(), &instance);
    let grow = |numbers: std::ops::RangeInclusive<u64>| {
        for n in numbers {
            ring.append(&transaction(n)).expect("rising");
            append(&instance, n..=n);
        }
    };
    grow(1..=200);
    assert!(ring.oldest().expect("not empty") > scn(1), "the ring evicted the oldest");
    let listener = listen("127.0.0.1:0", server).await.expect("a free port");
    let mut handle = pull_from(listener.address().to_string());
    let mut seen = deliveries(&mut handle, 150).await;
    // The pull is blocked by its flow-control window while the buffer drops what it has not read.
    grow(201..=500);
    seen.extend(deliveries(&mut handle, 350).await);
    assert_eq!(seen, (1..=500).map(scn).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_port_in_use_is_one_line_that_names_the_key_and_the_address() {
    let (server, _buffer) = node();
    let first = listen("127.0.0.1:0", server.clone()).await.expect("a free port");
    let address = first.address().to_string();
    let refused = listen(&address, server).await.expect_err("taken");
    let line = refused.to_string();
    assert!(matches!(refused, ListenError::InUse { .. }), "{line}");
    assert!(line.contains(&address) && line.contains(KEY) && !line.contains('\n'), "{line}");
}

#[tokio::test]
async fn garbage_from_a_socket_is_answered_and_closed_and_others_are_served_on() {
    let (server, _buffer) = node();
    let listener = listen("127.0.0.1:0", server).await.expect("a free port");
    let mut stranger = TcpStream::connect(listener.address()).await.expect("it listens");
    stranger.write_all(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n").await.expect("open");
    let mut said = Vec::new();
    let read =
        timeout(Duration::from_secs(10), stranger.read_to_end(&mut said)).await.expect("closed in time");
    read.expect("closed in order");
    assert!(String::from_utf8_lossy(&said).contains("does not use Weft's peer protocol"), "{said:?}");
    let hello =
        Hello { protocol: PROTOCOL, cluster: "shop".into(), node: "bj-1".into(), purpose: Purpose::Status };
    let mut stream =
        TcpPeers::default().connect(listener.address().to_string(), hello).await.expect("served");
    stream.send(FromClient::StatusRequest).await.expect("open");
    assert!(matches!(stream.receive().await, Ok(FromServer::Welcome { .. })));
    assert_eq!(stream.receive().await, Ok(FromServer::Status("{}".into())));
}

#[tokio::test]
async fn a_node_that_is_not_there_is_unreachable_with_the_cause() {
    let hello =
        Hello { protocol: PROTOCOL, cluster: "shop".into(), node: "bj-1".into(), purpose: Purpose::Status };
    let refused = TcpPeers::default().connect("127.0.0.1:1".into(), hello).await;
    let Err(PeerError::Unreachable(cause)) = refused else { panic!("something listens at port 1") };
    assert!(cause.contains("refused"), "{cause}");
}
