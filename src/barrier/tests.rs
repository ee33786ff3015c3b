//! Tests of the barrier against scripted replies of the serving nodes.

use std::collections::VecDeque;
use std::future::{pending, ready};
use std::sync::Mutex;

use tokio::time::timeout;

use super::request::CaptureGoal;
use super::*;

/// The instance that must be asked next, and its reply.
type ScriptedReply = (&'static str, Result<BarrierReply, String>);

/// Replies to the requests for each instance in order. An instance without further replies stays silent.
struct ScriptedSites {
    steps: Mutex<VecDeque<ScriptedReply>>,
    asked: Mutex<Vec<BarrierRequest>>,
}

impl ScriptedSites {
    fn new(steps: impl IntoIterator<Item = ScriptedReply>) -> ScriptedSites {
        ScriptedSites { steps: Mutex::new(steps.into_iter().collect()), asked: Mutex::default() }
    }

    fn unused(&self) -> usize {
        self.steps.lock().expect("nobody panicked").len()
    }

    /// The SCNs for which watermarks were awaited.
    fn awaited(&self) -> Vec<Scn> {
        let wanted = |request: &BarrierRequest| match request {
            BarrierRequest::Watermark { wanted, .. } => Some(*wanted),
            _ => None,
        };
        self.asked.lock().expect("nobody panicked").iter().filter_map(wanted).collect()
    }
}

impl BarrierSites for ScriptedSites {
    fn ask_serving_node<'a>(
        &'a self,
        instance: &'a str,
        request: BarrierRequest,
    ) -> BoxFuture<'a, Result<BarrierReply, String>> {
        self.asked.lock().expect("nobody panicked").push(request);
        let mut steps = self.steps.lock().expect("nobody panicked");
        let next = steps.iter().position(|(asked, _)| *asked == instance);
        match next.and_then(|next| steps.remove(next)) {
            Some((_, reply)) => ready(reply).boxed(),
            None => pending().boxed(),
        }
    }
}

fn scn(epoch: u32, offset: u64) -> Scn {
    Scn::of_transaction(epoch, 1, offset)
}

fn reached(instance: &'static str, epoch: u32, offset: u64) -> ScriptedReply {
    (instance, Ok(BarrierReply::Reached(scn(epoch, offset))))
}

fn route(instances: &[&str]) -> Route {
    let hop =
        |ends: &[&str]| DirectionName { channel: "orders".into(), from: ends[0].into(), to: ends[1].into() };
    Route { from: instances[0].to_owned(), paths: vec![instances.windows(2).map(hop).collect()] }
}

/// Returns `None` if the barrier is still waiting after a minute.
async fn deliver(
    sites: &ScriptedSites,
    instances: &[&str],
    up_to: Option<Scn>,
) -> Option<Result<(), MissingCommit>> {
    let seen = SeenCommits { scn: up_to, ..SeenCommits::default() };
    timeout(Duration::from_secs(60), Barrier::new(sites).deliver_seen(&route(instances), &seen)).await.ok()
}

#[tokio::test(start_paused = true)]
async fn failures_are_retried_and_a_lagging_capture_keeps_its_goal() {
    let goal = CaptureGoal { server_id: 1, log_index: 1, log_pos: 900 };
    let sites = ScriptedSites::new([
        ("a", Err("no reply".to_owned())),
        ("a", Ok(BarrierReply::Capturing(goal))),
        reached("a", 1, 900),
        ("b", Err("no reply".to_owned())),
        reached("b", 1, 900),
    ]);
    assert_eq!(deliver(&sites, &["a", "b"], None).await, Some(Ok(())));
    let third = sites.asked.lock().expect("nobody panicked")[2].clone();
    assert_eq!(third, BarrierRequest::Position { seen: SeenCommits::default(), goal: Some(goal) });
    assert_eq!(sites.unused(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_barrier_that_was_given_up_names_only_what_it_still_waited_for() {
    let sites =
        ScriptedSites::new([reached("a", 1, 900), ("b", Ok(BarrierReply::Behind("it is paused".into())))]);
    let barrier = Barrier::new(&sites);
    assert!(timeout(Duration::from_secs(60), barrier.pass(&route(&["a", "b"]).paths[0])).await.is_err());
    let waits_for = barrier.waits_for();
    assert!(
        matches!(&waits_for[..], [only] if only.contains("from a to b") && only.ends_with("it is paused"))
    );
}

#[tokio::test(start_paused = true)]
async fn a_position_that_has_arrived_needs_no_reply_from_its_source() {
    let sites = ScriptedSites::new([reached("b", 1, 950)]);
    assert_eq!(deliver(&sites, &["a", "b"], Some(scn(1, 900))).await, Some(Ok(())));
}

#[tokio::test(start_paused = true)]
async fn a_position_from_an_older_epoch_is_taken_again() {
    let sites = ScriptedSites::new([reached("b", 2, 10), reached("a", 2, 800), reached("b", 2, 800)]);
    assert_eq!(deliver(&sites, &["a", "b"], Some(scn(1, 900))).await, Some(Ok(())));
    assert_eq!(sites.awaited(), [scn(1, 900), scn(2, 800)]);
}

#[tokio::test(start_paused = true)]
async fn a_position_that_the_source_lacks_is_refused() {
    let lost_in_a_failover = ScriptedSites::new([reached("b", 2, 10), ("a", Ok(BarrierReply::Missing))]);
    let never_written = ScriptedSites::new([("a", Ok(BarrierReply::Missing))]);
    for sites in [lost_in_a_failover, never_written] {
        assert_eq!(deliver(&sites, &["a", "b"], Some(scn(1, 900))).await, Some(Err(MissingCommit)));
    }
}

#[tokio::test(start_paused = true)]
async fn the_position_of_a_relay_is_taken_after_the_changes_have_arrived_there() {
    let at_relay = [reached("b", 1, 10), reached("b", 1, 900), reached("b", 1, 70)];
    let sites = ScriptedSites::new(at_relay.into_iter().chain([reached("a", 1, 900), reached("c", 1, 70)]));
    assert_eq!(deliver(&sites, &["a", "b", "c"], None).await, Some(Ok(())));
    assert_eq!(sites.awaited(), [scn(1, 900), scn(1, 70)]);
}

/// The changes arrived at b, whose replica was then promoted without them.
#[tokio::test(start_paused = true)]
async fn a_new_primary_at_a_relay_must_receive_the_changes_again() {
    let first_pass = [reached("b", 1, 10), reached("b", 1, 900), reached("b", 2, 5), reached("c", 2, 5)];
    let sites = ScriptedSites::new(first_pass.into_iter().chain([reached("a", 1, 900), reached("b", 2, 5)]));
    assert_eq!(deliver(&sites, &["a", "b", "c"], None).await, None);
    assert_eq!(sites.awaited(), [scn(1, 900), scn(2, 5), scn(1, 900)]);
}
