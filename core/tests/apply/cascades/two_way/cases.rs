//! The concurrent cases of the manual, between the two ends of each topology, in many orders of delivery.

use weft_core::transport::cascade::ReferentialAction::{Cascade, SetNull};
use weft_core::transport::filter::verdict::Verdict;

use super::server::ModelServer;
use super::{TOPOLOGIES, TwoWayWorld, keys_with};
use crate::cascades::database::{ModelChange, ModelDatabase, ModelRow};

/// `b` refers to `a`, and `c` has `b` in its primary key, both with CASCADE. `d` refers to `c` with RESTRICT, and `t` to `a` with
/// SET NULL. A row is written as its table and its four columns, with `_` for NULL.
const START: &str = "a1001 a2002 b1103 c1104";

/// What the first site does, what the last one does a second later, the rows at the end, and a verdict that is recorded.
const CASES: [(&str, &str, &str, Option<Verdict>); 11] = [
    ("a1001>", ">b2105", "a2002", Some(Verdict::ParentDeleted)),
    ("a1001>", "b1103>b1105", "a2002", Some(Verdict::ParentDeleted)),
    ("a1001>", ">t1_15", "a2002 t1__5", None),
    ("a1001>", ">d1115", "a1001 a2002 b1103 c1104 d1115", Some(Verdict::Restricted)),
    ("a1001>", "a1001>a1005", "a1005 a2002 b1103 c1104", None),
    ("a1001>", "b1103>b1205", "a2002 b1205 c1104", None),
    ("a1001> >a1005", ">b2106", "a1005 a2002", Some(Verdict::ParentDeleted)),
    ("a1001>a3005", ">b2106", "a2002 a3005 b1303 b2306 c1104", None),
    ("b1103>b3105", "c1104>c1106", "a1001 a2002 b3105 c3106", None),
    ("a1001>a3005", "a1001>a4006", "a2002 a3005 a4006 b1303 c1104|a2002 a3005 a4006 b1403 c1104", None),
    ("a1001>a3005", "a1001>", "a2002 a3005|a2002 a3005 b1303 c1104", None),
];

fn row(text: &str) -> Option<(usize, ModelRow)> {
    let table = "abcd  t".find(text.chars().next()?)?;
    Some((table, std::array::from_fn(|at| text[at + 1..at + 2].parse().ok())))
}

fn changes(text: &str) -> Vec<ModelChange> {
    let change = |text: &str| {
        let (before, after) =
            text.split_once('>').map_or((None, row(text)), |(before, after)| (row(before), row(after)));
        let (table, _) = before.or(after).expect("a change has a row");
        ModelChange { table, before: before.map(|(_, row)| row), after: after.map(|(_, row)| row) }
    };
    text.split(' ').map(change).collect()
}

#[test]
fn each_concurrent_case_ends_as_the_manual_says() {
    let keys =
        keys_with(|link| [[Some(Cascade), Some(Cascade), None, None, Some(SetNull)][link], Some(Cascade)]);
    let mut server = ModelServer { keys, database: ModelDatabase::default(), logs_cascades: false };
    server.execute(&changes(START)).expect("parents come first");
    for (first, last, ends, verdict) in CASES {
        for (seed, topology) in (0..8).flat_map(|seed| TOPOLOGIES.map(|topology| (seed, topology))) {
            let case = format!("{first} against {last}, {topology:?}, seed {seed}");
            let mut world = TwoWayWorld::new(seed, topology, &server);
            assert!(world.sites[0].execute(&changes(first), 1));
            assert!(world.sites.last_mut().expect("there are sites").execute(&changes(last), 2));
            world.come_to_rest();
            let rows = world.rows();
            assert!(
                ends.split('|').any(|end| Vec::from_iter(end.split(' ').filter_map(row)) == rows),
                "{case}: {rows:?}"
            );
            assert!(
                verdict.is_none_or(|verdict| world
                    .sites
                    .iter()
                    .any(|site| site.verdicts.contains_key(&verdict))),
                "{case}"
            );
            assert!(world.sites.iter().all(|site| site.alerted.is_empty()), "{case}");
        }
    }
}

#[test]
fn keys_that_only_restrict_are_kept_intact_once_all_nodes_can_read_corrections() {
    let mut server = ModelServer {
        keys: keys_with(|_| [None; 2]),
        database: ModelDatabase::default(),
        logs_cascades: false,
    };
    server.execute(&changes(START)).expect("parents come first");
    for (topology, is_dormant) in
        TOPOLOGIES.into_iter().flat_map(|topology| [(topology, false), (topology, true)])
    {
        let mut world = TwoWayWorld { is_dormant, ..TwoWayWorld::new(0, topology, &server) };
        assert!(world.sites[0].execute(&changes("c1104> b1103> a1001>"), 1));
        assert!(world.sites.last_mut().expect("there are sites").execute(&changes(">c1205"), 2));
        world.come_to_rest();
        let end = if is_dormant { "a2002 c1205" } else { "a1001 a2002 b1103 c1205" };
        assert_eq!(world.rows(), Vec::from_iter(end.split(' ').filter_map(row)), "{topology:?}");
        assert_eq!(world.sites.iter().all(|site| site.notes().next().is_none()), is_dormant, "{topology:?}");
    }
}

#[test]
fn an_old_orphan_that_is_updated_twice_in_one_batch_stays() {
    let keys = keys_with(|_| [Some(Cascade); 2]);
    let mut server = ModelServer { keys, database: ModelDatabase::default(), logs_cascades: false };
    server.execute(&changes(START)).expect("parents come first");
    server.database.write(changes(">b2905")[0]).expect("its key is free");
    let mut world = TwoWayWorld::new(0, TOPOLOGIES[0], &server);
    assert!(world.sites[0].execute(&changes("b2905>b2906 b2906>b2907"), 1));
    world.come_to_rest();
    assert_eq!(world.rows(), Vec::from_iter("a1001 a2002 b1103 b2907 c1104".split(' ').filter_map(row)));
}

/// The first site changes a parent's key, creates the old key again, gets a child for it, and deletes that parent. The other
/// site makes the child follow the first change, which the first site's server has not done.
#[test]
fn a_child_that_arrives_between_two_removals_of_one_key_ends_equal() {
    let keys = keys_with(|link| [Some(if link == 4 { SetNull } else { Cascade }), Some(Cascade)]);
    let mut server = ModelServer { keys, database: ModelDatabase::default(), logs_cascades: false };
    server.execute(&changes(START)).expect("parents come first");
    let cases = [(">b2107", "a2002 a3005 b1303 b2307 c1104"), (">t1_17", "a2002 a3005 b1303 c1104 t1__7")];
    for (child, end) in cases {
        for seed in 0..8 {
            let mut world = TwoWayWorld::new(seed, TOPOLOGIES[0], &server);
            assert!(world.sites[0].execute(&changes("a1001>a3005 >a1006"), 1));
            assert!(world.sites[1].execute(&changes(child), 2));
            while world.deliver((1, 0)) {}
            assert!(world.sites[0].execute(&changes("a1006>"), 3));
            world.come_to_rest();
            assert_eq!(world.rows(), Vec::from_iter(end.split(' ').filter_map(row)), "{child}, seed {seed}");
        }
    }
}
