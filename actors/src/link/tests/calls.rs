//! Tests request-reply calls between nodes, and the reuse of their connections.

use std::sync::atomic::{AtomicBool, AtomicU32};
use std::time::Duration;

use tokio::time::{Instant, sleep};
use weft_core::cluster::site::Member;

use super::*;
use crate::link::calls::PeerCalls;
use crate::ports::{CallError, CallHandler, Calls, PeerError, PeerStream, Peers};
use crate::testing::peers::PipePeers;

/// Sends back what it is asked, after as many milliseconds as the first byte says.
struct Echo;

impl CallHandler for Echo {
    fn answer(&self, question: Vec<u8>) -> BoxFuture<'_, Vec<u8>> {
        async {
            sleep(Duration::from_millis(question.first().copied().unwrap_or(0).into())).await;
            question
        }
        .boxed()
    }
}

struct Counted {
    peers: Arc<PipePeers>,
    connections: AtomicU32,
    /// Nobody listens any more.
    is_gone: AtomicBool,
}

impl Peers for Counted {
    fn connect(
        &self,
        address: String,
        hello: Hello,
    ) -> BoxFuture<'_, Result<Box<dyn PeerStream>, PeerError>> {
        if self.is_gone.load(Ordering::Relaxed) {
            return async { Err(PeerError::Unreachable("nobody listens".into())) }.boxed();
        }
        self.connections.fetch_add(1, Ordering::Relaxed);
        self.peers.connect(address, hello)
    }
}

fn calls(answers: Option<Arc<dyn CallHandler>>, cuts: &[u64]) -> (PeerCalls, Arc<Counted>) {
    let server = LinkServer { answers, ..Fixture::new().server };
    let peers = PipePeers::new(server, 4096, cuts.iter().copied());
    let counted =
        Arc::new(Counted { peers, connections: AtomicU32::new(0), is_gone: AtomicBool::new(false) });
    (PeerCalls::new(counted.clone(), LocalIdentity::new("shop", "sh-2")), counted)
}

fn to() -> Member {
    Member { name: "sh-1".into(), peer: "sh-1:7400".into(), zone: String::new() }
}

#[tokio::test(start_paused = true)]
async fn calls_one_after_the_other_share_a_connection_and_a_slow_one_holds_nobody_up() {
    let (calls, peers) = calls(Some(Arc::new(Echo)), &[]);
    for n in 0..20 {
        assert_eq!(calls.call(&to(), vec![0, n]).await, Ok(vec![0, n]));
    }
    assert_eq!(peers.connections.load(Ordering::Relaxed), 1);
    let to = to();
    let began = Instant::now();
    let quick = async {
        sleep(Duration::from_millis(1)).await;
        calls.call(&to, vec![1]).await.expect("answered");
        began.elapsed()
    };
    let (slow, quick) = tokio::join!(calls.call(&to, vec![200]), quick);
    assert_eq!(slow, Ok(vec![200]));
    assert!(quick < Duration::from_millis(10), "{quick:?}");
    assert_eq!(peers.connections.load(Ordering::Relaxed), 2);
}

#[tokio::test(start_paused = true)]
async fn a_kept_connection_that_broke_is_opened_again_and_an_old_one_is_not_used() {
    // Enough for the welcome and some answers.
    let (calls, peers) = calls(Some(Arc::new(Echo)), &[200]);
    for n in 0..20 {
        assert_eq!(calls.call(&to(), vec![0, n]).await, Ok(vec![0, n]));
    }
    assert_eq!((peers.peers.cuts_left(), peers.connections.load(Ordering::Relaxed)), (0, 2));
    sleep(Duration::from_secs(60)).await;
    assert_eq!(calls.call(&to(), vec![0]).await, Ok(vec![0]));
    assert_eq!(peers.connections.load(Ordering::Relaxed), 3);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_not_reached_has_heard_nothing_but_on_a_connection_that_broke() {
    // Enough for the welcome and a short answer.
    let (calls, peers) = calls(Some(Arc::new(Echo)), &[200]);
    calls.call(&to(), vec![0]).await.expect("answered");
    peers.is_gone.store(true, Ordering::Relaxed);
    let long = calls.call(&to(), vec![0; 1000]).await;
    assert_eq!(long, Err(CallError::Unanswered("nobody listens".into())));
    assert_eq!(calls.call(&to(), vec![0]).await, Err(CallError::Unheard("nobody listens".into())));
}

#[tokio::test(start_paused = true)]
async fn the_answer_of_another_node_does_not_count() {
    let (calls, _peers) = calls(Some(Arc::new(Echo)), &[]);
    let moved = Member { name: "sh-3".into(), ..to() };
    let refused = calls.call(&moved, vec![0]).await;
    let Err(CallError::Unanswered(reason)) = refused else { panic!("{refused:?}") };
    assert!(reason.contains("sh-1:7400 is sh-1, not sh-3"), "{reason}");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_answers_no_calls_says_so() {
    let (calls, _peers) = calls(None, &[]);
    let refused = calls.call(&to(), vec![0]).await;
    assert!(
        matches!(&refused, Err(CallError::Unanswered(reason)) if reason.contains("sh-1 does not accept requests")),
        "{refused:?}"
    );
}
