//! Tests of batches in which different rows need the same unique value, so that one of them is evicted or
//! postponed.

use std::sync::Arc;

use weft_core::apply::applier::step::{Outcome, RetryCause, Step};
use weft_core::common::stop::StopKind;
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;
use weft_core::common::transaction::{Body, Part};
use weft_core::common::version::Version;
use weft_core::transport::delivery::Delivery;
use weft_core::transport::filter::decide::ConflictRule;
use weft_core::transport::filter::verdict::Verdict;

use super::paths::{USUAL, batch, begun_apart, local, lww};
use super::script::Script;
use super::support::{Builder, Change, Row, key, scn, version};

/// Id, unique value, version time.
fn with_unique(n: u64, changes: &[(Option<u64>, Option<u64>, u64)], time: u64) -> Arc<Delivery> {
    let mut builder = Builder::new(n);
    builder.has_unique = true;
    for &(before, after, id) in changes {
        let row = |unique| Row { id, unique, value: n };
        builder = builder.change(Change::of(before.map(row), after.map(row), version(time), None));
    }
    builder.build()
}

#[test]
fn a_duplicate_begins_again_with_care_and_the_older_holder_is_evicted() {
    let mut script = Script::new(&[9], &[(9, local(3))]).answering("Write", Outcome::DuplicateKey);
    script.holders.insert(5, 9);
    let steps = script.run(lww(&[with_unique(10, &[(None, Some(5), 1)], 8)]));
    let careful = [
        "RollBack",
        "BeginWithGaps",
        "Lock",
        "ReadPosition",
        "AwaitLedger",
        "ReadRows",
        "WriteMark",
        "Write",
        "ReadPosition",
        "AwaitLedger",
        "RecordConflicts",
        "Commit",
        "Done",
    ];
    assert_eq!(steps, [&USUAL[..6], &careful[..]].concat());
    assert_eq!(script.writes[1..], ["delete holder for 1=10", "insert 1=10"]);
    let eviction = &script.marks[1].evictions[0];
    assert_eq!((eviction.key, eviction.version), (key(9), local(3).evicted()));
    assert!(eviction.events.is_empty(), "its delete is in the target's own binlog");
    assert_eq!(script.verdicts, [Verdict::LocalEvicted]);
}

#[test]
fn an_incoming_row_older_than_the_holder_of_its_value_is_evicted_everywhere() {
    let mut script = Script::new(&[9], &[(9, local(30))]).answering("Write", Outcome::DuplicateKey);
    script.holders.insert(5, 9);
    script.run(lww(&[with_unique(10, &[(None, Some(5), 1)], 8)]));
    assert_eq!(script.writes.len(), 1, "only the first try");
    let eviction = &script.marks[1].evictions[0];
    assert_eq!((eviction.key, eviction.version), (key(1), version(8).evicted()));
    assert!(!eviction.events.is_empty(), "it was never here: the mark carries its delete");
    assert_eq!(script.verdicts, [Verdict::IncomingEvicted]);
    assert_eq!(script.report().rows_applied, 0);
}

/// The target's clock was days ahead when the batch began, and the batch waited for locks until long after that was put
/// right. The row was evicted with a version from the future, and stayed away whatever was done to it.
#[test]
fn an_eviction_is_as_old_as_the_ledger_says_when_it_is_decided() {
    let (day, now) = (86_400_000_000, 40);
    let mut script = Script::new(&[9], &[(9, local(3))]).answering("Write", Outcome::DuplicateKey);
    script.holders.insert(5, 9);
    (script.ledger.2, script.floor_then) = (Micros(12 * day), Some(Micros(now)));
    script.run(lww(&[with_unique(10, &[(None, Some(5), 1)], 80)]));
    assert_eq!(script.marks[1].evictions[0].version, local(now).evicted());
}

#[test]
fn a_value_that_its_holder_gives_up_earlier_in_the_batch_is_no_conflict() {
    let mut script = Script::new(&[9], &[]).answering("Write", Outcome::DuplicateKey);
    script.holders.insert(5, 9);
    let batch = [with_unique(10, &[(Some(5), Some(6), 9)], 8), with_unique(20, &[(None, Some(5), 1)], 8)];
    script.run(lww(&batch));
    assert_eq!(script.writes[2..], ["update 9=10", "insert 1=20"], "unfolded, in order");
    assert!(script.marks[1].evictions.is_empty());
    assert!(script.verdicts.is_empty());
}

