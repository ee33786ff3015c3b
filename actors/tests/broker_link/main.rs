//! Streams between two nodes through a broker in memory, in simulated time.
#![cfg(feature = "testing")]

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use weft_actors::link::broker::stream::BrokerStream;
use weft_actors::link::broker::{BrokerLink, BrokerLinkArgs};
use weft_actors::status::broker::BrokerState;
use weft_actors::testing::broker::{BrokerFaults, MemoryBroker, SharedSecret};
use weft_core::transport::link::handshake::LocalIdentity;

const SECOND: Duration = Duration::from_secs(1);

/// A node that reads each stream to its end, stores the bytes, and replies with their number. Dropping it kills it.
struct TestNode {
    link: Arc<BrokerLink>,
    requests: Arc<Mutex<Vec<Vec<u8>>>>,
    task: JoinHandle<()>,
}

impl TestNode {
    fn start(broker: &MemoryBroker, node: &str) -> TestNode {
        TestNode::with_secret(broker, node, 1)
    }

    fn with_secret(broker: &MemoryBroker, node: &str, secret: u8) -> TestNode {
        let link = Arc::new(BrokerLink::new(BrokerLinkArgs {
            name: "bus".to_owned(),
            own: LocalIdentity::new("shop", node),
            delay_max: 5 * SECOND,
            broker: broker.port(node),
            security: SharedSecret::new(secret),
            is_peer: Arc::new(|_| true),
        }));
        let requests: Arc<Mutex<Vec<Vec<u8>>>> = Arc::default();
        let (running, stored) = (link.clone(), requests.clone());
        let serve = move |mut stream: BrokerStream, _: Duration| {
            let stored = stored.clone();
            async move {
                let mut request = Vec::new();
                if let Ok(bytes) = stream.read_to_end(&mut request).await {
                    stored.lock().expect("no panic").push(request);
                    let _ = stream.write_u64(bytes as u64).await;
                }
            }
            .boxed()
        };
        let task = tokio::spawn(async move { running.run_with(Arc::new(serve)).await });
        TestNode { link, requests, task }
    }

    /// Sends a request to `b`, and returns how long the reply took.
    async fn ask(&self, request: &[u8]) -> Result<Duration, String> {
        let began = Instant::now();
        let mut stream = self.link.open("b").await.map_err(|error| error.to_string())?;
        let exchange = async {
            stream.write_all(request).await?;
            stream.shutdown().await?;
            stream.read_u64().await
        };
        assert_eq!(exchange.await.map_err(|error| error.to_string())?, request.len() as u64);
        Ok(began.elapsed())
    }

    /// Repeats a request as a node does, and returns how long it took to succeed.
    async fn ask_until_answered(&self) -> Duration {
        let began = Instant::now();
        while self.ask(b"again").await.is_err() {
            assert!(began.elapsed() < 60 * SECOND, "there is no reply");
            sleep(SECOND / 10).await;
        }
        began.elapsed()
    }

    fn requests(&self) -> Vec<Vec<u8>> {
        self.requests.lock().expect("no panic").clone()
    }
}

