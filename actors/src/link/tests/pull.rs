//! Tests what a puller delivers to its consumer, and its flow control.

use std::collections::VecDeque;
use std::time::Duration;

use futures::FutureExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use weft_core::common::stop::StopCode;
use weft_core::transport::link::message::{FromClient, FromServer};

use super::*;
use crate::link::puller::{PULLED_MAX, PullHandle, spawn};
use crate::ports::{PeerError, PeerStream, Peers};
use crate::testing::peers::PipePeers;

async fn next(handle: &mut PullHandle) -> Pulled {
    timeout(Duration::from_secs(60), handle.pulled.recv())
        .await
        .expect("in time")
        .expect("it continues for ever")
}

#[tokio::test(start_paused = true)]
async fn what_is_appended_later_arrives_too_with_its_tables() {
    let fixture = Fixture::new();
    fixture.append(1..=2, 10);
    let mut handle = spawn(PipePeers::new(fixture.server.clone(), 4096, []), config(None, 1 << 20));
    assert!(matches!(next(&mut handle).await, Pulled::Begins { after, .. } if after == scn(2)));
    fixture.append(3..=3, 10);
    loop {
        if let Pulled::Delivery(delivery, _) = next(&mut handle).await {
            assert_eq!(delivery.transaction.header.scn, scn(3));
            assert_eq!(delivery.tables[0].name, TableName::new("shop", "a"));
            assert_eq!(delivery.format.len(), 40);
            break;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_gives_nothing_back_holds_one_window_and_then_goes_on() {
    let fixture = Fixture::new();
    fixture.append(1..=400, 1000);
    let window = 20_000;
    let mut handle = spawn(PipePeers::new(fixture.server.clone(), 4096, []), config(Some(Scn::ZERO), window));
    let (mut held, mut longest, mut count) = (0, 0, 0);
    // A minute without credit: the window fills and the connection stays.
    while let Ok(Some(pulled)) = timeout(Duration::from_secs(60), handle.pulled.recv()).await {
        match pulled {
            Pulled::Delivery(_, bytes) => {
                held += bytes;
                longest = longest.max(bytes);
                count += 1;
            }
            Pulled::Progress { sent_at: _, .. } if count > 0 && handle.pulled.is_empty() => break,
            Pulled::Disconnected { reason } => panic!("{reason}"),
            _ => {}
        }
    }
    assert!(held >= window && held < window + longest, "{held} of {window}");
    handle.control.credit(held);
    while count < 400 {
        if let Pulled::Delivery(_, bytes) = next(&mut handle).await {
            handle.control.credit(bytes);
            count += 1;
        }
    }
}

/// No more is queued for a slow target than it needs, however large the window may become.
#[tokio::test(start_paused = true)]
async fn a_window_becomes_longer_only_when_the_consumer_asks() {
    const MIB: u64 = 1 << 20;
    let fixture = Fixture::new();
    fixture.append(1..=80, MIB as u32);
    let peers = PipePeers::new(fixture.server.clone(), 1 << 20, []);
    let handle = &mut spawn(peers, config(Some(Scn::ZERO), 20 * MIB));
    let mut held = 0;
    for window in [8, 16, 20, 20] {
        tokio::time::sleep(Duration::from_secs(5)).await;
        while let Ok(pulled) = handle.pulled.try_recv() {
            held += if let Pulled::Delivery(_, bytes) = pulled { bytes } else { 0 };
        }
        assert!((window * MIB..=(window + 1) * MIB).contains(&held), "{held} bytes in {window} MiB");
        handle.control.widen();
    }
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_does_not_listen_for_a_minute_keeps_its_connection() {
    let fixture = Fixture::new();
    // More than may wait.
    let frames = 2 * PULLED_MAX as u64;
    fixture.append(1..=frames, 10);
    let mut handle =
        spawn(PipePeers::new(fixture.server.clone(), 4096, []), config(Some(Scn::ZERO), 1 << 30));
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(handle.pulled.len() <= PULLED_MAX);
    let mut seen = Vec::new();
    while seen.len() < frames as usize {
        let pulled = next(&mut handle).await;
        assert!(!matches!(pulled, Pulled::Disconnected { .. } | Pulled::Refused { .. }), "{pulled:?}");
        seen.extend(delivered(&pulled));
    }
    assert_eq!(seen, (1..=frames).map(scn).collect::<Vec<_>>());
}

/// A connection on which there is always more to read, until all is read.
struct Rushing(Arc<PipePeers>);

struct RushingStream {
    come: VecDeque<FromServer>,
    /// Keeps the connection.
    from: Box<dyn PeerStream>,
}

impl PeerStream for RushingStream {
    fn receive(&mut self) -> BoxFuture<'_, Result<FromServer, PeerError>> {
        match self.come.pop_front() {
            Some(message) => std::future::ready(Ok(message)).boxed(),
            None => std::future::pending().boxed(),
        }
    }

    fn send(&mut self, message: FromClient) -> BoxFuture<'_, Result<(), PeerError>> {
        self.from.send(message)
    }
}

impl Peers for Rushing {
    fn connect(
        &self,
        address: String,
        hello: Hello,
    ) -> BoxFuture<'_, Result<Box<dyn PeerStream>, PeerError>> {
        async move {
            let mut from = self.0.connect(address, hello).await?;
            let mut come = VecDeque::new();
            while let Ok(message) = timeout(Duration::from_millis(100), from.receive()).await {
                come.push_back(message?);
            }
            Ok(Box::new(RushingStream { come, from }) as Box<dyn PeerStream>)
        }
        .boxed()
    }
}

/// The puller once blocked its thread, so a resumed direction got its first rows late.
#[tokio::test(start_paused = true)]
async fn a_consumer_that_waits_gets_the_first_frames_before_all_are_read() {
    let fixture = Fixture::new();
    fixture.append(1..=60, 100_000);
    let peers = Arc::new(Rushing(PipePeers::new(fixture.server.clone(), 1 << 20, [])));
    let mut handle = spawn(peers, config(Some(Scn::ZERO), 1 << 30));
    while delivered(&next(&mut handle).await).is_none() {}
    assert!(handle.pulled.len() < 30, "{} more", handle.pulled.len());
}

#[tokio::test(start_paused = true)]
async fn a_refusal_is_told_once_and_the_pull_goes_on_when_it_passes() {
    let fixture = Fixture::new();
    fixture.append(1..=9, 10);
    let forgotten = fixture.buffer.forget_up_to(scn(6));
    *fixture.history.failing.lock().expect("no panic") = Some(SourceError::Unreachable("gone".into()));
    let mut handle = spawn(PipePeers::new(fixture.server.clone(), 4096, []), config(Some(scn(1)), 1 << 20));
    assert!(matches!(next(&mut handle).await, Pulled::Begins { .. }));
    assert!(
        matches!(next(&mut handle).await, Pulled::Refused { reason, .. } if reason.text.contains("gone"))
    );
    let repeated = timeout(Duration::from_secs(30), handle.pulled.recv()).await;
    assert!(repeated.is_err(), "{repeated:?}");
    fixture.history.forgotten.lock().expect("no panic").extend(forgotten);
    *fixture.history.failing.lock().expect("no panic") = None;
    let mut seen = Vec::new();
    while seen.len() < 8 {
        seen.extend(delivered(&next(&mut handle).await));
    }
    assert_eq!(seen, (2..=9).map(scn).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_does_not_read_the_source_says_so_compressed_or_not() {
    for packed in [false, true] {
        let source = "sh.other".to_owned();
        let config = PullerConfig { source, packed, ..config(Some(scn(1)), 1 << 20) };
        let mut handle = spawn(PipePeers::new(Fixture::new().server, 4096, []), config);
        let told = next(&mut handle).await;
        let Pulled::Refused { reason, retry: true } = &told else { panic!("{packed}: {told:?}") };
        assert!(reason.code == StopCode::NodeNotReady && reason.text.contains("sh.other"), "{reason}");
    }
}

/// A slow link, on which the server's bytes arrive a few at a time.
struct SlowLine(LinkServer);

impl Peers for SlowLine {
    fn connect(
        &self,
        _address: String,
        hello: Hello,
    ) -> BoxFuture<'_, Result<Box<dyn PeerStream>, PeerError>> {
        async move {
            let (near, mut line) = tokio::io::duplex(1 << 16);
            let (mut other_end, far) = tokio::io::duplex(1 << 16);
            let server = self.0.clone();
            tokio::spawn(async move { server.serve(far).await });
            tokio::spawn(async move {
                let mut drop_of_bytes = [0; 1000];
                let (mut up_from, mut up_to) = tokio::io::split(&mut line);
                let (mut down_from, mut down_to) = tokio::io::split(&mut other_end);
                let down = async {
                    while let Ok(bytes @ 1..) = down_from.read(&mut drop_of_bytes).await {
                        tokio::time::sleep(Duration::from_millis(500)).await;
                        up_to.write_all(&drop_of_bytes[..bytes]).await?;
                    }
                    Ok::<(), std::io::Error>(())
                };
                let _ = tokio::join!(down, tokio::io::copy(&mut up_from, &mut down_to));
            });
            let stream = crate::link::client::Connection::open(near, &hello).await?;
            Ok(Box::new(stream) as Box<dyn PeerStream>)
        }
        .boxed()
    }
}

#[tokio::test(start_paused = true)]
async fn a_frame_that_takes_longer_than_ten_seconds_on_a_slow_line_arrives() {
    let fixture = Fixture::new();
    fixture.append(1..=2, 50_000);
    let mut handle = spawn(Arc::new(SlowLine(fixture.server.clone())), config(Some(Scn::ZERO), 1));
    let began = tokio::time::Instant::now();
    let mut seen = Vec::new();
    while seen.len() < 2 {
        let pulled = next(&mut handle).await;
        assert!(!matches!(pulled, Pulled::Disconnected { .. }), "{pulled:?}");
        if let Pulled::Delivery(delivery, bytes) = pulled {
            seen.push(delivery.transaction.header.scn);
            handle.control.credit(bytes);
        }
    }
    assert!(began.elapsed() > Duration::from_secs(40), "{:?}", began.elapsed());
}
