//! Tests that copies make three sites in a mesh equal, when they start with different rows that have no
//! versions.

use std::collections::BTreeMap;

use rand::Rng;
use weft_core::apply::repair::{Authority, ChoiceReason, LedgerTimes, restated_version};
use weft_core::capture::ledger::LedgerView;
use weft_core::common::time::Micros;

use crate::model::{Faults, SECOND, World};
use crate::repair::{Mutation, differing, seen};
use crate::site::{Pk, Row, hash};

/// The first so many sites have rows.
fn world(seed: u64, filled: usize) -> World {
    let mut world = World::new(seed, 3, Faults { row_by_row: true, ..Faults::default() });
    world.sites.iter_mut().for_each(|site| site.floor = Micros(1));
    for site in (0..filled).cycle().take(5 * filled) {
        let unique = [(); 2].map(|()| world.rng.random_bool(0.5).then(|| world.rng.random_range(0..3)));
        let pk = world.rng.random_range(0..5);
        world.sites[site].write(pk, Some((pk, Row { unique, value: 1_000 + site as u32 })));
    }
    world
}

fn compare(world: &mut World, mutation: Option<Mutation>) -> Result<(), String> {
    world.settle()?;
    world.clocks.fill(1_000 * SECOND);
    let times = LedgerTimes { horizon: Micros::ZERO, recent: Micros(2) };
    for keys in differing(world, mutation) {
        let seen = seen(world, &keys);
        let has_rows = |site: usize| seen.iter().any(|key| key[site].row.is_some());
        let (right, ground) =
            Authority::Ranked(vec![0, 1, 2]).choose(&seen, times, has_rows).expect("one is ranked");
        if ground != ChoiceReason::Source {
            let version = restated_version(&seen, times, world.sites[right].id);
            world.sites[right].restate(&keys, version, world.clocks[right]);
        }
    }
    world.settle()?;
    world.check()
}

/// The first site keeps all its rows, and gets those of the others that meet none.
fn merge(seed: u64, mutation: Option<Mutation>) -> Result<(), String> {
    let mut world = world(seed, 3);
    world.disturb(seed as usize % 8);
    world.settle()?;
    let alone: Vec<Pk> =
        differing(&world, None).into_iter().filter(|group| group.len() == 1).flatten().collect();
    let others =
        world.sites.iter().rev().flat_map(|site| site.rows.clone()).filter(|(pk, _)| alone.contains(pk));
    let kept: BTreeMap<Pk, Row> = others.chain(world.sites[0].rows.clone()).collect();
    compare(&mut world, mutation)?;
    let rows = &world.sites[0].rows;
    kept.iter()
        .all(|(pk, row)| rows.get(pk) == Some(row))
        .then_some(())
        .ok_or_else(|| format!("{rows:?} lack {kept:?}"))
}

/// The third site writes while chunks come, late and twice. It is compared only where one left a row in doubt.
fn fill(seed: u64, heeds_versions: bool) -> Result<(), String> {
    let (mut world, mut is_in_doubt) = (world(seed, 1), false);
    world.sites[1].rows = world.sites[0].rows.clone();
    for keys in [0..2, 2..5, 0..2] {
        let chunk: Vec<(Pk, Row)> = world.sites[0].rows.range(keys).map(|(pk, row)| (*pk, *row)).collect();
        world.disturb(seed as usize % 12);
        let target = &mut world.sites[2];
        for (pk, row) in chunk {
            let is_beaten = heeds_versions && target.ledger.newest(&hash(pk)).is_some();
            is_in_doubt |=
                !target.rows.contains_key(&pk) && (is_beaten || target.write(pk, Some((pk, row))).is_none());
        }
    }
    if is_in_doubt { compare(&mut world, None) } else { world.settle().and_then(|()| world.check()) }
}

#[test]
fn empty_and_filled_sites_end_equal_and_no_right_row_is_lost() {
    for seed in crate::seeds() {
        assert_eq!((fill(seed, true), merge(seed, None)), (Ok(()), Ok(())), "WEFT_SEED={seed}");
    }
}

#[test]
fn without_versions_deleted_rows_come_back_and_without_groups_right_ones_go() {
    assert!((0..crate::SEEDS).any(|seed| fill(seed, false).is_err()));
    assert!((0..crate::SEEDS).any(|seed| merge(seed, Some(Mutation::EachRowAlone)).is_err()));
}