impl Drop for TestNode {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn pair(seed: u64, faults: BrokerFaults) -> (MemoryBroker, TestNode, TestNode) {
    let broker = MemoryBroker::new(seed, faults);
    let (a, b) = (TestNode::start(&broker, "a"), TestNode::start(&broker, "b"));
    (broker, a, b)
}

/// Bytes in which a piece at the wrong place would be noticed.
fn numbered(mib: u64) -> Vec<u8> {
    let mut bytes = vec![0; (mib << 20) as usize];
    for (number, piece) in bytes.chunks_mut(512).enumerate() {
        piece[..8].copy_from_slice(&(number as u64).to_le_bytes());
    }
    bytes
}

#[tokio::test(start_paused = true)]
async fn with_the_standard_faults_a_stream_arrives_whole_and_fast() {
    for seed in 0..3 {
        let ((broker, a, b), request) = (pair(seed, BrokerFaults::STANDARD), numbered(32));
        a.ask(b"").await.expect("a reply");
        let speed = request.len() as f64 / 1e6 / a.ask(&request).await.expect("a reply").as_secs_f64();
        let sent = broker.sent().1 as f64 / request.len() as f64;
        println!("seed {seed}: {speed:.1} MB/s, {sent:.2} bytes sent for each byte");
        assert!(b.requests()[1] == request, "seed {seed}");
        assert!(speed > 5.0 && sent < 1.6, "seed {seed}: {speed} MB/s, {sent} bytes sent for each byte");
    }
}

#[tokio::test(start_paused = true)]
async fn a_bulk_stream_on_a_slow_line_leaves_room_for_requests() {
    let faults = BrokerFaults { bytes_per_second: Some(1_000_000), ..BrokerFaults::delay(SECOND / 50) };
    let ((_broker, a, _b), request) = (pair(1, faults), numbered(24));
    let asking = async {
        loop {
            let took = a.ask(b"status").await.expect("a reply");
            assert!(took < 2 * SECOND, "a request took {took:?}");
            sleep(SECOND / 2).await;
        }
    };
    tokio::select! {
        took = a.ask(&request) => assert!(took.clone().expect("a reply") < 32 * SECOND, "{took:?}"),
        () = asking => {}
    }
}

#[tokio::test(start_paused = true)]
async fn a_round_trip_of_three_seconds_is_no_failure() {
    let (_broker, a, _b) = pair(1, BrokerFaults::delay(3 * SECOND / 2));
    a.ask(&numbered(8)).await.expect("a reply");
    assert!(a.ask(b"status").await.expect("a reply") < 4 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn many_small_writes_share_messages_and_survive_reordering() {
    let (broker, a, b) = pair(1, BrokerFaults::STANDARD);
    let mut stream = a.link.open("b").await.expect("a stream");
    let began = Instant::now();
    for number in 0..2_000_u32 {
        stream.write_u32(number).await.expect("it is written");
    }
    stream.shutdown().await.expect("it is closed");
    assert_eq!(stream.read_u64().await.ok(), Some(8_000));
    assert_eq!(b.requests(), [Vec::from_iter((0..2_000_u32).flat_map(u32::to_be_bytes))]);
    assert!(broker.sent().0 as f64 / began.elapsed().as_secs_f64() < 500.0, "{:?}", broker.sent());
}

/// A message of about a hundred bytes takes 50 ms on this line, as a request does on a slow server.
#[tokio::test(start_paused = true)]
async fn small_writes_build_up_no_queue_in_a_slow_broker() {
    let (broker, a, _b) = pair(1, BrokerFaults::delay(SECOND / 50));
    let mut stream = a.link.open("b").await.expect("a stream");
    broker.set_faults(BrokerFaults { bytes_per_second: Some(2_000), ..BrokerFaults::delay(SECOND / 50) });
    let began = Instant::now();
    while began.elapsed() < 30 * SECOND {
        stream.write_all(&[7; 40]).await.expect("it is written");
    }
    let took = a.ask(b"status").await.expect("a reply");
    assert!(took < 2 * SECOND, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn replayed_messages_repeat_no_request_and_disturb_no_connection() {
    let (broker, a, b) = pair(1, BrokerFaults::STANDARD);
    broker.record();
    for number in 0..50 {
        a.ask(format!("secret request {number}").as_bytes()).await.expect("a reply");
    }
    let recorded = broker.recorded();
    assert!(!recorded.iter().any(|(_, message)| message.windows(6).any(|bytes| bytes == b"secret")));
    let replay = || recorded.iter().for_each(|(queue, message)| broker.inject(queue, message.clone()));
    replay();
    a.ask(b"live").await.expect("a reply");
    assert_eq!(b.requests().len(), 51);

    drop((a, b));
    let (a, b) = (TestNode::start(&broker, "a"), TestNode::start(&broker, "b"));
    a.ask(b"first").await.expect("a reply");
    replay();
    for _ in 0..20 {
        sleep(2 * SECOND).await;
        a.ask(b"later").await.expect("a reply");
    }
    assert_eq!(b.requests().len(), 21);
}

/// The limit is 1,024 half-open connections.
#[tokio::test(start_paused = true)]
async fn a_flood_of_old_handshakes_locks_no_node_out() {
    let earlier = MemoryBroker::new(1, BrokerFaults::default());
    earlier.record();
    for _ in 0..1_100 {
        let caller = TestNode::start(&earlier, "a");
        assert!(timeout(SECOND / 10, caller.link.open("b")).await.is_err());
    }
    let (broker, a, _b) = pair(1, BrokerFaults::delay(SECOND / 50));
    a.ask(b"before").await.expect("a reply");
    let handshakes = earlier.recorded();
    assert!(handshakes.len() >= 1_100);
    handshakes.into_iter().for_each(|(queue, message)| broker.inject(&queue, message));
    sleep(SECOND).await;
    a.ask(b"on the open connection").await.expect("a reply");
    let took = TestNode::start(&broker, "c").ask(b"on a new connection").await.expect("a reply");
    assert!(took < 5 * SECOND, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_restarted_node_resets_the_connections_of_its_previous_run() {
    let (broker, a, b) = pair(1, BrokerFaults::delay(SECOND / 50));
    a.ask(b"before").await.expect("a reply");
    drop(b);
    sleep(SECOND).await;
    let _b = TestNode::start(&broker, "b");
    let took = a.ask_until_answered().await;
    assert!(took < SECOND, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn an_outage_is_reported_and_ends_soon_after_the_broker_is_back() {
    let (broker, a, _b) = pair(1, BrokerFaults::delay(SECOND / 50));
    a.ask(b"before").await.expect("a reply");
    broker.set_down(true);
    broker.purge();
    assert!(timeout(40 * SECOND, a.ask_until_answered()).await.is_err());
    assert_eq!(a.link.status().state, BrokerState::Unreachable);
    broker.set_down(false);
    let took = a.ask_until_answered().await;
    assert!(took < 5 * SECOND, "{took:?}");
    assert_eq!(a.link.status().state, BrokerState::Connected);
}

#[tokio::test(start_paused = true)]
async fn a_caller_with_another_token_is_not_served() {
    let broker = MemoryBroker::new(1, BrokerFaults::delay(SECOND / 50));
    let (a, b) = (TestNode::with_secret(&broker, "a", 2), TestNode::start(&broker, "b"));
    assert!(a.ask(b"request").await.is_err());
    assert!(b.requests().is_empty());
}
