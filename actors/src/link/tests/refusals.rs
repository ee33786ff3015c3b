//! Tests that a refusal stays the last item of a pull for as long as it applies, because a direction shows
//! the last item as its status.

use tokio::time::{Instant, timeout_at};
use weft_core::common::stop::{Reason, StopCode};
use weft_core::common::transaction::Part;

use super::*;
use crate::link::puller::{PullHandle, spawn};
use crate::ports::{PeerError, PeerStream, Peers};
use crate::testing::peers::PipePeers;
use crate::testing::transactions::inserts_part;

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

/// A node whose buffer starts after transaction 6, and whose source has nothing older.
fn purged() -> Fixture {
    let fixture = Fixture::new();
    fixture.append(1..=9, 10);
    fixture.buffer.forget_up_to(scn(6));
    *fixture.history.failing.lock().expect("no panic") =
        Some(SourceError::Purged(StopCode::BinlogPurged.because("it is purged")));
    fixture
}

fn peers(fixture: &Fixture) -> Arc<PipePeers> {
    PipePeers::new(fixture.server.clone(), 4096, [])
}

/// Returns the first refusal, and asserts that nothing follows it for minutes.
async fn lasting_refusal(mut handle: PullHandle) -> Reason {
    let (end, mut refusal) = (Instant::now() + Duration::from_secs(300), None);
    while let Ok(Some(pulled)) = timeout_at(end, handle.pulled.recv()).await {
        assert!(refusal.is_none(), "{pulled:?} hides {refusal:?}");
        if let Pulled::Refused { reason, .. } = pulled {
            refusal = Some(reason);
        }
    }
    refusal.expect("it is refused")
}

/// The direction once took the progress for the end of the refusal, and was shown as running from then on.
#[tokio::test(start_paused = true)]
async fn progress_that_comes_before_each_refusal_does_not_hide_it() {
    for seconds in [1, 6, 60] {
        let fixture = purged();
        fixture.history.slow.set(Duration::from_secs(seconds));
        let reason = lasting_refusal(spawn(peers(&fixture), config(Some(scn(2)), 1 << 20))).await;
        assert!(reason.code == StopCode::BufferOverrun && reason.text.contains("it is purged"), "{reason}");
    }
}

/// The direction once saw only connections that ended, and reported a network problem.
#[tokio::test(start_paused = true)]
async fn a_server_that_panics_refuses_and_says_why() {
    let fixture = purged();
    fixture.history.breaks.set(true);
    let reason = lasting_refusal(spawn(peers(&fixture), config(Some(scn(2)), 1 << 20))).await;
    assert_eq!(reason.code, StopCode::InternalError);
    assert!(reason.text.contains("node sh-1") && reason.text.contains("an invariant is broken"), "{reason}");
}

/// Whether the pull is still refused after ten more seconds, or `None` if nothing was reported.
async fn is_refused(handle: &mut PullHandle) -> Option<bool> {
    let (end, mut last) = (Instant::now() + Duration::from_secs(10), None);
    while let Ok(Some(pulled)) = timeout_at(end, handle.pulled.recv()).await {
        match pulled {
            Pulled::Refused { .. } => last = Some(true),
            Pulled::Progress { .. } => last = Some(false),
            _ => {}
        }
    }
    last
}

#[tokio::test(start_paused = true)]
async fn a_refusal_ends_though_the_source_has_nothing_new() {
    let fixture = purged();
    fixture.history.stop_reason.set(Some(StopCode::NodeStorage.because("the disk is full")));
    let mut pull = spawn(peers(&fixture), config(Some(scn(9)), 1 << 20));
    assert_eq!(is_refused(&mut pull).await, Some(true));
    fixture.history.stop_reason.set(None);
    assert_eq!(is_refused(&mut pull).await, Some(false));
}

/// The window of a delayed direction stays full for hours.
#[tokio::test(start_paused = true)]
async fn a_refusal_ends_though_the_window_stays_full() {
    let fixture = purged();
    let mut pull = spawn(PipePeers::new(fixture.server.clone(), 4096, [20_000]), config(Some(scn(7)), 1));
    assert_eq!(is_refused(&mut pull).await, Some(false));
    fixture.history.follows.store(true, Ordering::Relaxed);
    fixture.history.passes_on.store(true, Ordering::Relaxed);
    while !is_refused(&mut pull).await.expect("progress is said until the cut") {}
    fixture.history.follows.store(false, Ordering::Relaxed);
    assert_eq!(is_refused(&mut pull).await, Some(false));
}

#[tokio::test(start_paused = true)]
async fn a_refusal_amid_a_large_transaction_is_told_before_that_is_given_up() {
    let fixture = Fixture::new();
    for index in 0..2 {
        let (row, part) = ((1, TableName::new("shop", "a"), LOCAL), Part { index, last: index == 1 });
        fixture.buffer.append(&inserts_part(scn(1).with_row(index), &[row], 10, Some(part))).expect("rising");
    }
    fixture.append(2..=2, 10);
    let first_part = fixture.buffer.forget_up_to(scn(1)).into_iter().take(1);
    fixture.history.forgotten.lock().expect("no panic").extend(first_part);
    let mut pull = spawn(peers(&fixture), config(Some(Scn::ZERO), 1 << 20));
    let mut said = Vec::new();
    while said.len() < 4 {
        said.extend(pull.pulled.recv().await);
    }
    assert!(
        matches!(said[1..], [Pulled::Delivery(..), Pulled::Refused { .. }, Pulled::Restarted { .. }]),
        "{said:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn followers_that_send_the_pull_on_or_are_down_do_not_hide_it() {
    let (master, follower) = (purged(), purged());
    follower.history.follows.store(true, Ordering::Relaxed);
    let nodes = NamedNodes([("sh-1", peers(&master)), ("sh-2", peers(&follower))].into());
    let addresses = Addresses::fixed(["sh-1", "sh-2", "sh-3"].map(String::from).into());
    let pull = spawn(Arc::new(nodes), PullerConfig { addresses, ..config(Some(scn(2)), 1 << 20) });
    let reason = lasting_refusal(pull).await;
    assert!(reason.code == StopCode::BufferOverrun && reason.text.contains("it is purged"), "{reason}");
}

#[tokio::test(start_paused = true)]
async fn a_refill_that_fails_says_why_the_capture_stands() {
    let fixture = purged();
    fixture.history.stop_reason.set(Some(StopCode::TransactionsLost.because("promote another")));
    let reason = lasting_refusal(spawn(peers(&fixture), config(Some(scn(2)), 1 << 20))).await;
    assert!(reason.is_gap() && reason.text.contains("promote another"), "{reason}");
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
