//! Random tests of the conflict rule `merge` at two to four sites, with every kind of change to a row.

mod promise;
mod rules;

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{Rng, SeedableRng};

use crate::mesh::site::Stored;
use crate::mesh::table::{self, Event, Row, TABLE};
use crate::mesh::world::{self, World};

/// What happens beside updates, batches and nodes that fail over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Also {
    Inserts,
    Deletes,
    UniqueValues,
    KeyChanges,
    /// Longer histories of more rows, in larger batches: three rows of one may want one unique value.
    Crowds,
    /// Sums come near zero, and columns near their CHECK.
    Bounds,
    /// Links are down for longer than the ledgers remember versions.
    LongCuts,
    /// A second unique value is computed from the sum.
    ComputedKey,
    /// Transactions change several rows, and come in parts.
    Parts,
    /// No site merges: they end equal, and no more is promised.
    NoMerge,
}

const FIRST: Row = Row { id: 0, p: 0, q: 0, a: 1, b: 15, n: 1_000 };

fn ids(also: &[Also]) -> std::ops::Range<i64> {
    0..if also.contains(&Also::Crowds) { 4 } else { 2 }
}

fn pick<T: Copy>(rng: &mut StdRng, values: &[T]) -> T {
    *values.choose(rng).expect("some")
}

/// A transaction that the site's table takes; none where it would refuse it.
fn transaction(rng: &mut StdRng, mut stored: Stored, also: &[Also]) -> Vec<Event> {
    let mut all = Vec::new();
    for _ in 0..if also.contains(&Also::Parts) { rng.random_range(1..5) } else { 1 } {
        let events = changes_of_a_row(rng, &stored, also);
        events.iter().for_each(|event| stored.put(*event));
        all.extend(events);
    }
    all
}

fn changes_of_a_row(rng: &mut StdRng, stored: &Stored, also: &[Also]) -> Vec<Event> {
    let has = |what| also.contains(&what);
    let id = if has(Also::Inserts) { rng.random_range(ids(also)) } else { 0 };
    let b =
        |rng: &mut StdRng| if has(Also::Bounds) { rng.random_range(0..6) } else { rng.random_range(10..16) };
    let new = |rng: &mut StdRng| {
        let (p, q) =
            if has(Also::UniqueValues) { (rng.random_range(0..2), rng.random_range(0..2)) } else { (id, 0) };
        let n = if has(Also::Bounds) { pick(rng, &[0, 1, 100]) } else { 1_000 + rng.random_range(0..9) };
        Row { id, p, q, a: rng.random_range(0..3), b: b(rng), n }
    };
    let update = |rng: &mut StdRng, mut row: Row| {
        match rng.random_range(0..if has(Also::UniqueValues) { 7 } else { 5 }) {
            0 => row.a = rng.random_range(0..6),
            1 => row.b = b(rng),
            5 => row.p = rng.random_range(0..2),
            6 => row.q = rng.random_range(0..2),
            _ => row.n += pick(rng, if has(Also::Bounds) { &[-600, -60, -1, 3] } else { &[-1, 2, 5] }),
        }
        row
    };
    let mut events: Vec<Event> = Vec::new();
    let mut row = stored.rows.get(&id).copied();
    for _ in 0..pick(rng, &[1, 1, 2, 3]) {
        let after = match row {
            None if has(Also::Inserts) => Some(new(rng)),
            None => break,
            Some(_) if has(Also::Deletes) && rng.random_bool(0.15) => None,
            Some(row)
                if has(Also::KeyChanges) && rng.random_bool(0.1) && !stored.rows.contains_key(&(id ^ 1)) =>
            {
                return [events, vec![(Some(row), Some(Row { id: id ^ 1, ..row }))]].concat();
            }
            Some(row) => Some(update(rng, row)),
        };
        if after != row
            && after.is_none_or(|after| after.passes_check() && after.n >= 0 && stored.is_free(after))
        {
            events.push((row, after));
            row = after;
        }
    }
    events
}

