//! Tests that leases last through a change of leader, and expire in time on a node that is cut off or
//! suspended.

use tokio::sync::watch;

use super::*;
use crate::node::instance_worker::{InstanceWorker, Role};
use crate::node::membership::SiteMembership;
use crate::shared_cell::SharedCell;

#[tokio::test(start_paused = true)]
async fn followers_keep_their_leases_when_the_leader_dies() {
    let mut worst = Duration::ZERO;
    for round in 0..30 {
        let names = ["a", "b", "c"];
        let mut site = TestSite::of(&names).await;
        // At another moment between two heartbeats each time.
        sleep(Duration::from_millis(1000 + 13 * round)).await;
        let leader = site.leader_of(&names).await;
        site.kill(&leader).await;
        let mut without = Duration::ZERO;
        for _ in 0..400 {
            sleep(Duration::from_millis(5)).await;
            if !site.nodes.values().all(|node| node.group.has_lease()) {
                without += Duration::from_millis(5);
            }
        }
        worst = worst.max(without);
        site.stop().await;
    }
    assert!(worst <= Duration::from_millis(100), "{worst:?}");
}

/// The node was suspended, by SIGSTOP or a frozen machine, and now continues.
#[tokio::test(start_paused = true)]
async fn a_node_that_was_stopped_has_no_lease_at_its_first_look_at_the_clock() {
    let site = TestSite::of(&["a", "b", "c"]).await;
    tokio::time::advance(Duration::from_secs(10)).await;
    for name in ["a", "b", "c"] {
        assert!(!site.group(name).has_lease(), "{name}");
    }
    site.leader_of(&["a", "b", "c"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_lease_ends_by_itself_where_nothing_is_heard_any_more() {
    let site = TestSite::of(&["a", "b", "c"]).await;
    let leader = site.leader_of(&["a", "b", "c"]).await;
    let lone = if leader == "a" { "b" } else { "a" };
    let others: Vec<&str> = ["a", "b", "c"].into_iter().filter(|name| *name != lone).collect();
    let mut lease = site.group(lone).lease();
    site.wires.split(&[lone], &others);
    let began = Instant::now();
    lease.wait_for(|lease| !lease).await.expect("it runs");
    assert!(began.elapsed() <= Duration::from_millis(1210), "{:?}", began.elapsed());
    assert_eq!(site.view(lone).leader, None);
}

/// The leader hears nothing of a node that hears it: it takes the node for dead, and the node must know.
#[tokio::test(start_paused = true)]
async fn a_node_whose_answers_are_lost_loses_its_lease_too() {
    let site = TestSite::of(&["a", "b", "c"]).await;
    let leader = site.leader_of(&["a", "b", "c"]).await;
    let lone = if leader == "a" { "b" } else { "a" };
    site.wires.cut(lone, &leader);
    let ended = site.until("the lease is over", || !site.group(lone).has_lease()).await;
    assert!(ended <= Duration::from_millis(1210), "{ended:?}");
    assert!(site.group(&leader).heard()[lone] < Duration::from_millis(1800));
}

/// The node once waited five seconds for a reply, and kept serving next to the node that had taken over.
#[tokio::test(start_paused = true)]
async fn a_node_that_is_cut_off_while_it_says_that_it_is_back_serves_no_longer_than_its_lease() {
    let site = TestSite::of(&["a", "b", "c"]).await;
    let assign = SiteCommand::Assign { instance: "sh.main".into(), node: "a".into(), over: 0 };
    for command in [assign, drain("a")] {
        assert_eq!(site.group("a").propose(command).await, Ok(CommandVerdict::Changed));
    }
    site.group("a").read().await.expect("there is a leader");
    site.wires.split(&["a"], &["b", "c"]);
    let worker = Arc::new(InstanceWorker {
        instance: "sh.main".into(),
        captured: None,
        directions: Vec::new(),
        resolver: None,
        role: watch::Sender::new(Role::Rest),
        reach_check: SharedCell::default(),
    });
    let _seat =
        SiteMembership::take(site.group("a").clone(), "a", Arc::new(|_| None), std::slice::from_ref(&worker));
    site.until("it serves", || worker.is_served()).await;
    let served = site.until("it rests", || !worker.is_served()).await;
    assert!(served <= Duration::from_millis(1210), "{served:?}");
}
