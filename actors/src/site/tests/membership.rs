//! Tests a site's Raft group when nodes join, change their address or lose their disks.

use futures::FutureExt;
use futures::future::BoxFuture;

use super::*;
use crate::ports::CallError;

/// Delays this node's requests that contain the given text.
struct SlowAnswers(Arc<dyn Calls>, &'static str);

impl Calls for SlowAnswers {
    fn call<'a>(&'a self, to: &'a Member, question: Vec<u8>) -> BoxFuture<'a, Result<Vec<u8>, CallError>> {
        let is_late = String::from_utf8_lossy(&question).contains(self.1);
        let late = Duration::from_millis(if is_late { 300 } else { 0 });
        sleep(late).then(|()| self.0.call(to, question)).boxed()
    }
}

impl TestSite {
    pub(super) async fn until_members(&self, names: &[&str]) {
        self.until("the members are voters", || {
            let metrics = self.group(names[0]).0.raft.metrics().borrow().clone();
            let members = metrics.membership_config.membership();
            let voters: Vec<String> = members
                .voter_ids()
                .map(|id| members.get_node(&id).expect("a voter is a member").name.clone())
                .collect();
            voters.len() == names.len()
                && names.iter().all(|name| voters.iter().any(|voter| voter == name))
                && members.get_joint_config().len() == 1
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_fourth_node_joins_and_nobody_is_restarted() {
    let mut site = TestSite::of(&["a", "b", "c"]).await;
    site.group("a").propose(drain("b")).await.expect("there is a leader");
    site.listed.push(member("d"));
    site.start("d").await;
    site.until_members(&["a", "b", "c", "d"]).await;
    site.leader_of(&["a", "b", "c", "d"]).await;
    assert!(site.group("d").state().borrow().draining.contains("b"));
    // It counts: with it, one of the others is not missed.
    site.kill("a").await;
    site.leader_of(&["b", "c", "d"]).await;
    assert!(site.group("d").propose(drain("d")).await.is_ok());
}

/// A restarted node once briefly took itself for the only node, so the site adopted its configuration file.
#[tokio::test(start_paused = true)]
async fn a_member_that_is_started_again_knows_the_others_at_once() {
    let mut site = TestSite::of(&["a", "b", "c"]).await;
    let Node { disk, member, .. } = site.kill("a").await;
    site.start_with(member, disk).await;
    assert_eq!(site.view("a").members.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_site_of_one_node_grows() {
    let mut site = TestSite::of(&["a"]).await;
    site.group("a").propose(drain("x")).await.expect("it leads");
    site.listed = vec![member("a"), member("b"), member("c")];
    site.start("b").await;
    site.start("c").await;
    site.until_members(&["a", "b", "c"]).await;
    assert!(site.group("c").read().await.expect("there is a leader").draining.contains("x"));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_lost_its_disk_is_taken_in_anew() {
    for names in [&["a", "b", "c"][..], &["a", "b"]] {
        let mut site = TestSite::of(names).await;
        site.group("a").propose(drain("x")).await.expect("there is a leader");
        for lost in names {
            site.kill(lost).await;
            site.start(lost).await;
            site.leader_of(names).await;
            site.until_members(names).await;
            assert!(site.group(lost).read().await.expect("a leader").draining.contains("x"), "{lost}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_majority_founds_the_group_after_some_patience_and_the_last_one_joins_it() {
    let mut site = TestSite { listed: ["a", "b", "c"].map(member).to_vec(), ..TestSite::default() };
    site.start("a").await;
    site.start("b").await;
    sleep(Timing::default().patience - Duration::from_secs(1)).await;
    assert_eq!(site.view("a").members, []);
    site.leader_of(&["a", "b"]).await;
    site.start("c").await;
    site.leader_of(&["a", "b", "c"]).await;
    site.until_members(&["a", "b", "c"]).await;
}

/// The node told the others that it was new, but was a moment too late to bootstrap the group with them.
#[tokio::test(start_paused = true)]
async fn a_founder_that_comes_late_counts_at_once() {
    let mut site = TestSite { listed: ["a", "b", "c"].map(member).to_vec(), ..TestSite::default() };
    site.start("a").await;
    site.start("b").await;
    let slow = Arc::new(SlowAnswers(site.wires.calls_of("c"), ""));
    site.start_calling(member("c"), ModelRaftDisk::default(), slow).await;
    site.leader_of(&["a", "b", "c"]).await;
    sleep(LONG).await;
    let members = site.group("c").0.raft.metrics().borrow().membership_config.clone();
    assert_eq!(members.log_id().map(|id| id.index), Some(0), "it was never taken out: {members:?}");
}

/// Whoever is asked writes its vote first, to a disk that is busy.
#[tokio::test(start_paused = true)]
async fn a_leader_is_elected_though_every_vote_takes_long() {
    let names = ["a", "b", "c"];
    let mut site = TestSite { listed: names.map(member).to_vec(), ..TestSite::default() };
    for name in names {
        let slow = Arc::new(SlowAnswers(site.wires.calls_of(name), "{\"Vote\":"));
        site.start_calling(member(name), ModelRaftDisk::default(), slow).await;
    }
    let leader = site.leader_of(&names).await;
    site.kill(&leader).await;
    let left: Vec<&str> = names.into_iter().filter(|name| *name != leader).collect();
    site.leader_of(&left).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_moved_is_found_at_its_new_address() {
    let mut site = TestSite::of(&["a", "b", "c"]).await;
    let disk = site.kill("b").await.disk;
    let moved = Member { peer: "elsewhere:7400".into(), zone: "rack-2".into(), ..member("b") };
    site.start_with(moved.clone(), disk).await;
    site.leader_of(&["a", "b", "c"]).await;
    site.until("the group agrees where it is", || site.view("a").members.contains(&moved)).await;
}

/// Node c was down and has the site's old state. Its term and log exceed those of the group that the others
/// have bootstrapped since under the same names.
#[tokio::test(start_paused = true)]
async fn a_node_of_the_group_before_does_not_mix_with_the_one_that_a_majority_without_disks_founded() {
    let names = ["a", "b", "c"];
    let mut site = TestSite::of(&names).await;
    for name in names {
        site.group(name).propose(drain(name)).await.expect("there is a leader");
    }
    site.until("the founding is known", || site.group("c").state().borrow().founding.is_some()).await;
    let old = site.kill("c").await.disk;
    for lost in ["a", "b"] {
        site.kill(lost).await;
    }
    site.start("a").await;
    site.start("b").await;
    let leader = site.leader_of(&["a", "b"]).await;
    site.group("a").propose(drain("x")).await.expect("there is a leader");
    site.until("the founding is known", || site.group("b").state().borrow().founding.is_some()).await;
    site.start_with(member("c"), old).await;
    sleep(LONG).await;
    assert_eq!(site.leader_of(&["a", "b"]).await, leader);
    assert_eq!(site.group("b").state().borrow().draining.iter().collect::<Vec<_>>(), ["x"]);
    assert!(!site.group("c").has_lease());
    let refused = site.group("c").read().await.expect_err("it is of another group").to_string();
    assert!(refused.contains("delete the file raft"), "{refused}");
    // The advice in its error message works.
    site.kill("c").await;
    site.start("c").await;
    site.until_members(&names).await;
    assert!(site.group("c").read().await.expect("a leader").draining.contains("x"));
}
