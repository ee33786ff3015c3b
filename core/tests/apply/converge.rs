//! Tests that after any random run of a [`World`], every key has the row of its greatest version.

use weft_core::common::tables::TableName;
use weft_core::transport::filter::decide::ConflictRule;

use super::source::Source;
use super::world::World;

fn run(seed: u64, rule: ConflictRule, unique: bool, local_writers: bool) {
    println!("seed {seed}");
    let mut world = World::new(seed, rule, unique);
    world.play(local_writers);
    let expected = if rule == ConflictRule::None { world.source.rows.clone() } else { world.expected() };
    assert_eq!(
        world.server.rows,
        expected,
        "seed {seed}, {:?}, {} shards\n{}",
        world.consistency,
        world.shards.len(),
        world.log.join("\n")
    );
}

#[test]
fn every_key_ends_at_its_greatest_version() {
    (0..400).for_each(|seed| run(seed, ConflictRule::LastWriteWins, false, true));
}

#[test]
fn every_key_ends_at_its_greatest_version_where_rows_want_one_unique_value() {
    (0..400).for_each(|seed| run(seed, ConflictRule::LastWriteWins, true, true));
}

#[test]
fn one_way_the_target_ends_like_the_source_after_any_crashes() {
    (0..200).for_each(|seed| run(seed, ConflictRule::None, seed % 2 == 0, false));
}

#[test]
fn changes_do_not_meet_in_a_unique_key_of_the_target_that_their_stamps_know_nothing_of() {
    for seed in 0..1_000 {
        println!("seed {seed}");
        let mut source = Source::new(true);
        source.has_lost_key = true;
        let rule = if seed % 2 == 0 { ConflictRule::None } else { ConflictRule::LastWriteWins };
        let mut world = World::of(seed, rule, true, source);
        world.play(false);
        assert_eq!(world.server.rows, world.source.rows, "seed {seed}\n{}", world.log.join("\n"));
    }
}

#[test]
fn one_way_rows_that_differ_before_are_mended() {
    for seed in 0..200 {
        println!("seed {seed}");
        let mut world = World::new(seed, ConflictRule::None, false);
        (0..10).for_each(|_| world.local_write());
        let mut expected = world.server.rows.clone();
        for (id, _, row) in &world.source.seen {
            expected.remove(id);
            expected.extend(row.map(|row| (*id, row)));
        }
        world.play(false);
        assert_eq!(world.server.rows, expected, "seed {seed}\n{}", world.log.join("\n"));
    }
}

#[test]
fn one_way_stale_rows_give_way_to_changes_that_take_their_unique_values_and_no_others_go() {
    let mut evicted = 0;
    for seed in 0..1_000 {
        println!("seed {seed}");
        let mut world = World::new(seed, ConflictRule::None, true);
        world.server.replicator.has_stale_rows = true;
        world.stale = [TableName::new("shop", "t")].into_iter().collect();
        (0..10).for_each(|_| world.local_write());
        let mut expected = world.server.rows.clone();
        for (id, _, row) in &world.source.seen {
            expected.remove(id);
            let before = expected.len();
            expected.retain(|_, held| row.is_none_or(|row| row.unique == 0 || row.unique != held.unique));
            evicted += before - expected.len();
            expected.extend(row.map(|row| (*id, row)));
        }
        world.play(false);
        assert_eq!(world.server.rows, expected, "seed {seed}\n{}", world.log.join("\n"));
    }
    assert!(evicted > 100, "{evicted}");
}