/// Runs one seed, and returns for how many keys a guarantee was checked.
fn run(seed: u64, sites: usize, also: &[Also]) -> usize {
    let rng = &mut StdRng::seed_from_u64(seed);
    let table =
        if also.contains(&Also::ComputedKey) { table::with_computed_key() } else { TABLE.version.clone() };
    let mut instances = Vec::from_iter(1..=sites as u32);
    instances.shuffle(rng);
    let mut world = World::with_ids(
        &table,
        &instances,
        &[Row { b: if also.contains(&Also::Bounds) { 5 } else { 15 }, ..FIRST }],
    );
    if also.contains(&Also::Parts) {
        world.part_rows = rng.random_range(1..5);
    }
    if also.contains(&Also::NoMerge) {
        world.sites[0].merge_nothing();
    }
    world::tell(|| format!("--- {sites} sites"));
    world.skew_s = (0..sites).map(|_| pick(rng, &[0, 1, 2])).collect();
    let (shares, scale) = if also.contains(&Also::Crowds) { ([0.7, 0.95], 5) } else { ([0.1, 0.35], 1) };
    let (lines, writes) = (world.lines(), pick(rng, &shares));
    let mut left = scale * rng.random_range(3..26);
    while left > 0 {
        if rng.random_bool(writes) {
            let site = rng.random_range(0..sites);
            let events = transaction(rng, world.sites[site].stored.clone(), also);
            if !events.is_empty() {
                world.write(site, &events);
            }
            world.pass_ms(pick(rng, &[0, 0, 20, 20, 400, 1_200]));
            left -= 1;
        } else {
            world.take(pick(rng, &lines), pick(rng, &[1, 1, 2, 5]) * scale as usize);
        }
        if rng.random_bool(0.02) {
            world.sites[0].fail_over();
        }
        if also.contains(&Also::LongCuts) && rng.random_bool(0.04) {
            let share = pick(rng, &[0.0, 0.4, 0.4]);
            world.cut = lines.iter().copied().filter(|_| rng.random_bool(share)).collect();
            world.age_s(pick(rng, &[0, 1_500, 12_000]));
        }
    }
    let rows = world.settle();
    let wanted = |row: &Row| {
        let written = world.written.iter().flat_map(|one| &one.events).filter_map(|(_, after)| *after);
        written.chain([FIRST]).any(|other| (other.id, other.p, other.q) == (row.id, row.p, row.q))
    };
    assert!(rows.iter().all(|row| row.passes_check() && wanted(row)), "nobody wrote that: {rows:?}");
    ids(also).filter(|id| !also.contains(&Also::NoMerge) && promise::holds(&world, *id)).count()
}

/// [`run`] of each seed with each number of sites.
fn run_all(seeds: &[u64], sites: &[usize], also: &[Also]) -> usize {
    let mut promised = 0;
    for &sites in sites {
        for &seed in seeds {
            let ran = std::panic::catch_unwind(|| run(seed, sites, also));
            promised += ran.unwrap_or_else(|_| panic!("WEFT_SEED={seed}, {sites} sites, {also:?}"));
        }
    }
    promised
}

fn holds(sites: &[usize], also: &[Also]) {
    let seeds = crate::seeds_of(300);
    let promised = run_all(&seeds, sites, also);
    assert!(
        seeds.len() == 1 || promised > seeds.len() * sites.len() / 2,
        "of too few rows something was promised"
    );
}

#[test]
fn sums_are_exact_and_columns_have_their_latest_write_over_inserts_and_long_cuts() {
    holds(&[2, 3, 4], &[Also::Inserts, Also::LongCuts]);
}

#[test]
fn rows_that_are_deleted_and_inserted_again_are_exact_though_changes_overtake() {
    holds(&[2, 3], &[Also::Inserts, Also::Deletes]);
}

#[test]
fn what_does_not_fit_is_on_record_to_the_last_increment() {
    holds(&[2, 3], &[Also::Bounds]);
}

#[test]
fn sites_end_equal_whatever_was_merged() {
    use Also::*;
    holds(&[2, 3], &[Inserts, Deletes, UniqueValues, KeyChanges, Bounds, LongCuts]);
}

#[test]
fn sites_end_equal_where_many_rows_want_few_unique_values() {
    use Also::*;
    // Nearly every row meets an eviction, so that little is promised of its values.
    run_all(&crate::seeds_of(1_500), &[2, 3], &[Inserts, Deletes, UniqueValues, KeyChanges, Crowds]);
}

#[test]
fn sites_end_equal_where_the_unique_value_is_computed_from_a_sum() {
    use Also::*;
    holds(&[2, 3], &[Inserts, Deletes, ComputedKey]);
    run_all(
        &crate::seeds_of(300),
        &[2, 3],
        &[Inserts, Deletes, KeyChanges, ComputedKey, Bounds, Crowds, Parts],
    );
}

#[test]
fn large_transactions_keep_the_same_promises() {
    use Also::*;
    holds(&[2, 3], &[Inserts, Deletes, Parts]);
    holds(&[2, 3], &[Inserts, Bounds, Parts]);
}

#[test]
fn sites_end_equal_where_a_large_transaction_meets_unique_values_and_checks() {
    use Also::*;
    run_all(
        &crate::seeds_of(600),
        &[2, 3],
        &[Inserts, Deletes, UniqueValues, KeyChanges, Bounds, Crowds, Parts],
    );
}

/// Faults hide where things come together that nobody has listed together.
#[test]
fn promises_hold_whatever_comes_together() {
    use Also::*;
    let all = [Deletes, UniqueValues, KeyChanges, Crowds, Bounds, LongCuts, ComputedKey, Parts, NoMerge];
    for seed in crate::seeds_of(512) {
        let chosen = all.into_iter().zip(0..).filter(|(_, bit)| seed >> bit & 1 == 1);
        let also: Vec<Also> = chosen.map(|(what, _)| what).chain([Inserts]).collect();
        run_all(&[seed], &[2, 3], &also);
    }
}