/// What a transaction makes of one row: unique values, one after the other.
fn row_through(n: u64, id: u64, values: &[u64], time: u64, base: Option<Version>) -> Arc<Delivery> {
    let mut builder = Builder::new(n);
    builder.has_unique = true;
    let (mut before, mut base) = (None, base);
    for &unique in values {
        let after = Row { id, unique, value: n + unique };
        builder = builder.change(Change::of(before, Some(after), version(time), base));
        (before, base) = (Some(after), Some(version(time)));
    }
    builder.build()
}

/// One site inserted a row with the value 5 and gave it 6 in the same transaction; the other site took the 5 later,
/// while the link was cut. The first row was evicted everywhere, for a value that it never had for anyone.
#[test]
fn a_value_that_a_row_had_within_its_transaction_is_in_nobodys_way() {
    for holder_time in [3, 30] {
        let mut script =
            Script::new(&[9], &[(9, local(holder_time))]).answering("Write", Outcome::DuplicateKey);
        script.holders.insert(5, 9);
        script.run(lww(&[row_through(10, 1, &[5, 6], 8, None)]));
        assert_eq!(script.writes[2..], ["insert 1=16"]);
        assert!(script.marks[1].evictions.is_empty() && script.verdicts.is_empty());
        assert_eq!(script.marks[1].named[0].keys, [key(1)]);
    }
}

/// The same in two transactions that arrive together: the older holder of the 5 was evicted, although nobody had the
/// value in the end.
#[test]
fn a_value_that_a_later_transaction_of_the_batch_gives_up_is_in_nobodys_way() {
    let mut script = Script::new(&[9], &[(9, local(3))]).answering("Write", Outcome::DuplicateKey);
    script.holders.insert(5, 9);
    let gives_up = {
        let row = |unique, value| Row { id: 1, unique, value };
        let mut builder = Builder::new(20);
        builder.has_unique = true;
        builder.change(Change::of(Some(row(5, 15)), Some(row(6, 26)), version(9), Some(version(8)))).build()
    };
    script.run(lww(&[row_through(10, 1, &[5], 8, None), gives_up]));
    assert_eq!(script.writes[2..], ["insert 1=26"]);
    assert!(script.marks[1].evictions.is_empty() && script.verdicts.is_empty());
}

/// Both sites keep it in their logs: the one that evicted the row, and the one that never had it.
#[test]
fn a_row_that_was_evicted_on_its_way_is_recorded_with_the_row_that_has_its_value() {
    let mut script = Script::new(&[9], &[(9, local(30))]).answering("Write", Outcome::DuplicateKey);
    script.holders.insert(5, 9);
    script.run(lww(&[row_through(10, 1, &[5], 8, None), evicting(Row { id: 1, unique: 5, value: 15 }, 8)]));
    assert_eq!(script.verdicts, [Verdict::IncomingEvicted]);
    assert_eq!(script.marks[1].named[0].version, version(8).evicted());
    assert!(script.marks[1].evictions.is_empty());
}

/// What a site says that evicted a row of the version `time`.
fn evicting(row: Row, time: u64) -> Arc<Delivery> {
    let mut change = Change::of(Some(row), None, version(time).evicted(), Some(version(time)));
    change.evict = true;
    let mut builder = Builder::new(20);
    builder.has_unique = true;
    builder.change(change).build()
}

/// A site that had been offline got the newer row and the eviction of its own row in one batch. No duplicate
/// key occurred, so its row was deleted without a conflict record.
#[test]
fn a_row_that_another_site_evicted_is_recorded_where_it_was() {
    let (held, elsewhere) = (Row { id: 9, unique: 5, value: 1 }, Row { id: 8, unique: 6, value: 1 });
    for answer in [Outcome::Ok, Outcome::DuplicateKey] {
        let mut script = Script::new(&[8, 9], &[(8, version(3)), (9, version(3))]).answering("Write", answer);
        script.holders.extend([(5, 9), (6, 8)]);
        script.run(lww(&[row_through(10, 1, &[5], 8, None), evicting(held, 3), evicting(elsewhere, 3)]));
        assert_eq!(script.verdicts, [Verdict::LocalEvicted; 2]);
        assert_eq!(script.incoming, [Some(1), None], "the row that has the value now, where it came along");
    }
}

