//! Tests the failure detector, and the detection of two nodes with the same id.

use std::net::SocketAddr;
use std::time::Duration;

use crate::cluster::gossip::announcement::NodeAnnouncement;
use crate::cluster::gossip::liveness::{
    FailureDetector, GossipMember, Members, NodeLocation, NodeObservation, NodeRun,
};

const LOOK_EVERY: Duration = Duration::from_millis(100);

fn run(id: &str, generation: u64, port: u16) -> NodeRun {
    NodeRun { id: id.into(), generation, address: SocketAddr::from(([10, 0, 0, 1], port)) }
}

/// The heartbeat counters that one node sees, which the test advances.
struct World {
    roll: FailureDetector,
    now: Duration,
    sightings: Vec<NodeObservation>,
    members: Members,
}

impl World {
    fn of(own: NodeRun) -> World {
        let roll = FailureDetector::new(own.clone());
        let mut world =
            World { roll, now: Duration::from_secs(5), sightings: Vec::new(), members: Members::new() };
        world.hear_of(own);
        world
    }

    fn hear_of(&mut self, run: NodeRun) {
        let (place, announcement) = (NodeLocation::default(), NodeAnnouncement::default());
        self.sightings.push(NodeObservation { run, beat: 1, leaving: false, place, announcement });
    }

    /// Advances the time. Only these runs send heartbeats.
    fn pass(&mut self, millis: u64, beating: &[&NodeRun]) {
        for _ in 0..millis / 100 {
            for sighting in self.sightings.iter_mut().filter(|sighting| beating.contains(&&sighting.run)) {
                sighting.beat += 1;
            }
            self.now += LOOK_EVERY;
            self.members = self.roll.look(self.now, self.sightings.clone());
        }
    }

    fn member(&self, id: &str) -> &GossipMember {
        &self.members[id]
    }
}

#[test]
fn a_silent_node_is_alive_for_a_second_and_dead_after_two() {
    let (own, other) = (run("a", 1, 1), run("b", 1, 2));
    let mut world = World::of(own);
    world.hear_of(other.clone());
    world.pass(500, &[&other]);
    assert!(world.member("b").alive);
    world.pass(1500, &[]);
    assert!(world.member("b").alive, "a busy machine is not dead");
    world.pass(300, &[]);
    assert!(!world.member("b").alive && world.member("a").alive);
    world.pass(100, &[&other]);
    assert!(world.member("b").alive, "it is back");
}

#[test]
fn a_node_that_stood_still_itself_declares_nobody_dead() {
    let other = run("b", 1, 2);
    let mut world = World::of(run("a", 1, 1));
    world.hear_of(other.clone());
    world.pass(500, &[&other]);
    world.now += Duration::from_secs(30);
    world.pass(100, &[]);
    assert!(world.member("b").alive);
}

#[test]
fn a_node_that_is_only_told_of_is_not_alive() {
    let mut world = World::of(run("a", 1, 1));
    world.hear_of(run("b", 1, 2));
    world.pass(1000, &[]);
    assert!(!world.member("b").alive);
}

#[test]
fn a_node_that_says_goodbye_is_dead_at_once() {
    let other = run("b", 1, 2);
    let mut world = World::of(run("a", 1, 1));
    world.hear_of(other.clone());
    world.pass(500, &[&other]);
    world.sightings[1].leaving = true;
    world.pass(100, &[&other]);
    assert!(!world.member("b").alive);
}

#[test]
fn the_dead_are_forgotten_after_a_day() {
    let other = run("b", 1, 2);
    let mut world = World::of(run("a", 1, 1));
    world.hear_of(other.clone());
    world.pass(500, &[&other]);
    // Gossip reports a dead node for only a few minutes.
    world.sightings.pop();
    world.pass(2000, &[]);
    world.now += Duration::from_secs(23 * 3600);
    world.pass(100, &[]);
    assert!(!world.member("b").alive);
    world.now += Duration::from_secs(3600);
    world.pass(100, &[]);
    assert_eq!(world.members.keys().collect::<Vec<_>>(), ["a"]);
}

#[test]
fn a_restarted_node_replaces_its_former_run_and_is_no_conflict() {
    let (first, second, moved) = (run("b", 1, 2), run("b", 2, 2), run("b", 3, 3));
    let mut world = World::of(run("a", 1, 1));
    world.hear_of(first.clone());
    world.pass(500, &[&first]);
    world.hear_of(second.clone());
    world.pass(200, &[&second]);
    assert_eq!((&world.member("b").run, world.member("b").alive), (&second, true));
    world.hear_of(moved.clone());
    world.pass(500, &[&moved]);
    assert_eq!(world.member("b").run, second, "who has the name keeps it while it may live");
    world.pass(2000, &[&moved]);
    assert_eq!((&world.member("b").run, world.member("b").alive), (&moved, true));
}

#[test]
fn a_restarted_node_is_in_no_conflict_with_its_former_run() {
    let (former, own) = (run("a", 1, 1), run("a", 2, 9));
    let mut world = World::of(own.clone());
    world.hear_of(former.clone());
    // The dead node's last heartbeats arrive through other nodes.
    world.pass(1500, &[&own, &former]);
    for _ in 0..100 {
        world.pass(100, &[&own]);
        assert_eq!(world.roll.conflict(), None);
        assert_eq!(world.member("a").run, own);
    }
}

#[test]
fn of_two_nodes_under_one_id_the_later_learns_it() {
    let (early, late) = (run("a", 1, 1), run("a", 2, 9));
    let conflict_of = |own: &NodeRun, other: &NodeRun| {
        let mut world = World::of(own.clone());
        world.hear_of(other.clone());
        world.pass(5000, &[own, other]);
        world.roll.conflict().map(|conflict| conflict.to_string())
    };
    assert_eq!(conflict_of(&early, &late), None);
    let line = conflict_of(&late, &early).expect("it began later");
    assert!(
        line.contains("node a is already running at 10.0.0.1:1, and this process at 10.0.0.1:9"),
        "{line}"
    );
}

#[test]
fn the_runs_of_a_node_that_fails_at_each_start_do_not_pile_up() {
    let mut world = World::of(run("a", 1, 1));
    for generation in 1..1000 {
        let next = run("b", generation, 2);
        world.hear_of(next.clone());
        world.pass(200, &[&next]);
        if world.sightings.len() > 10 {
            world.sightings.remove(1);
        }
    }
    assert!(world.roll.known() <= 11, "{}", world.roll.known());
}
