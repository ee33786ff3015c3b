//! Tests that a repair makes three sites equal after rows were changed at one of them without binary logging.

use rand::Rng;
use rand::seq::SliceRandom;
use weft_core::apply::repair::{LedgerTimes, SeenRow, VersionOutcome, groups, judge, restated_version};
use weft_core::capture::ledger::LedgerView;
use weft_core::common::time::Micros;

use crate::model::{Faults, SECOND, World};
use crate::site::{Pk, Row, hash};

const KEYS: [Pk; 5] = [0, 1, 2, 3, 4];

/// A rule that is left out.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Mutation {
    EachRowAlone,
    EachRowItsOwnVersion,
    BelowEvictions,
}

fn run(seed: u64, mutation: Option<Mutation>) -> Result<(), String> {
    let mut world = World::new(seed, 3, Faults { row_by_row: true, ..Faults::default() });
    for _ in 0..2 {
        world.expire();
        world.disturb(15);
        world.settle()?;
    }
    if seed.is_multiple_of(3) {
        // All rows are older than the time of evictions.
        world.clocks.fill(500 * SECOND);
        world.expire();
    }
    let mut right = world.sites[0].rows.clone();
    for _ in 0..6 {
        let mut value = || world.rng.random_bool(0.7).then(|| world.rng.random_range(0..3));
        let row = Row { unique: [value(), value()], value: 0 };
        let pk = world.rng.random_range(0..5);
        world.sites[2].write(pk, world.rng.random_bool(0.7).then_some((pk, row)));
    }
    // A comparison takes longer than the clocks are apart.
    world.clocks.fill(1_000 * SECOND);
    let all = differing(&world, mutation);
    // Somebody writes where the damage is, and the repair does not see it.
    let free = |pk: &Pk| world.sites[2].rows.contains_key(pk) && seed.is_multiple_of(2);
    let late = KEYS.into_iter().find(free).map(|pk| (pk, Row { unique: [None; 2], value: 7_777 }));
    restate(&mut world, all, mutation);
    if let Some((pk, row)) = late {
        let change = world.sites[2].write(pk, Some((pk, row))).expect("it is another row");
        world.sites[2].commit(vec![change], None, &[], world.clocks[2]);
        right.insert(pk, row);
    }
    world.settle()?;
    world.check()?;
    let rows = &world.sites[0].rows;
    if *rows == right { Ok(()) } else { Err(format!("{rows:?} in place of {right:?}")) }
}

pub fn differing(world: &World, mutation: Option<Mutation>) -> Vec<Vec<Pk>> {
    let rows = || world.sites.iter().flat_map(|site| &site.rows);
    let meet = |a: &Row, b: &Row| a.unique.iter().zip(b.unique).any(|(a, b)| a.is_some() && *a == b);
    let rivals =
        rows().flat_map(|(a, of_a)| rows().filter(move |(_, of_b)| meet(of_a, of_b)).map(|(b, _)| (*a, *b)));
    groups(&KEYS, &rivals.filter(|_| mutation != Some(Mutation::EachRowAlone)).collect::<Vec<_>>())
}

/// For each key, what each site has.
pub fn seen(world: &World, keys: &[Pk]) -> Vec<Vec<SeenRow<Option<Row>>>> {
    let sight = |pk: &Pk| {
        let sites = world.sites.iter();
        sites
            .map(|site| SeenRow { row: site.rows.get(pk).copied(), version: site.ledger.newest(&hash(*pk)) })
            .collect()
    };
    keys.iter().map(sight).collect()
}

fn restate(world: &mut World, all: Vec<Vec<Pk>>, mutation: Option<Mutation>) {
    let horizon = world.sites.iter().map(|site| site.ledger.horizon()).max().unwrap_or(Micros::ZERO);
    let recent =
        if mutation == Some(Mutation::BelowEvictions) { horizon } else { world.sites[0].floor.plus(1) };
    let times = LedgerTimes { horizon, recent: recent.max(Micros(1)) };
    for mut keys in all {
        // A relay hands them on in its own order.
        keys.shuffle(&mut world.rng);
        let seen = seen(world, &keys);
        match judge(&seen, times) {
            VersionOutcome::Agreed => continue,
            judgement => {
                assert_eq!(judgement, VersionOutcome::Undecided, "no version tells of damage: {seen:?}")
            }
        }
        let together = if mutation == Some(Mutation::EachRowItsOwnVersion) { 1 } else { keys.len() };
        for (keys, seen) in keys.chunks(together).zip(seen.chunks(together)) {
            let version = restated_version(seen, times, world.sites[0].id);
            world.sites[0].restate(keys, version, world.clocks[0]);
        }
    }
}

#[test]
fn a_repair_restores_every_right_row_and_keeps_a_write_made_meanwhile() {
    for seed in crate::seeds() {
        assert_eq!(run(seed, None), Ok(()), "WEFT_SEED={seed}");
    }
}

#[test]
fn without_any_one_of_its_rules_a_repair_loses_right_rows() {
    for mutation in [Mutation::EachRowAlone, Mutation::EachRowItsOwnVersion, Mutation::BelowEvictions] {
        assert!((0..crate::SEEDS).any(|seed| run(seed, Some(mutation)).is_err()), "{mutation:?}");
    }
}
