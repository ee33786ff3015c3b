//! Tests each rule of merging with the shortest scenario that would fail without it. `D` is the deciding
//! site.

use weft_core::apply::applier::merge::{LossCause, MergeSide};
use weft_core::transport::filter::verdict::Verdict;

use super::FIRST;
use crate::mesh::table::{Row, TABLE, with_computed_key};
use crate::mesh::world::World;

const D: usize = 0;
const X: usize = 1;
const Y: usize = 2;

impl World {
    /// Changes the first row, a second after what happened before.
    fn update(&mut self, site: usize, change: impl FnOnce(&mut Row)) {
        self.pass_ms(1_000);
        self.update_at_once(site, change);
    }

    fn update_at_once(&mut self, site: usize, change: impl FnOnce(&mut Row)) {
        let before = self.row(site, 0).expect("it is there");
        let mut after = before;
        change(&mut after);
        self.write(site, &[(Some(before), Some(after))]);
    }

    fn insert(&mut self, site: usize, row: Row) {
        self.pass_ms(1_000);
        self.write(site, &[(None, Some(row))]);
    }

    fn delete(&mut self, site: usize) {
        self.pass_ms(1_000);
        self.write(site, &[(self.row(site, 0), None)]);
    }

    /// All that one site has written arrives at another, in one batch.
    fn bring(&mut self, from: usize, to: usize) {
        self.take((from, to), usize::MAX);
    }

    fn losses(&self) -> Vec<(&str, &str, MergeSide, LossCause)> {
        let lost =
            self.conflicts().iter().filter_map(|one| one.merged.as_ref()).flat_map(|account| &account.lost);
        lost.map(|loss| (loss.column.as_str(), loss.value.as_deref().unwrap_or("NULL"), loss.of, loss.cause))
            .collect()
    }
}

#[test]
fn a_change_that_was_made_upon_the_row_is_applied_as_it_is_and_nothing_comes_back() {
    let mut world = World::new(2, &[FIRST]);
    (0..2).for_each(|_| world.update(X, |row| row.n += 1));
    let frames = world.sites[X].frames.len();
    assert_eq!(world.settle(), [Row { n: 1_002, ..FIRST }]);
    assert!(world.conflicts().is_empty() && world.sites[X].frames.len() == frames);
}

#[test]
fn different_columns_both_count_and_the_record_says_who_gave_what() {
    let mut world = World::new(2, &[FIRST]);
    world.update(X, |row| (row.a, row.n) = (2, 1_010));
    world.update(D, |row| (row.b, row.n) = (20, 997));
    assert_eq!(world.settle(), [Row { a: 2, b: 20, n: 1_007, ..FIRST }]);
    let [record] = world.conflicts() else { panic!("{:?}", world.conflicts()) };
    let given = record.merged.iter().flat_map(|account| &account.columns);
    let given: Vec<_> = given.map(|one| (one.column.as_str(), one.from, one.added.as_deref())).collect();
    assert_eq!(
        given,
        [("a", MergeSide::Incoming, None), ("b", MergeSide::Local, None), ("n", MergeSide::Both, Some("10"))]
    );
    assert_eq!((record.verdict, world.losses()), (Verdict::Merged, vec![]));
}

#[test]
fn a_column_has_its_latest_write_though_the_row_has_a_later_one_and_another_node_merges() {
    let mut world = World::new(2, &[FIRST]);
    world.update(X, |row| row.b = 11);
    world.update(D, |row| (row.a, row.b) = (2, 12));
    world.update(X, |row| row.a = 3);
    world.update(D, |row| row.n += 1);
    world.sites[D].fail_over();
    assert_eq!(world.settle(), [Row { a: 3, b: 12, n: 1_001, ..FIRST }]);
    let later = LossCause::LaterWrite;
    assert_eq!(
        world.losses(),
        [("b", "11", MergeSide::Incoming, later), ("a", "2", MergeSide::Local, later)]
    );
}

#[test]
fn a_merged_column_is_as_old_as_its_write_and_not_as_the_merge() {
    for first in [X, Y] {
        let mut world = World::new(3, &[FIRST]);
        world.update(X, |row| row.a = 2);
        world.update(Y, |row| row.a = 3);
        world.update(D, |row| row.n += 1);
        world.bring(first, D);
        world.sites[D].fail_over();
        assert_eq!(world.settle(), [Row { a: 3, n: 1_001, ..FIRST }]);
    }
}

