//! Tests restarted nodes. Such a node does not know that its last log entry was committed, and a former
//! leader continues in its term.

use super::*;

/// A bare majority agrees on one more thing, and all are killed. A node that missed it is started, and then the leader.
/// Gives that one.
async fn restarted(names: &[&str], meanwhile: impl Fn(&ModelRaftDisk)) -> (TestSite, String) {
    let mut site = TestSite::of(names).await;
    sleep(Duration::from_secs(3)).await;
    let leader = site.leader_of(names).await;
    let missed: Vec<&str> = names.iter().copied().filter(|name| *name != leader).take(1).collect();
    site.wires.split(&missed, names);
    // So many that the leader is answered before it has found out where that node stands.
    for _ in 0..100 {
        site.group(&leader).propose(drain("before")).await.expect("a majority");
    }
    assert_eq!(site.group(&leader).propose(drain("last")).await, Ok(CommandVerdict::Changed));
    let mut killed = Vec::new();
    for name in names {
        killed.push(site.kill(name).await);
    }
    site.wires.heal();
    killed.retain(|node| node.member.name == leader || missed.contains(&node.member.name.as_str()));
    killed.sort_by_key(|node| node.member.name == leader);
    for Node { member, disk, .. } in killed {
        meanwhile(&disk);
        site.start_with(member, disk).await;
    }
    (site, leader)
}

fn knows_the_last(group: &Group) -> bool {
    group.state().borrow().draining.contains("last")
}

/// Otherwise a direction that was just paused would run for a moment, and a node would serve an instance that
/// it had handed over.
#[tokio::test(start_paused = true)]
async fn a_restarted_leader_has_no_lease_before_it_knows_what_was_agreed_last() {
    for names in [&["a"][..], &["a", "b", "c"]] {
        let (site, leader) = restarted(names, |_| {}).await;
        let began = Instant::now();
        // The moment is as short as a task's turn.
        while !site.group(&leader).has_lease() {
            assert!(began.elapsed() < LONG, "{names:?}");
            tokio::time::advance(Duration::from_micros(20)).await;
        }
        assert!(knows_the_last(site.group(&leader)), "{names:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_restarted_leader_reads_what_was_agreed_last() {
    for names in [&["a"][..], &["a", "b", "c"]] {
        let (site, leader) = restarted(names, |_| {}).await;
        let state = site.group(&leader).read().await.expect("there is a leader");
        assert!(state.draining.contains("last"), "{names:?}");
    }
}

/// The node needs that state to choose between its configuration file and the agreed configuration.
#[tokio::test(start_paused = true)]
async fn a_node_alone_knows_all_that_was_agreed_once_it_has_started_also_on_a_full_disk() {
    for meanwhile in [|_: &ModelRaftDisk| {}, ModelRaftDisk::fill] {
        let (site, _) = tokio::time::timeout(LONG, restarted(&["a"], meanwhile)).await.expect("it starts");
        assert!(knows_the_last(site.group("a")));
    }
}
