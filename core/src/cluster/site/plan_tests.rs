//! Tests the assignment of instances to nodes, in specific situations and in randomly generated sites.

use std::num::NonZeroU32;

use proptest::prelude::*;

use super::plan::{NEAR_BYTES, NodeFacts, SiteFacts, plan};
use super::reach::Reach;
use super::state::{CommandVerdict, SiteCommand, SiteState};
use crate::common::scn::Scn;

const ONE: NonZeroU32 = NonZeroU32::MIN;

fn scn(log_pos: u64) -> Scn {
    Scn::of_transaction(1, 1, log_pos)
}

/// Living nodes in zones, each with copies of all the instances.
fn facts(nodes: &[(&str, &str)], instances: &[&str]) -> SiteFacts {
    let copies = |_: &str| instances.iter().map(|name| ((*name).to_owned(), scn(100))).collect();
    let node = |(name, zone): &(&str, &str)| {
        let facts =
            NodeFacts { zone: (*zone).into(), alive: true, copies: copies(name), ..NodeFacts::default() };
        ((*name).to_owned(), facts)
    };
    SiteFacts {
        nodes: nodes.iter().map(node).collect(),
        instances: instances.iter().map(|name| ((*name).to_owned(), ONE)).collect(),
    }
}

/// Applies the commands, and lets the nodes serve what they should.
fn carry_out(commands: Vec<SiteCommand>, facts: &mut SiteFacts, state: &mut SiteState) {
    for command in commands {
        assert_eq!(state.apply(command.clone()), CommandVerdict::Changed, "{command:?}");
    }
    for (name, node) in &mut facts.nodes {
        node.serving = state.served_by(name).map(|(instance, _)| instance.to_owned()).collect();
    }
}

/// Returns a site whose assignments are stable.
fn settled(mut facts: SiteFacts) -> (SiteFacts, SiteState) {
    let mut state = SiteState::default();
    settle(&mut facts, &mut state);
    (facts, state)
}

/// Plans and applies until nothing is left to do; how many instances moved or were given a node.
fn settle(facts: &mut SiteFacts, state: &mut SiteState) -> usize {
    let mut assigned = 0;
    for _ in 0..1000 {
        let commands = plan(facts, state);
        if commands.is_empty() {
            return assigned;
        }
        assigned += commands.len();
        carry_out(commands, facts, state);
    }
    panic!("it never comes to rest: {facts:?} {state:?}");
}

fn node_of<'a>(state: &'a SiteState, instance: &str) -> &'a str {
    &state.instances[instance].node
}

#[test]
fn the_node_with_the_newest_copy_takes_over_from_a_dead_one() {
    let (mut facts, mut state) = settled(facts(&[("a", ""), ("b", ""), ("c", "")], &["sh.main"]));
    assert_eq!(node_of(&state, "sh.main"), "a");
    facts.nodes.get_mut("a").expect("there").alive = false;
    facts.nodes.get_mut("c").expect("there").copies.insert("sh.main".into(), scn(101));
    assert_eq!(settle(&mut facts, &mut state), 1);
    assert_eq!(node_of(&state, "sh.main"), "c");
}

#[test]
fn a_node_without_a_copy_takes_over_only_where_nobody_holds_one() {
    let (mut facts, mut state) = settled(facts(&[("a", ""), ("b", ""), ("c", "")], &["sh.main"]));
    facts.nodes.get_mut("a").expect("there").alive = false;
    facts.nodes.get_mut("b").expect("there").copies.clear();
    let before = state.clone();
    settle(&mut facts, &mut state);
    assert_eq!(node_of(&state, "sh.main"), "c");
    facts.nodes.get_mut("c").expect("there").copies.clear();
    state = before;
    settle(&mut facts, &mut state);
    assert_eq!(node_of(&state, "sh.main"), "b");
}

