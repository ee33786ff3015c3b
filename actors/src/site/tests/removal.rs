//! Tests the removal of nodes from a site, and their return.

use super::*;

impl TestSite {
    /// The site runs a configuration without these nodes.
    async fn remove(&self, asked: &str, removed: &[&str]) {
        let over =
            self.group(asked).read().await.expect("a majority").config.map_or(0, |config| config.revision);
        let text = format!("without {removed:?}");
        let removed = removed.iter().map(|name| (*name).to_owned()).collect();
        let command = SiteCommand::Configure { text, file: None, edition: None, removed, over };
        assert_eq!(self.group(asked).propose(command).await, Ok(CommandVerdict::Changed));
    }

    /// A site of three of which one serves; and the leader.
    async fn serving() -> (TestSite, String) {
        let site = TestSite::of(&["a", "b", "c"]).await;
        site.coordinate();
        site.until("somebody serves", || site.server("a").is_some()).await;
        let leader = site.leader_of(&["a", "b", "c"]).await;
        (site, leader)
    }
}

fn others<'a>(names: &[&'a str], gone: &[&str]) -> Vec<&'a str> {
    names.iter().copied().filter(|name| !gone.contains(name)).collect()
}

/// The removed node may be the serving node, the leader or any other, and the removal is requested at that
/// node.
#[tokio::test(start_paused = true)]
async fn a_site_shrinks_node_by_node_to_one_that_goes_on() {
    for first in ["a", "b", "c"] {
        let (site, _) = TestSite::serving().await;
        let mut left = vec!["a", "b", "c"];
        let mut gone = Vec::new();
        for removed in [first, others(&left, &[first])[0]] {
            gone.push(removed);
            site.remove(removed, &gone).await;
            left = others(&left, &gone);
            site.until_members(&left).await;
            let is_served = || site.server(left[0]).is_some_and(|server| left.contains(&server.as_str()));
            site.until("one of them serves", is_served).await;
            site.until("it knows", || site.view(removed).is_removed).await;
            assert!(!site.group(removed).has_lease());
            site.leader_of(&left).await;
            assert_eq!(site.group(removed).what_keeps_removed().await, Ok(None), "it may still ask");
        }
        assert!(site.group(left[0]).propose(drain("x")).await.is_ok());
        site.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_dead_when_it_was_removed_learns_it_and_unseats_nobody() {
    let (mut site, _) = TestSite::serving().await;
    let disk = site.kill("b").await.disk;
    site.remove("a", &["b"]).await;
    site.until_members(&["a", "c"]).await;
    let (leader, term) = (site.leader_of(&["a", "c"]).await, site.view("a").term);
    // The node returns with its Raft state, and then without.
    for disk in [disk, ModelRaftDisk::default()] {
        site.start_with(member("b"), disk).await;
        site.until("it knows", || site.view("b").is_removed).await;
        sleep(LONG).await;
        assert!(!site.group("b").has_lease());
        assert_eq!((site.leader_of(&["a", "c"]).await, site.view("a").term), (leader.clone(), term));
        site.until_members(&["a", "c"]).await;
        site.kill("b").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_removed_node_that_is_named_again_comes_back_by_itself() {
    let (mut site, _) = TestSite::serving().await;
    site.remove("a", &["c"]).await;
    site.until("it knows", || site.view("c").is_removed).await;
    site.remove("a", &[]).await;
    site.until_members(&["a", "b", "c"]).await;
    site.until("it knows that too", || !site.view("c").is_removed).await;
    site.leader_of(&["a", "b", "c"]).await;
    // It counts again.
    site.kill("a").await;
    site.leader_of(&["b", "c"]).await;
}

/// Removing them one at a time could require the dead node's vote.
#[tokio::test(start_paused = true)]
async fn two_nodes_are_removed_at_once_though_one_is_dead() {
    for dead in ["a", "b", "c"] {
        let (mut site, _) = TestSite::serving().await;
        site.kill(dead).await;
        let left = others(&["a", "b", "c"], &[dead]);
        site.leader_of(&left).await;
        site.remove(left[0], &[dead, left[1]]).await;
        site.until_members(&left[..1]).await;
        site.until("the last one serves", || site.server(left[0]).as_deref() == Some(left[0])).await;
        site.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_stays_while_the_others_could_not_decide_without_it() {
    let (mut site, _) = TestSite::serving().await;
    let disk = site.kill("b").await.disk;
    let leader = site.leader_of(&["a", "c"]).await;
    site.until("b is missed", || site.group(&leader).heard()["b"] > Duration::from_secs(1)).await;
    site.remove("a", &["c"]).await;
    sleep(LONG).await;
    let why = site.group("a").what_keeps_removed().await.expect("a majority").expect("it is a member");
    assert!(why.contains("start b, or remove it too"), "{why}");
    assert!(site.group("a").propose(drain("x")).await.is_ok());
    site.start_with(member("b"), disk).await;
    site.coordinate_at("b");
    site.until_members(&["a", "b"]).await;
}

/// However far the old leader got, the operator need not repeat the command.
#[tokio::test(start_paused = true)]
async fn the_next_leader_finishes_a_removal() {
    for after_ms in [0, 1, 2, 5, 20, 200] {
        let (mut site, leader) = TestSite::serving().await;
        let removed = others(&["a", "b", "c"], &[&leader])[0];
        site.remove(&leader, &[removed]).await;
        sleep(Duration::from_millis(after_ms)).await;
        let disk = site.kill(&leader).await.disk;
        sleep(Duration::from_secs(5)).await;
        site.start_with(member(&leader), disk).await;
        site.coordinate_at(&leader);
        site.until_members(&others(&["a", "b", "c"], &[removed])).await;
        site.stop().await;
    }
}