/// Where commits have no fractions of a second, the next change is but one step above.
#[test]
fn a_merged_row_does_not_set_back_what_its_last_writer_has_written_next() {
    for ids in [[1, 2], [2, 1]] {
        for (changes, part_rows) in [(1, 9), (3, 9), (3, 1)] {
            let mut world = World::with_ids(&TABLE.version, &ids, &[FIRST]);
            world.part_rows = part_rows;
            world.update(D, |row| row.b = 20);
            world.pass_ms(1_000);
            let count = |n| Some(Row { n: FIRST.n + n, ..FIRST });
            world.write(X, &Vec::from_iter((0..changes).map(|n| (count(n), count(n + 1)))));
            world.bring(X, D);
            world.update_at_once(X, |row| row.a += 1);
            world.bring(D, X);
            world.update_at_once(X, |row| row.a += 1);
            let row = Row { a: FIRST.a + 2, b: 20, n: FIRST.n + changes, ..FIRST };
            assert_eq!(world.settle(), [row], "ids {ids:?}, {changes} changes in parts of {part_rows}");
        }
    }
}

#[test]
fn changes_of_one_batch_are_merged_singly_where_another_sites_row_came_between() {
    let mut world = World::new(2, &[FIRST]);
    world.update(X, |row| row.n += 1);
    world.update(D, |row| row.n += 10);
    world.bring(D, X);
    world.update(X, |row| row.n += 100);
    world.bring(X, D);
    assert_eq!(world.settle()[0].n, 1_111);
}

#[test]
fn a_row_that_a_merge_leaves_as_it_was_is_sent_all_the_same() {
    let mut world = World::new(2, &[FIRST]);
    world.update(D, |row| (row.a, row.b) = (2, 20));
    world.update(X, |row| row.a = 2);
    assert_eq!(world.settle(), [Row { a: 2, b: 20, ..FIRST }]);
}

#[test]
fn a_merge_does_not_undo_the_delete_that_followed_in_the_same_second() {
    let mut world = World::new(3, &[FIRST]);
    (0..2).for_each(|_| world.update(Y, |row| row.n += 1));
    world.update(X, |row| row.n += 1);
    world.bring(X, D);
    world.bring(Y, D);
    world.write(X, &[(world.row(X, 0), None)]);
    assert_eq!(world.settle(), []);
    assert_eq!(world.conflicts().last().map(|one| one.verdict), Some(Verdict::IncomingWon));
}

#[test]
fn counters_that_all_sites_begin_add_up() {
    let mut world = World::new(3, &[]);
    [D, X, Y].into_iter().for_each(|site| world.insert(site, Row { n: 1, ..FIRST }));
    assert_eq!((world.settle()[0].n, world.losses()), (3, vec![]));
}

#[test]
fn of_two_inserts_the_later_gives_the_columns_whichever_comes_first() {
    for first in [X, Y] {
        let mut world = World::new(3, &[]);
        world.insert(X, Row { a: 2, ..FIRST });
        world.insert(Y, Row { a: 3, ..FIRST });
        world.bring(first, D);
        world.sites[D].fail_over();
        assert_eq!(world.settle(), [Row { a: 3, n: 2_000, ..FIRST }]);
    }
}

#[test]
fn an_update_that_comes_before_its_insert_is_taken_on_credit() {
    let mut world = World::new(3, &[]);
    world.insert(Y, FIRST);
    world.bring(Y, X);
    world.update(X, |row| (row.a, row.n) = (2, 999));
    world.bring(X, D);
    assert_eq!(world.row(D, 0), world.row(X, 0));
    assert_eq!((world.settle(), world.losses()), (vec![Row { a: 2, n: 999, ..FIRST }], vec![]));
}

#[test]
fn a_delete_and_an_insert_that_were_overtaken_take_back_what_was_deleted() {
    let mut world = World::new(3, &[FIRST]);
    world.delete(Y);
    world.insert(Y, Row { n: 5, ..FIRST });
    world.bring(Y, X);
    world.update(X, |row| row.n += 1);
    world.bring(X, D);
    assert_eq!(world.settle()[0].n, 6);
}

#[test]
fn what_is_older_than_a_delete_does_not_reach_the_row_that_came_after() {
    let mut world = World::new(3, &[FIRST]);
    world.update(Y, |row| row.n += 1);
    world.bring(Y, X);
    world.delete(X);
    world.insert(X, Row { n: 5, ..FIRST });
    world.bring(X, D);
    assert_eq!(world.settle()[0].n, 5);
}

#[test]
fn nothing_counts_of_a_transaction_whose_delete_an_insert_has_overtaken() {
    let mut world = World::new(3, &[FIRST]);
    let [once, twice] = [1_001, 1_003].map(|n| Some(Row { n, ..FIRST }));
    world.write(Y, &[(Some(FIRST), once), (once, twice), (twice, None)]);
    world.bring(Y, X);
    world.insert(X, Row { n: 5, ..FIRST });
    world.bring(X, D);
    assert_eq!(world.settle()[0].n, 5);
}

#[test]
fn an_insert_that_overtakes_a_whole_life_of_its_row_is_not_added_to() {
    let mut world = World::new(3, &[]);
    world.insert(Y, FIRST);
    world.delete(Y);
    world.bring(Y, X);
    world.insert(X, Row { n: 5, ..FIRST });
    world.bring(X, D);
    assert_eq!(world.settle()[0].n, 5);
}