#[test]
fn instances_of_a_site_are_spread_over_its_failure_domains() {
    let nodes = [("a", "rack-1"), ("b", "rack-1"), ("c", "rack-2")];
    let (_, state) = settled(facts(&nodes, &["sh.one", "sh.two"]));
    assert_eq!((node_of(&state, "sh.one"), node_of(&state, "sh.two")), ("a", "c"));
}

#[test]
fn a_draining_node_gives_everything_away_unless_it_is_the_last_one() {
    let (mut facts, mut state) = settled(facts(&[("a", ""), ("b", "")], &["sh.one", "sh.two"]));
    state.apply(SiteCommand::Drain { node: "a".into() });
    assert_eq!(settle(&mut facts, &mut state), 1);
    assert_eq!(state.served_by("a").count(), 0);
    facts.nodes.get_mut("b").expect("there").alive = false;
    assert_eq!(settle(&mut facts, &mut state), 2);
    assert_eq!(state.served_by("a").count(), 2);
}

/// One node grew to three, and is restarted while the others are still in their first copy.
#[test]
fn a_draining_node_keeps_what_it_alone_holds_until_another_has_a_copy_or_it_is_gone() {
    let (mut facts, mut state) = settled(facts(&[("a", ""), ("b", ""), ("c", "")], &["sh.main"]));
    for node in ["b", "c"] {
        facts.nodes.get_mut(node).expect("there").copies.clear();
    }
    state.apply(SiteCommand::Drain { node: "a".into() });
    assert_eq!(settle(&mut facts, &mut state), 0);
    let before = state.clone();
    facts.nodes.get_mut("c").expect("there").copies.insert("sh.main".into(), scn(90));
    assert_eq!(settle(&mut facts, &mut state), 1);
    assert_eq!(node_of(&state, "sh.main"), "c");
    state = before;
    facts.nodes.get_mut("c").expect("there").copies.clear();
    facts.nodes.get_mut("a").expect("there").alive = false;
    assert_eq!(settle(&mut facts, &mut state), 1);
    assert_eq!(node_of(&state, "sh.main"), "b");
}

/// Node b began without a copy, and the server has purged what it needs. Then a and c are back.
#[test]
fn a_node_that_lacks_history_gives_way_to_the_one_with_the_newest_copy() {
    let (mut facts, mut state) = settled(facts(&[("b", ""), ("a", ""), ("c", "")], &["sh.main"]));
    state.apply(assign_to("b", state.epoch_of("sh.main")));
    facts.nodes.get_mut("a").expect("there").copies.insert("sh.main".into(), scn(50));
    let serving = facts.nodes.get_mut("b").expect("there");
    serving.copies.clear();
    serving.serving.insert("sh.main".into());
    for (node, reach) in
        [("a", Reach::database_and(1)), ("b", Reach::LACKS_HISTORY), ("c", Reach::database_and(1))]
    {
        facts.nodes.get_mut(node).expect("there").reach.insert("sh.main".into(), reach);
    }
    let before = state.clone();
    assert_eq!(settle(&mut facts, &mut state), 1);
    assert_eq!(node_of(&state, "sh.main"), "c");
    // A node whose copy is no newer would lack the same history.
    for node in facts.nodes.values_mut() {
        node.copies.insert("sh.main".into(), scn(50));
    }
    assert_eq!(plan(&facts, &before), []);
}

fn assign_to(node: &str, over: u64) -> SiteCommand {
    SiteCommand::Assign { instance: "sh.main".into(), node: node.into(), over }
}