#[test]
fn before_a_row_is_evicted_a_batch_may_ask_for_what_comes_behind_it() {
    let contested = |holder: u64| {
        let mut script = Script::new(&[9], &[(9, local(3))]).answering("Write", Outcome::DuplicateKey);
        script.holders.insert(holder, 9);
        script.run(lww(&[row_through(10, 1, &[5], 8, None)]).asking_for_more());
        script.last
    };
    assert!(matches!(contested(5), Some(Step::Retry(RetryCause::Contested))));
    assert!(matches!(contested(6), Some(Step::Done(_))), "nobody would have to go");
}

#[test]
fn rows_that_take_each_others_values_are_written_without_meeting() {
    let mut script = Script::new(&[1, 2, 3], &[]).answering("Write", Outcome::DuplicateKey);
    script.holders.extend([(11, 1), (12, 2), (13, 3)]);
    let ring = [(Some(11), Some(12), 1), (Some(12), Some(13), 2), (Some(13), Some(11), 3)];
    script.run(lww(&[with_unique(10, &ring, 8)]));
    assert_eq!(script.writes[3..], ["delete 1=10", "update 3=10", "update 2=10", "insert 1=10"]);
    assert!(script.marks[1].evictions.is_empty());
    assert_eq!(script.report().rows_adjusted, 0);
}

/// The delivery as one of so many parts of a large transaction.
fn part_of(parts: u32, index: u32, delivery: Arc<Delivery>) -> Arc<Delivery> {
    let mut delivery = Arc::into_inner(delivery).expect("nobody else has it");
    delivery.transaction.header.scn.row = index * 10;
    let Body::Rows(rows) = &mut delivery.transaction.header.body else { panic!("it has rows") };
    rows.part = Some(Part { index, last: index + 1 == parts });
    Arc::new(delivery)
}

#[test]
fn a_value_that_a_later_part_of_its_transaction_gives_up_is_in_nobodys_way() {
    let in_part = |index, delivery| part_of(2, index, delivery);
    // What the last part does to the row; what is written, and who is evicted.
    let gives_up = || {
        let row = |unique, value| Row { id: 1, unique, value };
        let mut builder = Builder::new(10);
        builder.has_unique = true;
        builder.change(Change::of(Some(row(5, 15)), Some(row(6, 16)), version(8), Some(version(8)))).build()
    };
    let other = || row_through(10, 2, &[7], 8, None);
    for (last, written, evicted) in [
        (gives_up(), vec!["insert 1=16"], vec![]),
        (other(), vec!["delete holder for 1=15", "insert 1=15", "insert 2=17"], vec![key(9)]),
    ] {
        let mut script = Script::new(&[9], &[(9, local(3))]).answering("Write", Outcome::DuplicateKey);
        script.holders.insert(5, 9);
        script.parts.push(in_part(1, last));
        script.run(lww(&[in_part(0, row_through(10, 1, &[5], 8, None))]));
        assert_eq!(script.writes[1..], written);
        let evictions = script.marks.iter().flat_map(|mark| &mark.evictions);
        assert_eq!(evictions.map(|eviction| eviction.key).collect::<Vec<_>>(), evicted);
        assert_eq!(script.report().rows_applied, 2);
    }
}

#[test]
fn a_duplicate_on_the_careful_way_is_a_race_until_it_has_happened_too_often() {
    let twice = || {
        Script::new(&[], &[])
            .answering("Write", Outcome::DuplicateKey)
            .answering("Write", Outcome::DuplicateKey)
    };
    let insert = || [with_unique(10, &[(None, Some(5), 1)], 8)];
    let mut script = twice();
    let steps = script.run(lww(&insert()));
    assert_eq!(steps[steps.len() - 3..], ["Write", "RollBack", "Retry"]);
    assert!(matches!(script.last, Some(Step::Retry(RetryCause::Raced))));
    let mut script = twice();
    script.run(lww(&insert()).after_races(10));
    assert_eq!((script.stop().kind, script.stop().scn), (StopKind::DoesNotFit, Some(scn(10))));
}

