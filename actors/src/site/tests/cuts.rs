//! Tests a site's Raft group when nodes die or the network is partitioned.

use super::*;

/// Partitions a site into two parts, and returns the leader that each node sees once the group is stable.
async fn after_split(here: &[&str], there: &[&str]) -> (TestSite, Vec<Option<String>>) {
    let names = [here, there].concat();
    let site = TestSite::of(&names).await;
    site.wires.split(here, there);
    sleep(Duration::from_secs(5)).await;
    let leaders = names.iter().map(|name| site.view(name).leader).collect();
    (site, leaders)
}

#[tokio::test(start_paused = true)]
async fn an_even_split_leaves_no_leader_and_no_lease_on_either_side() {
    let (site, leaders) = after_split(&["a", "b"], &["c", "d"]).await;
    assert_eq!(leaders, [None, None, None, None]);
    for name in ["a", "b", "c", "d"] {
        assert!(!site.group(name).has_lease() && !*site.group(name).lease().borrow());
    }
    let refused = site.group("a").propose(drain("a")).await.expect_err("no majority");
    assert!(matches!(refused, crate::site::OrderError::NoLeader { .. }), "{refused}");
    site.wires.heal();
    site.leader_of(&["a", "b", "c", "d"]).await;
    assert!(site.group("d").propose(drain("d")).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_minority_is_not_missed_and_its_return_unseats_nobody() {
    let (site, leaders) = after_split(&["a", "b", "c"], &["d", "e"]).await;
    assert!(leaders[0].is_some() && leaders[..3].iter().all(|leader| *leader == leaders[0]), "{leaders:?}");
    assert_eq!(leaders[3..], [None, None]);
    assert!(site.group("b").propose(drain("d")).await.is_ok());
    let term = site.view("a").term;
    sleep(LONG).await;
    site.wires.heal();
    assert_eq!(site.leader_of(&["a", "b", "c", "d", "e"]).await, leaders[0].clone().expect("seen"));
    sleep(Duration::from_secs(3)).await;
    assert_eq!(site.view("a").term, term);
    assert!(site.group("e").state().borrow().draining.contains("d"), "it has caught up");
}

#[tokio::test(start_paused = true)]
async fn the_work_of_a_leader_that_is_cut_off_is_given_away_soon_and_not_before_its_lease_is_over() {
    for round in 0..12 {
        let names = ["a", "b", "c"];
        let site = TestSite::of(&names).await;
        site.coordinate();
        let leader = site.leader_of(&names).await;
        let others: Vec<&str> = names.into_iter().filter(|name| *name != leader).collect();
        // The leader is to be the one that serves.
        for name in &others {
            site.group(name).propose(drain(name)).await.expect("there is a leader");
        }
        site.until("the leader serves", || site.server(&leader).as_ref() == Some(&leader)).await;
        for name in &others {
            let undrain = SiteCommand::Undrain { node: (*name).to_owned() };
            site.group(name).propose(undrain).await.expect("there is a leader");
        }
        // At another moment between two heartbeats each time.
        sleep(Duration::from_millis(13 * round)).await;
        site.wires.split(&[&leader], &others);
        let mut lease_ended = None;
        let began = Instant::now();
        let taken_over = site
            .until("another serves", || {
                if !site.group(&leader).has_lease() {
                    lease_ended.get_or_insert(began.elapsed());
                }
                others.iter().any(|name| site.server(name).is_some_and(|server| server != leader))
            })
            .await;
        let lease_ended = lease_ended.expect("before another was told to serve");
        assert!(lease_ended <= Duration::from_millis(1210), "{lease_ended:?}");
        assert!(taken_over <= Duration::from_millis(2500), "{taken_over:?}");
        site.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_died_is_replaced_within_two_seconds_and_a_draining_one_at_once() {
    let names = ["a", "b", "c"];
    let mut site = TestSite::of(&names).await;
    site.coordinate();
    let leader = site.leader_of(&names).await;
    site.group(&leader).propose(drain(&leader)).await.expect("there is a leader");
    site.until("another serves", || site.server(&leader).is_some_and(|server| server != leader)).await;
    let first = site.server(&leader).expect("seen");
    site.kill(&first).await;
    let gone = site.until("the third serves", || site.server(&leader) != Some(first.clone())).await;
    assert!(gone < Duration::from_millis(2100), "{gone:?}");
    let third = site.server(&leader).expect("seen");
    site.group(&leader).propose(SiteCommand::Undrain { node: leader.clone() }).await.expect("a majority");
    site.group(&leader).propose(drain(&third)).await.expect("a majority");
    let handed = site.until("the leader serves", || site.server(&leader) == Some(leader.clone())).await;
    assert!(handed < Duration::from_millis(50), "{handed:?}");
}