#[test]
fn a_removed_node_serves_until_another_can_go_on_where_it_is_unless_it_stops() {
    let (mut facts, mut state) = settled(facts(&[("a", ""), ("b", "")], &["sh.main"]));
    let removed = ["a".to_owned()].into();
    state.apply(SiteCommand::Configure {
        text: "without a".into(),
        file: None,
        edition: None,
        removed,
        over: 0,
    });
    facts.nodes.get_mut("b").expect("there").copies.clear();
    assert_eq!(plan(&facts, &state), [], "it has just joined");
    facts.nodes.get_mut("b").expect("there").copies.insert("sh.main".into(), scn(99));
    facts.nodes.get_mut("a").expect("there").serving.clear();
    assert_eq!(plan(&facts, &state), [], "a opens its copy, and says nothing of it");
    facts.nodes.get_mut("a").expect("there").serving.insert("sh.main".into());
    assert_eq!(plan(&facts, &state).len(), 1);
    facts.nodes.get_mut("b").expect("there").copies.clear();
    state.apply(SiteCommand::Drain { node: "a".into() });
    assert_eq!(plan(&facts, &state), [], "it stops, and still has what nobody else holds");
    facts.nodes.get_mut("a").expect("there").alive = false;
    assert_eq!(settle(&mut facts, &mut state), 1);
    assert_eq!(node_of(&state, "sh.main"), "b");
}

#[test]
fn a_node_that_was_set_aside_serves_until_another_can_and_nothing_until_it_is_taken_back() {
    let (mut facts, mut state) = settled(facts(&[("a", ""), ("b", "")], &["sh.1", "sh.2"]));
    assert_eq!(state.served_by("a").count(), 1);
    let copies = std::mem::take(&mut facts.nodes.get_mut("b").expect("there").copies);
    state.apply(SiteCommand::SetAside { node: "a".into() });
    assert_eq!(plan(&facts, &state), [], "nobody else has a copy");
    facts.nodes.get_mut("b").expect("there").copies = copies;
    settle(&mut facts, &mut state);
    assert_eq!(state.served_by("b").count(), 2);
    assert_eq!(plan(&facts, &state), [], "it gets nothing, though it lives");
    facts.nodes.get_mut("b").expect("there").alive = false;
    settle(&mut facts, &mut state);
    assert_eq!(state.served_by("a").count(), 2, "there is nobody else");
    facts.nodes.get_mut("b").expect("there").alive = true;
    settle(&mut facts, &mut state);
    assert_eq!(state.served_by("b").count(), 2);
    state.apply(SiteCommand::TakeBack { node: "a".into() });
    settle(&mut facts, &mut state);
    assert_eq!(state.served_by("a").count(), 1);
}

#[test]
fn a_node_that_comes_back_gets_its_share_one_instance_at_a_time_and_only_once_its_copy_is_near() {
    let names = ["sh.1", "sh.2", "sh.3", "sh.4"];
    let (mut facts, mut state) = settled(facts(&[("a", ""), ("b", "")], &names));
    facts.nodes.get_mut("a").expect("there").alive = false;
    settle(&mut facts, &mut state);
    assert_eq!(state.served_by("b").count(), 4);
    let far = NEAR_BYTES + 101;
    for name in names {
        facts.nodes.get_mut("b").expect("there").copies.insert(name.into(), scn(far));
    }
    facts.nodes.get_mut("a").expect("there").alive = true;
    assert_eq!(plan(&facts, &state), [], "a's copies are too old");
    for name in names {
        facts.nodes.get_mut("a").expect("there").copies.insert(name.into(), scn(101));
    }
    let first = plan(&facts, &state);
    assert_eq!(first.len(), 1);
    state.apply(first[0].clone());
    assert_eq!(plan(&facts, &state), [], "the first move is still under way");
    carry_out(Vec::new(), &mut facts, &mut state);
    assert_eq!(settle(&mut facts, &mut state), 1);
    assert_eq!((state.served_by("a").count(), state.served_by("b").count()), (2, 2));
}