#[test]
fn a_credit_ends_with_its_row() {
    let mut world = World::new(3, &[]);
    world.insert(Y, FIRST);
    world.bring(Y, X);
    let changed = Some(Row { a: 2, ..FIRST });
    world.write(X, &[(Some(FIRST), changed), (changed, None)]);
    world.bring(X, D);
    [D, X].into_iter().for_each(|site| world.insert(site, FIRST));
    assert_eq!(world.settle()[0].n, 2_000);
}

#[test]
fn counters_that_begin_again_long_after_a_delete_add_up() {
    let mut world = World::new(3, &[FIRST]);
    world.delete(Y);
    world.age_s(1_500);
    [D, X].into_iter().for_each(|site| world.insert(site, Row { n: 1, ..FIRST }));
    assert_eq!(world.settle()[0].n, 2);
}

#[test]
fn a_row_whose_version_is_forgotten_is_read_and_its_merge_is_not_too_old_elsewhere() {
    let mut world = World::new(3, &[FIRST]);
    world.cut.insert((D, X));
    world.update(D, |row| row.n += 1);
    world.age_s(12_000);
    world.cut.insert((X, D));
    world.update(X, |row| row.n += 10);
    world.age_s(12_000);
    assert_eq!(world.settle()[0].n, 1_011);
}

#[test]
fn the_columns_of_a_unique_key_are_one_value() {
    let innocent = Row { id: 1, p: 1, q: 1, ..FIRST };
    let mut world = World::new(2, &[FIRST, innocent]);
    world.update(D, |row| row.p = 1);
    world.update(X, |row| row.q = 1);
    assert_eq!(world.settle(), [Row { q: 1, ..FIRST }, innocent]);
}

#[test]
fn of_a_batch_only_what_breaks_a_check_is_left_out() {
    let mut world = World::new(2, &[FIRST]);
    world.update(D, |row| row.b = 5);
    world.update(X, |row| row.q = 7);
    world.update(X, |row| (row.a, row.n) = (9, 1_001));
    world.bring(X, D);
    assert_eq!(world.settle(), [Row { q: 7, b: 5, n: 1_001, ..FIRST }]);
    assert_eq!(world.losses(), [("a", "9", MergeSide::Incoming, LossCause::Check)]);
}

#[test]
fn a_sum_goes_as_far_as_its_range() {
    let mut world = World::new(2, &[FIRST]);
    [D, X].into_iter().for_each(|site| world.update(site, |row| row.n -= 600));
    assert_eq!(world.settle()[0].n, 0);
    assert_eq!(world.losses(), [("n", "-200", MergeSide::Incoming, LossCause::Range)]);
}

/// The first mark of a part stays when its rows are taken back: it must not name an eviction that is then left undone.
#[test]
fn a_row_is_evicted_though_another_of_its_part_breaks_a_check() {
    let [loser, winner, checked, last] = [0, 1, 2, 3].map(|id| Row { id, p: id, ..FIRST });
    let mut world = World::new(2, &[loser, winner, checked, last]);
    world.part_rows = 2;
    let update = |before, after| (Some(before), Some(after));
    let (won, kept) = (Row { p: 9, ..winner }, Row { b: 5, ..checked });
    world.write(
        X,
        &[
            update(loser, Row { p: 9, ..loser }),
            update(checked, Row { a: 10, ..checked }),
            (Some(last), None),
        ],
    );
    world.pass_ms(2_000);
    world.write(D, &[update(winner, won), update(checked, kept)]);
    world.bring(X, D);
    assert_eq!(world.settle(), [won, kept]);
}

#[test]
fn a_computed_value_that_a_merged_row_gives_up_is_free() {
    let other = Row { id: 1, p: 1, n: 1_004, ..FIRST };
    let mut world = World::of(&with_computed_key(), 2, &[FIRST, other]);
    world.update(D, |row| row.n += 1);
    let taker = Row { n: 1_001, ..other };
    world.write(X, &[(Some(other), Some(taker))]);
    world.update(X, |row| row.n += 2);
    world.bring(X, D);
    assert_eq!([0, 1].map(|id| world.row(D, id)), [Some(Row { n: 1_003, ..FIRST }), Some(taker)]);
}

#[test]
fn a_row_that_an_earlier_part_wrote_is_evicted_by_its_new_version() {
    let other = Row { id: 1, p: 1, n: 1_004, ..FIRST };
    let mut world = World::of(&with_computed_key(), 2, &[FIRST, other]);
    world.part_rows = 1;
    world.update(D, |row| row.n += 1);
    world.write(
        X,
        &[(Some(other), Some(Row { n: 1_003, ..other })), (Some(FIRST), Some(Row { n: 1_002, ..FIRST }))],
    );
    world.bring(X, D);
    // So the merged row never shows there, and only the eviction tells.
    world.delete(X);
    assert_eq!(world.settle(), []);
}
