//! A direction shows what its pull said last. While it is refused, that is the refusal.

use tokio::time::{Instant, timeout_at};

use super::*;
use crate::link::puller::{PullHandle, spawn};
use crate::ports::{PeerError, PeerStream, Peers};
use crate::testing::peers::PipePeers;

/// By address; all others are down.
struct NamedNodes(HashMap<&'static str, Arc<PipePeers>>);

impl Peers for NamedNodes {
    fn connect(
        &self,
        address: String,
        hello: Hello,
    ) -> BoxFuture<'_, Result<Box<dyn PeerStream>, PeerError>> {
        match self.0.get(address.as_str()) {
            Some(node) => node.connect(address, hello),
            None => async { Err(PeerError::Unreachable("down".into())) }.boxed(),
        }
    }
}

/// A node whose buffer begins behind 6, and whose source has nothing older.
fn purged() -> Fixture {
    let fixture = Fixture::new();
    fixture.append(1..=9, 10);
    fixture.buffer.forget_up_to(scn(6));
    *fixture.history.failing.lock().expect("no panic") = Some(SourceError::Purged("it is purged".into()));
    fixture
}

fn peers(fixture: &Fixture) -> Arc<PipePeers> {
    PipePeers::new(fixture.server.clone(), 4096, [])
}

/// The first refusal, behind which nothing may be said for a minute.
async fn lasting_refusal(mut handle: PullHandle) -> String {
    let (end, mut refusal) = (Instant::now() + Duration::from_secs(60), None);
    while let Ok(Some(pulled)) = timeout_at(end, handle.pulled.recv()).await {
        assert!(refusal.is_none(), "{pulled:?} hides {refusal:?}");
        if let Pulled::Refused { reason, .. } = pulled {
            refusal = Some(reason);
        }
    }
    refusal.expect("it is refused")
}

/// The direction took the progress for the end of its trouble, was not told again, and was "running" from then on.
#[tokio::test(start_paused = true)]
async fn progress_that_comes_before_each_refusal_does_not_hide_it() {
    let fixture = purged();
    fixture.history.slow.set(Duration::from_secs(1));
    let reason = lasting_refusal(spawn(peers(&fixture), config(Some(scn(2)), 1 << 20))).await;
    assert!(reason.contains("it is purged"), "{reason}");
}

#[tokio::test(start_paused = true)]
async fn followers_that_send_the_pull_on_or_are_down_do_not_hide_it() {
    let (master, follower) = (purged(), purged());
    follower.history.follows.store(true, Ordering::Relaxed);
    let nodes = NamedNodes([("sh-1", peers(&master)), ("sh-2", peers(&follower))].into());
    let addresses = Addresses::fixed(["sh-1", "sh-2", "sh-3"].map(String::from).into());
    let pull = spawn(Arc::new(nodes), PullerConfig { addresses, ..config(Some(scn(2)), 1 << 20) });
    let reason = lasting_refusal(pull).await;
    assert!(reason.contains("it is purged"), "{reason}");
}

#[tokio::test(start_paused = true)]
async fn a_refill_that_fails_says_why_the_capture_stands() {
    let fixture = purged();
    fixture.history.standstill.set(Some("promote another".into()));
    let reason = lasting_refusal(spawn(peers(&fixture), config(Some(scn(2)), 1 << 20))).await;
    assert!(reason.contains("promote another"), "{reason}");
}

#[tokio::test(start_paused = true)]
async fn the_capture_hears_how_far_a_reader_had_come_and_not_where_it_is_rewound_to() {
    let fixture = purged();
    let rewound = PullerConfig { renews_to: Some(scn(8)), ..config(Some(scn(2)), 1 << 20) };
    lasting_refusal(spawn(peers(&fixture), rewound)).await;
    let mut readers = fixture.history.readers.get();
    readers.dedup();
    assert_eq!(readers, [scn(8)]);
}