/// The serving node is cut off from the database, and later from another site.
#[test]
fn a_node_that_cannot_get_at_what_it_needs_gives_way_to_one_that_says_it_can_and_to_no_other() {
    let (mut facts, mut state) = settled(facts(&[("a", ""), ("b", ""), ("c", "")], &["sh.main"]));
    let mut say = |facts: &mut SiteFacts, node: &str, reach| {
        facts.nodes.get_mut(node).expect("there").reach.insert("sh.main".into(), reach);
        let moves = settle(facts, &mut state);
        (moves, node_of(&state, "sh.main").to_owned())
    };
    assert_eq!(say(&mut facts, "a", Reach::NOTHING), (0, "a".to_owned()), "the others did not look yet");
    assert_eq!(say(&mut facts, "b", Reach::NOTHING), (0, "a".to_owned()), "the database is down");
    assert_eq!(say(&mut facts, "c", Reach::database_and(0)), (1, "c".to_owned()));
    facts.nodes.get_mut("b").expect("there").copies.clear();
    assert_eq!(say(&mut facts, "b", Reach::database_and(1)), (0, "c".to_owned()), "b would start again");
    assert_eq!(say(&mut facts, "a", Reach::database_and(1)), (1, "a".to_owned()));
}

/// Node b has just taken over, before it had heard the other site for long enough to report it. Node a is
/// back, and still announces what it did while it served.
#[test]
fn what_a_node_said_before_it_took_over_does_not_count() {
    let (mut facts, mut state) = settled(facts(&[("b", ""), ("a", "")], &["sh.main"]));
    state.apply(assign_to("b", state.epoch_of("sh.main")));
    for (node, sites) in [("a", 1), ("b", 0)] {
        let node = facts.nodes.get_mut(node).expect("there");
        node.reach.insert("sh.main".into(), Reach::database_and(sites));
    }
    facts.nodes.get_mut("b").expect("there").serving.clear();
    assert_eq!(plan(&facts, &state), []);
    facts.nodes.get_mut("b").expect("there").serving.insert("sh.main".into());
    assert_eq!(plan(&facts, &state).len(), 1, "it says so while it serves");
}

#[test]
fn nothing_is_given_for_balance_to_a_node_that_lacks_something() {
    let (mut facts, mut state) = settled(facts(&[("a", ""), ("b", "")], &["sh.1", "sh.2"]));
    facts.nodes.get_mut("a").expect("there").alive = false;
    settle(&mut facts, &mut state);
    let back = facts.nodes.get_mut("a").expect("there");
    back.alive = true;
    back.reach = ["sh.1", "sh.2"].map(|name| (name.to_owned(), Reach::NOTHING)).into();
    assert_eq!(plan(&facts, &state), []);
    facts.nodes.get_mut("a").expect("there").reach.clear();
    assert_eq!(plan(&facts, &state).len(), 1);
}

#[test]
fn heavy_instances_count_for_more() {
    let mut facts = facts(&[("a", ""), ("b", "")], &["sh.1", "sh.2", "sh.3", "sh.4"]);
    facts.instances.insert("sh.1".into(), NonZeroU32::new(3).expect("not 0"));
    let (_, state) = settled(facts);
    assert_eq!((node_of(&state, "sh.1"), state.served_by("a").count()), ("a", 1));
}

/// A site of one to five nodes in three zones, some dead, with copies of different age.
fn any_facts() -> impl Strategy<Value = SiteFacts> {
    let copy = prop::option::weighted(0.8, 0..3 * NEAR_BYTES);
    let node = (0..3_u8, prop::bool::weighted(0.7), prop::collection::vec(copy, 8));
    (prop::collection::vec(node, 1..6), prop::collection::vec(1..4_u32, 1..9)).prop_map(|(nodes, weights)| {
        let instance = |n: usize| format!("sh.{n}");
        let node = |(n, (zone, alive, copies)): (usize, (u8, bool, Vec<Option<u64>>))| {
            let copies = copies.into_iter().enumerate();
            let copies = copies.filter_map(|(n, at)| at.map(|at| (instance(n), scn(at)))).collect();
            let zone = if zone == 0 { String::new() } else { format!("rack-{zone}") };
            (format!("sh-{n}"), NodeFacts { zone, alive, copies, ..NodeFacts::default() })
        };
        let weights = weights.into_iter().enumerate();
        SiteFacts {
            nodes: nodes.into_iter().enumerate().map(node).collect(),
            instances: weights.map(|(n, w)| (instance(n), NonZeroU32::new(w).expect("not 0"))).collect(),
        }
    })
}