/// The row was postponed in the first part and written in the second: the last one must not bring its old state back.
#[test]
fn a_row_that_waited_for_a_later_part_ends_as_its_newest_change_left_it() {
    let in_part = |index, delivery| part_of(3, index, delivery);
    let row = |unique, value| Row { id: 1, unique, value };
    let mut builder = Builder::new(10);
    builder.has_unique = true;
    let gives_up =
        builder.change(Change::of(Some(row(5, 15)), Some(row(6, 16)), version(8), Some(version(8)))).build();
    let mut script = Script::new(&[9], &[(9, local(3))]).answering("Write", Outcome::DuplicateKey);
    script.holders.insert(5, 9);
    script.parts.extend([in_part(1, gives_up), in_part(2, row_through(10, 2, &[7], 8, None))]);
    script.run(lww(&[in_part(0, row_through(10, 1, &[5], 8, None))]));
    assert!(!script.writes[1..].iter().any(|write| write.ends_with("1=15")), "{:?}", script.writes);
    assert!(script.marks.iter().all(|mark| mark.evictions.is_empty()));
    assert_eq!(script.report().rows_applied, 3);
}

/// An eviction that came before the last part, beside a duplicate, took its row without a record. One that was written in a gap was
/// then in no log at all.
#[test]
fn what_another_site_evicted_is_on_record_once_in_whichever_part_it_comes() {
    let row = |id, unique| Row { id, unique, value: 1 };
    let insert = |id, unique| Change::of(None, Some(row(id, unique)), version(8), None);
    let evict = |id, unique, time| {
        let (evicted, base) = (version(time).evicted(), Some(version(time)));
        let mut change = Change::of(Some(row(id, unique)), None, evicted, base);
        change.evict = true;
        change
    };
    let again = Change::of(None, Some(row(8, 5)), version(8), Some(version(3).evicted()));
    // Row 8 has the 6 here. Row 9 has the 5, so that who wants it waits for the last part.
    let (here, incoming) = (Verdict::LocalEvicted, Verdict::IncomingEvicted);
    for (case, first, last, on_record) in [
        ("alone", vec![evict(8, 6, 3)], None, vec![here]),
        ("beside a row that waits", vec![evict(8, 6, 3), insert(1, 5)], None, vec![here; 2]),
        ("of a row that comes again, and waits", vec![evict(8, 6, 3), again], None, vec![here; 2]),
        ("on its way", vec![insert(1, 5), evict(1, 5, 8)], None, vec![incoming]),
        ("while it waits", vec![insert(1, 5)], Some(evict(1, 5, 8)), vec![incoming]),
    ] {
        let part = |index, changes: Vec<Change>| {
            let mut builder = Builder::new(10);
            builder.has_unique = true;
            part_of(2, index, changes.into_iter().fold(builder, Builder::change).build())
        };
        let mut script =
            Script::new(&[8, 9], &[(8, version(3)), (9, local(3))]).answering("Write", Outcome::DuplicateKey);
        script.holders.extend([(5, 9), (6, 8)]);
        script.parts.push(part(1, last.into_iter().chain([insert(2, 7)]).collect()));
        script.run(lww(&[part(0, first.into_iter().chain([insert(3, 8)]).collect())]));
        assert_eq!(script.verdicts, on_record, "{case}");
    }
}

