//! Tests that a pull switches to another node when the node that serves its source dies or falls silent.

use std::time::Duration;

use futures::FutureExt;
use tokio::time::{Instant, timeout};
use weft_core::common::stop::StopCode;
use weft_core::transport::link::message::{FromClient, FromServer};

use super::*;
use crate::link::puller::{PullHandle, spawn};
use crate::ports::{PeerError, PeerStream, Peers};
use crate::testing::peers::PipePeers;

/// `sh-1` and `sh-2` serve; `mute` takes every connection and never says anything; `gone` does not even
/// answer a call; no other exists.
struct ServingNodes {
    serving: Arc<PipePeers>,
    called: Mutex<Vec<String>>,
}

struct MuteStream;

impl PeerStream for MuteStream {
    fn receive(&mut self) -> BoxFuture<'_, Result<FromServer, PeerError>> {
        std::future::pending().boxed()
    }

    fn send(&mut self, _message: FromClient) -> BoxFuture<'_, Result<(), PeerError>> {
        async { Ok(()) }.boxed()
    }
}

impl Peers for ServingNodes {
    fn connect(
        &self,
        address: String,
        hello: Hello,
    ) -> BoxFuture<'_, Result<Box<dyn PeerStream>, PeerError>> {
        self.called.lock().expect("no panic").push(address.clone());
        match &address[..] {
            "sh-1" | "sh-2" => self.serving.connect(address, hello),
            "mute" => async { Ok(Box::new(MuteStream) as Box<dyn PeerStream>) }.boxed(),
            "gone" => std::future::pending().boxed(),
            _ => async { Err(PeerError::Unreachable("refused".into())) }.boxed(),
        }
    }
}

/// A pull of one transaction, from addresses that a test changes.
struct Moving {
    places: Arc<ServingNodes>,
    listed: Arc<Mutex<Vec<String>>>,
    handle: PullHandle,
}

impl Moving {
    fn from(addresses: &[&str]) -> Moving {
        let fixture = Fixture::new();
        fixture.append(1..=1, 10);
        let serving = PipePeers::new(fixture.server.clone(), 4096, []);
        let places = Arc::new(ServingNodes { serving, called: Mutex::default() });
        let listed: Arc<Mutex<Vec<String>>> = Arc::default();
        let asked = listed.clone();
        let addresses_now = Addresses::by(move || asked.lock().expect("no panic").clone());
        list(&listed, addresses);
        let config = PullerConfig { addresses: addresses_now, ..config(Some(Scn::ZERO), 1 << 20) };
        Moving { handle: spawn(places.clone(), config), places, listed }
    }

    async fn delivered(&mut self) {
        let until =
            async { while delivered(&self.handle.pulled.recv().await.expect("for ever")).is_none() {} };
        timeout(Duration::from_secs(60), until).await.expect("in time");
    }

    async fn disconnected(&mut self) -> String {
        loop {
            let pulled = timeout(Duration::from_secs(60), self.handle.pulled.recv()).await.expect("in time");
            if let Some(Pulled::Disconnected { reason }) = pulled {
                assert_eq!(reason.code, StopCode::NodeUnreachable);
                return reason.text;
            }
        }
    }

    fn called(&self) -> Vec<String> {
        self.places.called.lock().expect("no panic").clone()
    }
}

fn list(listed: &Mutex<Vec<String>>, addresses: &[&str]) {
    *listed.lock().expect("no panic") = addresses.iter().map(ToString::to_string).collect();
}

#[tokio::test(start_paused = true)]
async fn a_node_that_says_nothing_is_given_up_after_three_seconds() {
    let began = Instant::now();
    let reason = Moving::from(&["mute"]).disconnected().await;
    assert!(reason.contains("mute") && reason.contains("3s"), "{reason}");
    assert_eq!(began.elapsed().as_secs(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_is_left_earlier_once_another_serves_the_source() {
    let mut pull = Moving::from(&["mute"]);
    tokio::time::sleep(Duration::from_secs(1)).await;
    let died = Instant::now();
    list(&pull.listed, &["sh-1", "mute"]);
    pull.delivered().await;
    assert!(died.elapsed() < Duration::from_secs(1), "{:?}", died.elapsed());
    assert_eq!(pull.called(), ["mute", "sh-1"]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_heard_is_kept_whatever_others_think_of_it() {
    let mut pull = Moving::from(&["sh-1"]);
    pull.delivered().await;
    list(&pull.listed, &["sh-2"]);
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(pull.called(), ["sh-1"]);
}

#[tokio::test(start_paused = true)]
async fn a_call_without_an_answer_is_dropped_once_another_serves_the_source() {
    let mut pull = Moving::from(&["gone", "sh-1"]);
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(pull.called(), ["gone"]);
    let began = Instant::now();
    list(&pull.listed, &["sh-2"]);
    pull.delivered().await;
    assert!(began.elapsed() < Duration::from_millis(300), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_pull_that_waits_to_try_again_turns_to_a_new_node_at_once() {
    let mut pull = Moving::from(&[]);
    let reason = pull.disconnected().await;
    assert!(reason.contains("sh.main"), "{reason}");
    list(&pull.listed, &["nowhere"]);
    tokio::time::sleep(Duration::from_secs(60)).await;
    let began = Instant::now();
    list(&pull.listed, &["sh-1"]);
    pull.delivered().await;
    assert!(began.elapsed() < Duration::from_millis(300), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn the_next_node_is_tried_where_the_best_does_not_serve() {
    let mut pull = Moving::from(&["nowhere", "sh-2"]);
    pull.delivered().await;
    assert_eq!(pull.called(), ["nowhere", "sh-2"]);
}