/// What may happen to a node between two plans.
#[derive(Debug, Clone)]
enum NodeEvent {
    Dies,
    Returns,
    Drains,
    Undrains,
}

fn any_events() -> impl Strategy<Value = Vec<(usize, NodeEvent)>> {
    let event = prop::sample::select(vec![
        NodeEvent::Dies,
        NodeEvent::Dies,
        NodeEvent::Returns,
        NodeEvent::Drains,
        NodeEvent::Undrains,
    ]);
    prop::collection::vec((0..5_usize, event), 0..12)
}

fn happen(node: usize, event: &NodeEvent, facts: &mut SiteFacts, state: &mut SiteState) {
    let name = format!("sh-{}", node % facts.nodes.len());
    let node = facts.nodes.get_mut(&name).expect("numbered from 0");
    match event {
        NodeEvent::Dies => node.alive = false,
        NodeEvent::Returns => node.alive = true,
        NodeEvent::Drains => drop(state.apply(SiteCommand::Drain { node: name })),
        NodeEvent::Undrains => drop(state.apply(SiteCommand::Undrain { node: name })),
    }
}

proptest! {
    /// While any node lives, one plan gives every instance a living node; it moves none that has one, and
    /// a plan that is applied leaves nothing to do.
    #[test]
    fn no_instance_is_left_alone_and_none_moves_without_need(
        mut facts in any_facts(), events in any_events(),
    ) {
        let mut state = SiteState::default();
        for (node, event) in events {
            happen(node, &event, &mut facts, &mut state);
            let before = state.clone();
            let commands = plan(&facts, &state);
            let alive = |name: &str| facts.nodes.get(name).is_some_and(|node| node.alive);
            let stays = |name: &str| alive(name) && !state.draining.contains(name);
            let needed = facts.instances.keys().filter(|instance| {
                !before.instances.get(*instance).is_some_and(|now| stays(&now.node))
            });
            let allowed = needed.count().max(1);
            prop_assert!(commands.len() <= allowed, "{commands:?}");
            for command in commands {
                prop_assert_eq!(state.apply(command), CommandVerdict::Changed);
            }
            prop_assert_eq!(plan(&facts, &state), []);
            let living = || facts.nodes.iter().filter(|(_, node)| node.alive);
            for instance in facts.instances.keys().filter(|_| living().next().is_some()) {
                let holds = |node: &NodeFacts| node.copies.contains_key(instance);
                let is_held = living().any(|(_, node)| holds(node));
                let stays = |(name, node): (&String, &NodeFacts)| {
                    !state.draining.contains(name) && (holds(node) || !is_held)
                };
                let node = node_of(&state, instance);
                prop_assert!(alive(node) && (!living().any(stays) || !state.draining.contains(node)));
            }
            carry_out(Vec::new(), &mut facts, &mut state);
        }
    }

    /// If all nodes are alive and hold equal copies, their loads differ by at most one instance of equal
    /// weight, and a stable site is not changed again.
    #[test]
    fn a_sound_site_becomes_even_and_rests(mut facts in any_facts(), events in any_events()) {
        let mut state = SiteState::default();
        for (node, event) in events {
            happen(node, &event, &mut facts, &mut state);
            settle(&mut facts, &mut state);
        }
        let names: Vec<String> = facts.instances.keys().cloned().collect();
        for weight in facts.instances.values_mut() {
            *weight = ONE;
        }
        for (name, node) in &mut facts.nodes {
            node.alive = true;
            node.copies = names.iter().map(|instance| (instance.clone(), scn(7))).collect();
            state.apply(SiteCommand::Undrain { node: name.clone() });
        }
        settle(&mut facts, &mut state);
        let counts: Vec<usize> = facts.nodes.keys().map(|name| state.served_by(name).count()).collect();
        let spread = counts.iter().max().expect("a node") - counts.iter().min().expect("a node");
        prop_assert!(spread <= 1, "{counts:?}");
        prop_assert_eq!(plan(&facts, &state), []);
    }
}