/// Only a row's first change in a transaction shows that it met another. Where that waited for a unique value, and a later one took
/// its place, the write that it replaced was on no record.
#[test]
fn what_a_row_replaces_is_on_record_once_in_whichever_part_it_is_written() {
    // The values that row 1 goes through in each part; another row has the 5.
    let cuts: [&[&[u64]]; 7] = [
        &[&[5], &[]],
        &[&[5], &[6]],
        &[&[5], &[6], &[]],
        &[&[5], &[], &[6]],
        &[&[5], &[5], &[6]],
        &[&[4, 5], &[]],
        &[&[4, 5], &[6], &[]],
    ];
    // Or the row was there when the channel began, and has no version.
    for (cut, has_version) in cuts.into_iter().flat_map(|cut| [(cut, true), (cut, false)]) {
        let (mut before, mut parts) = (None, Vec::new());
        for (index, values) in (0..).zip(cut) {
            let mut builder =
                Builder::new(10).insert(Row { id: 20 + index, unique: 20 + index, value: 0 }, 8);
            builder.has_unique = true;
            for &unique in *values {
                let after = Row { id: 1, unique, value: 10 * index + unique };
                builder =
                    builder.change(Change::of(before, Some(after), version(8), before.map(|_| version(8))));
                before = Some(after);
            }
            parts.push(part_of(cut.len() as u32, index as u32, builder.build()));
        }
        let known = [(9, local(3)), (1, local(4))];
        let mut script = Script::new(&[1, 9], &known[..1 + usize::from(has_version)])
            .answering("Write", Outcome::DuplicateKey);
        script.holders.insert(5, 9);
        script.parts = parts.split_off(1);
        script.run(begun_apart(&parts));

        let won = script.verdicts.iter().filter(|verdict| **verdict == Verdict::IncomingWon);
        assert_eq!(won.count(), 1, "{cut:?} {has_version}");
        let last = script.writes.iter().rfind(|write| write.contains(" 1="));
        assert_eq!(last, before.map(|row| format!("update 1={}", row.value)).as_ref(), "{cut:?}");
        let changes = cut.iter().map(|values| 1 + values.len() as u64);
        assert_eq!(script.report().rows_applied, changes.sum::<u64>(), "{cut:?}");
    }
}

/// The eviction was taken for its record, though that has the other row.
#[test]
fn a_row_without_a_version_is_on_record_though_what_replaces_it_meets_another_in_a_value() {
    for (holder_time, eviction) in [(3, Verdict::LocalEvicted), (30, Verdict::IncomingEvicted)] {
        let mut script =
            Script::new(&[1, 9], &[(9, local(holder_time))]).answering("Write", Outcome::DuplicateKey);
        script.holders.insert(5, 9);
        script.run(begun_apart(&[row_through(10, 1, &[5], 8, None)]));
        assert_eq!(script.verdicts, [eviction, Verdict::IncomingWon]);
    }
}

#[test]
fn one_way_a_holder_is_evicted_on_record_but_only_in_a_table_that_is_to_be_compared() {
    let run = |table| {
        let mut script = Script::new(&[9], &[]);
        script.answers = vec![("Write", Outcome::DuplicateKey); 2];
        script.holders.insert(5, 9);
        let apply = batch(ConflictRule::None, &[with_unique(10, &[(None, Some(5), 1)], 8)]).after_races(10);
        script.run(apply.over_stale([TableName::new("shop", table)].into_iter().collect()));
        script
    };
    let stale = run("t");
    assert_eq!(stale.writes[2..], ["delete holder for 1=10", "insert 1=10"]);
    assert_eq!(stale.report().conflicts, [(Verdict::LocalEvicted, 1)]);
    assert_eq!(run("other").stop().kind, StopKind::DoesNotFit);
}

/// Each row was compared only with the one before it. When the second was evicted, the first and the third
/// were both written, and the direction stopped.
#[test]
fn of_three_rows_of_a_batch_that_want_one_value_the_newest_alone_is_written() {
    for (times, stays) in [([9, 7, 8], 1), ([9, 8, 7], 1), ([7, 9, 8], 2), ([8, 7, 9], 3), ([7, 8, 9], 3)] {
        let rows = (1..).zip(times).map(|(id, time)| with_unique(10 + id, &[(None, Some(5), id)], time));
        let mut script = Script::new(&[], &[]).answering("Write", Outcome::DuplicateKey);
        script.run(lww(&Vec::from_iter(rows)));
        assert_eq!(script.writes[3..], [format!("insert {stays}={}", 10 + stays)], "{times:?}");
        assert_eq!(script.verdicts, [Verdict::IncomingEvicted; 2], "{times:?}");
    }
}
