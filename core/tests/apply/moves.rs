//! Tests of primary key changes in a one-way channel. The target must be able to move the values of its extra
//! columns from the old key to the new one.

use std::collections::BTreeMap;

use weft_core::transport::filter::decide::ConflictRule;

use super::paths::{batch, row};
use super::script::Script;
use super::support::{Builder, Change, version};

/// What is written for changes from one key to another, 0 for none; the value of each is its number.
fn writes(changes: &[(u64, u64)]) -> Vec<String> {
    let mut built = Builder::new(10);
    for (value, &(from, to)) in (1..).zip(changes) {
        let [before, after] = [from, to].map(|id| (id != 0).then(|| row(id, value)));
        built = built.change(Change::of(before, after, version(8), None));
    }
    let mut script = Script::new(&[1, 2, 3], &[]);
    script.run(batch(ConflictRule::None, &[built.build()]));
    script.writes
}

#[test]
fn moves_that_meet_no_other_change_are_written_together() {
    assert_eq!(writes(&[(1, 11), (2, 12)]), ["delete 1=1", "delete 2=2", "insert 11=1", "insert 12=2"]);
}

#[test]
fn a_move_is_not_folded_with_other_changes_of_its_keys() {
    assert_eq!(writes(&[(1, 11), (0, 1)]), ["delete 1=1", "insert 11=1", "insert 1=2"]);
    assert_eq!(writes(&[(1, 11), (11, 11)]), ["delete 1=1", "insert 11=1", "update 11=2"]);
    assert_eq!(writes(&[(2, 0), (1, 2)]), ["delete 2=1", "delete 1=2", "insert 2=2"]);
    assert_eq!(writes(&[(2, 4), (1, 2)]), ["delete 2=1", "insert 4=1", "delete 1=2", "insert 2=2"]);
}

#[test]
fn rows_beside_a_move_are_folded_as_ever() {
    let expected = ["update 3=4", "delete 1=2", "insert 11=2", "insert 1=3"];
    assert_eq!(writes(&[(3, 3), (1, 11), (0, 1), (3, 3)]), expected);
}

/// By key, the key that its row had at first; None: it is new.
type Origins = BTreeMap<u64, Option<u64>>;

/// Follows the rows through the writes, as a target does.
fn origins_at_target(mut rows: Origins, changes: &[(u64, u64)]) -> Origins {
    let mut under_way: BTreeMap<usize, Option<u64>> = BTreeMap::new();
    for write in writes(changes) {
        let [verb, key, number] = write.split([' ', '=']).collect::<Vec<_>>()[..] else { panic!("{write}") };
        let (key, number): (u64, usize) = (key.parse().expect("a key"), number.parse().expect("a number"));
        let is_move = matches!(changes[number - 1], (from @ 1.., to @ 1..) if from != to);
        match verb {
            "delete" => {
                under_way.extend(rows.remove(&key).filter(|_| is_move).map(|origin| (number, origin)))
            }
            "insert" => {
                assert_eq!(rows.insert(key, under_way.remove(&number).flatten()), None, "{changes:?}")
            }
            _ => assert!(rows.contains_key(&key), "{changes:?}"),
        }
    }
    rows
}

#[test]
fn every_row_can_be_followed_through_any_five_changes() {
    let first: Origins = [(1, Some(1)), (2, Some(2))].into();
    let mut histories = vec![(Vec::new(), first.clone())];
    while let Some((changes, rows)) = histories.pop() {
        for (from, to) in (0..4).flat_map(|from| (0..4).map(move |to| (from, to))).skip(1) {
            let (mut rows, changes) = (rows.clone(), [&changes[..], &[(from, to)]].concat());
            let origin = if from == 0 { Some(None) } else { rows.remove(&from) };
            if origin.is_none_or(|origin| to != 0 && rows.insert(to, origin).is_some()) {
                continue;
            }
            let at_target = origins_at_target(first.clone(), &changes);
            assert!(at_target.keys().eq(rows.keys()), "{changes:?}");
            for (key, origin) in &rows {
                // A delete and an insert of one key may be written as an update.
                let replaces = origin.is_none() && !rows.values().any(|other| *other == Some(*key));
                assert!(at_target[key] == *origin || replaces && at_target[key] == Some(*key), "{changes:?}");
            }
            if changes.len() < 5 {
                histories.push((changes, rows));
            }
        }
    }
}
