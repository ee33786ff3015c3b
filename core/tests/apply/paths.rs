//! Tests the sequence of steps for each path that a batch can take, against a scripted target.

use std::sync::Arc;

use weft_core::apply::applier::batch::{Apply, ApplyConfig, Batcher, MarkBase, row_events};
use weft_core::apply::applier::merge::Merging;
use weft_core::apply::applier::step::{Found, Outcome, RetryCause, Step};
use weft_core::capture::mark::ScnRange;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::{LogPosition, Scn};
use weft_core::common::stop::{Stop, StopCode, StopKind};
use weft_core::common::time::Micros;
use weft_core::common::transaction::Part;
use weft_core::common::version::Version;
use weft_core::transport::channel::runs::ShardRuns;
use weft_core::transport::delivery::Delivery;
use weft_core::transport::filter::decide::ConflictRule;
use weft_core::transport::filter::verdict::Verdict;

use super::script::Script;
use super::support::{Builder, Change, Row, SOURCE, TARGET, key, scn, unit, version};

pub fn row(id: u64, value: u64) -> Row {
    Row { id, unique: 0, value }
}

pub fn local(time: u64) -> Version {
    Version::new(Micros(time), TARGET)
}

pub fn batch(rule: ConflictRule, deliveries: &[Arc<Delivery>]) -> Apply {
    batch_of(config(rule, false), deliveries)
}

pub fn config(rule: ConflictRule, passes_on: bool) -> ApplyConfig {
    ApplyConfig {
        rule,
        names_versions: false,
        source: SOURCE,
        target: TARGET,
        began_with_different_rows: false,
        decides: false,
        merging: Merging::No,
        passes_on,
        row_events: |delivery, _, image, _| Ok(delivery.transaction.bytes(image).to_vec()),
    }
}

fn batch_of(config: ApplyConfig, deliveries: &[Arc<Delivery>]) -> Apply {
    let base = MarkBase { watermark: scn(1), watermark_time: Micros(1), runs: ShardRuns::default() };
    let units: Vec<_> =
        deliveries.iter().zip(0..).map(|(delivery, sequence)| unit(delivery, sequence)).collect();
    Apply::new(Batcher::new(config).batch(units), base)
}

/// A batch for a target that relays changes.
pub fn relaying(deliveries: &[Arc<Delivery>]) -> Apply {
    batch_of(config(ConflictRule::LastWriteWins, true), deliveries)
}

/// A batch between sites that started with different rows.
pub fn begun_apart(deliveries: &[Arc<Delivery>]) -> Apply {
    batch_of(
        ApplyConfig { began_with_different_rows: true, ..config(ConflictRule::LastWriteWins, false) },
        deliveries,
    )
}

/// A batch for a target that runs the conflict resolver.
pub fn deciding(deliveries: &[Arc<Delivery>]) -> Apply {
    batch_of(ApplyConfig { decides: true, ..config(ConflictRule::LastWriteWins, false) }, deliveries)
}

pub fn lww(deliveries: &[Arc<Delivery>]) -> Apply {
    batch(ConflictRule::LastWriteWins, deliveries)
}

pub fn update(n: u64, id: u64, time: u64, base: Option<Version>) -> Arc<Delivery> {
    Builder::new(n).change(Change::of(Some(row(id, 0)), Some(row(id, n)), version(time), base)).build()
}

pub fn delete(n: u64, id: u64, time: u64, base: Option<Version>) -> Arc<Delivery> {
    Builder::new(n).change(Change::of(Some(row(id, 0)), None, version(time), base)).build()
}

pub const USUAL: [&str; 7] = ["Begin", "Lock", "ReadPosition", "AwaitLedger", "WriteMark", "Write", "Commit"];

#[test]
fn a_change_that_follows_what_is_there_is_locked_fenced_decided_named_and_written() {
    let mut script = Script::new(&[1], &[(1, version(5))]);
    let steps = script.run(lww(&[update(10, 1, 8, Some(version(5)))]));
    assert_eq!(steps, [&USUAL[..], &["Done"]].concat());
    assert_eq!(script.writes, ["update 1=10"]);
    let mark = &script.marks[0];
    assert_eq!((mark.source, mark.watermark), (SOURCE, scn(1)));
    assert_eq!(mark.runs, [ScnRange { first: scn(10), last: scn(10) }]);
    assert_eq!((mark.named[0].version, &mark.named[0].keys[..]), (version(8), &[key(1)][..]));
    assert_eq!(script.report().rows_applied, 1);
}

#[test]
fn a_conflict_is_read_before_the_write_and_recorded_with_it() {
    let mut script = Script::new(&[1], &[(1, local(6))]);
    let steps = script.run(lww(&[update(10, 1, 8, Some(version(5)))]));
    let expected = [&USUAL[..4], &["ReadRows"], &USUAL[4..6], &["RecordConflicts", "Commit", "Done"]];
    assert_eq!(steps, expected.concat());
    assert_eq!(script.verdicts, [Verdict::IncomingWon]);
    assert_eq!(script.report().conflicts, [(Verdict::IncomingWon, 1)]);
}

/// The change had no base, because its site's ledger had forgotten it or it was read from the source again. A
/// rule took the target's row for a conflicting one, and restored it.
#[test]
fn a_change_without_a_base_has_met_nobody_where_the_row_is_as_it_found_it() {
    for (here, base, alike, verdicts) in [
        (local(6), None, true, vec![]),
        (local(6), None, false, vec![Verdict::IncomingWon]),
        (local(6), Some(version(5)), true, vec![Verdict::IncomingWon]),
        (local(9), None, true, vec![Verdict::LocalWon]),
    ] {
        let mut script = Script::new(&[1], &[(1, here)]);
        script.alike = alike;
        script.run(lww(&[update(10, 1, 8, base)]));
        assert_eq!(script.verdicts, verdicts, "{here:?} {base:?} {alike}");
        assert_eq!(script.report().conflicts.len(), verdicts.len());
    }
}

/// Two sites gave their new rows the same number: two different rows, of which one is lost.
#[test]
fn a_conflict_of_two_inserts_is_told_from_one_of_changes() {
    let insert = |base| Builder::new(10).change(Change::of(None, Some(row(1, 3)), version(8), base)).build();
    let told = |change: Arc<Delivery>| {
        let mut script = Script::new(&[1], &[(1, local(6))]);
        script.run(lww(&[change]));
        script.both_inserted
    };
    assert_eq!(told(insert(None)), [true]);
    assert_eq!(told(insert(Some(version(5)))), [false], "its origin had deleted the row that it knew");
    assert_eq!(told(update(10, 1, 8, None)), [false], "nobody had changed the row since the channel began");
}

/// MySQL logs a REPLACE that meets a row's unique value as an update that moves that row: values go from key to key, though
/// no row changed its own. Of the last states alone, one met the value that another was still to give up.
#[test]
fn rows_that_move_with_their_unique_values_are_written_in_order() {
    let at = |id, unique| Some(Row { id, unique, value: unique });
    let mut moves = Builder::new(10);
    moves.has_unique = true;
    for (from, to) in [(at(1, 5), at(9, 5)), (at(2, 6), at(1, 6)), (at(9, 5), at(2, 5))] {
        moves = moves.change(Change::of(from, to, version(8), None));
    }
    let mut script = Script::new(&[1, 2], &[]);
    script.run(batch(ConflictRule::None, &[moves.build()]));
    let expected = ["delete 1=5", "insert 9=5", "delete 2=6", "insert 1=6", "delete 9=5", "insert 2=5"];
    assert_eq!(script.writes, expected);
}

#[test]
fn a_batch_of_repeats_writes_nothing_at_all() {
    let mut script = Script::new(&[1], &[(1, version(8))]);
    let steps = script.run(lww(&[update(10, 1, 8, Some(version(5)))]));
    assert_eq!(steps, [&USUAL[..4], &["RollBack", "Done"]].concat());
    let report = script.report();
    assert_eq!((report.rows_applied, report.rows_skipped), (0, 1));
    assert_eq!(report.runs, [ScnRange { first: scn(10), last: scn(10) }], "applied all the same");
}

#[test]
fn a_batch_that_only_loses_writes_its_conflicts_under_a_mark() {
    let mut script = Script::new(&[1], &[(1, local(9))]);
    let steps = script.run(lww(&[update(10, 1, 8, Some(version(5)))]));
    let expected = [&USUAL[..4], &["ReadRows", "WriteMark", "RecordConflicts", "Commit", "Done"]];
    assert_eq!(steps, expected.concat());
    assert_eq!(script.verdicts, [Verdict::LocalWon]);
    assert!(script.marks[0].named.is_empty());
}

#[test]
fn a_delete_that_finds_no_row_begins_again_under_gap_locks_and_is_named() {
    let mut script = Script::new(&[], &[(1, version(5))]);
    let steps = script.run(lww(&[delete(10, 1, 8, Some(version(5)))]));
    let again = ["BeginWithGaps", "Lock", "ReadPosition", "AwaitLedger", "WriteMark", "Commit", "Done"];
    assert_eq!(steps, [&["Begin", "Lock", "RollBack"], &again[..]].concat());
    assert_eq!(script.marks[0].named[0].keys, [key(1)], "it leaves no row event but has a version");
    assert_eq!(script.report().rows_adjusted, 1);
}

#[test]
fn where_rows_are_passed_on_the_mark_carries_what_may_leave_no_event() {
    let carried = |there: &[u64], ledger: &[(u64, Version)], deliveries: &[Arc<Delivery>]| {
        let mut script = Script::new(there, ledger);
        script.run(relaying(deliveries));
        let carried = script.marks.iter().flat_map(|mark| &mark.carried);
        carried.map(|one| (one.key, one.version)).collect::<Vec<_>>()
    };
    let follows = update(10, 1, 8, Some(version(5)));
    let nothing: [(KeyHash, Version); 0] = [];
    assert_eq!(
        carried(&[1], &[(1, version(5))], std::slice::from_ref(&follows)),
        nothing,
        "it changes the row"
    );
    let one = [(key(1), version(8))];
    assert_eq!(carried(&[1], &[(1, local(6))], &[follows]), one, "another row may be what it becomes");
    assert_eq!(carried(&[1], &[], &[update(10, 1, 8, None)]), one, "nobody knows what the row was");
    let twice = [update(10, 1, 7, Some(version(5))), update(11, 1, 8, Some(version(7)))];
    assert_eq!(carried(&[1], &[(1, version(5))], &twice), one, "folded, they may undo each other");
    assert_eq!(carried(&[], &[(1, version(5))], &[delete(10, 1, 8, Some(version(5)))]), one);
    assert_eq!(carried(&[1], &[(1, local(6))], &[delete(10, 1, 8, Some(version(5)))]), nothing);
    assert_eq!(carried(&[], &[], &[Builder::new(10).insert(row(1, 1), 8).build()]), nothing);
}

#[test]
fn where_values_are_converted_any_update_may_leave_no_event_and_the_mark_carries_it() {
    let carried = |found| {
        let mut script = Script::new(&[1], &[(1, version(5))]);
        script = script.answering("Lock", Outcome::Locked(vec![found]));
        script.run(relaying(&[update(10, 1, 8, Some(version(5)))]));
        script.marks.iter().map(|mark| mark.carried.len()).sum::<usize>()
    };
    assert_eq!((carried(Found::Yes), carried(Found::Converted)), (0, 1));
}

/// A real row would have failed in capture already. The images of these tests are not binlog events.
#[test]
fn a_row_that_cannot_be_read_stops_as_one_that_can_be_skipped() {
    let config = ApplyConfig { row_events, ..config(ConflictRule::LastWriteWins, true) };
    let mut script = Script::new(&[], &[]);
    script.run(batch_of(config, &[delete(10, 1, 8, None)]));
    let stop = script.stop();
    assert_eq!((stop.scn, stop.kind), (Some(Scn { row: 1, ..scn(10) }), StopKind::DoesNotFit));
    assert_eq!(stop.reason.code, StopCode::RowUnreadable);
    assert!(script.marks.is_empty() && script.writes.is_empty());
}

/// The row was evicted by two sites at once, each of which got the other's: named once more, it would go
/// back and forth between them for ever.
#[test]
fn a_row_that_is_gone_with_this_version_is_not_named_again() {
    let gone = version(8).evicted();
    let evict = Builder::new(10).change(Change::of(Some(row(1, 0)), None, gone, Some(gone))).build();
    let mut script = Script::new(&[], &[(1, gone)]);
    let steps = script.run(relaying(&[evict]));
    assert_eq!(steps.last(), Some(&"Done"));
    assert!(script.marks.is_empty(), "{:?}", script.marks);
}

/// The change's site had been removed, so its route was unknown and its changes came back. Each state of the
/// row was logged, went to the other sites and came back again, for ever.
#[test]
fn of_a_transaction_that_comes_again_only_the_end_is_written_and_nothing_is_carried() {
    let (known, before) = (version(8), Some(version(5)));
    let state = |unique| Some(Row { id: 1, unique, value: unique });
    let mut again = Builder::new(10);
    again.has_unique = true;
    for (from, base) in [(4, before), (5, Some(known)), (6, Some(known))] {
        again = again.change(Change::of(state(from), state(from + 1), known, base));
    }
    let mut script = Script::new(&[1], &[(1, known)]);
    script.run(relaying(&[again.build()]));
    assert_eq!(script.writes, ["update 1=7"]);
    assert!(script.marks.iter().all(|mark| mark.carried.is_empty()));
}

/// The same in parts, of which none knows whether it has a row's last state.
#[test]
fn of_a_large_transaction_that_comes_again_nothing_is_written() {
    let known = version(8);
    let state = |value| Some(row(1, value));
    let part = |index: u32| {
        let (from, base) = (u64::from(index) + 4, if index == 0 { version(5) } else { known });
        let change = Change::of(state(from), state(from + 1), known, Some(base));
        let mut builder = Builder::new(10).change(change);
        (builder.scn.row, builder.part) = (index, Some(Part { index, last: index == 2 }));
        builder.build()
    };
    for (had, writes) in [(known, &[][..]), (version(5), &["update 1=5", "update 1=6", "update 1=7"])] {
        let mut script = Script::new(&[1], &[(1, had)]);
        script.parts.extend([part(1), part(2)]);
        script.run(lww(&[part(0)]));
        assert_eq!(script.writes, writes);
    }
}

#[test]
fn a_row_that_came_and_went_before_the_insert_is_noticed_by_a_second_look() {
    let insert = || Builder::new(10).insert(row(1, 1), 8).build();
    let mut script = Script::new(&[], &[]);
    let steps = script.run(lww(&[insert()]));
    let looks = ["ReadPosition", "AwaitLedger", "Commit", "Done"];
    assert_eq!(steps, [&USUAL[..6], &looks[..]].concat());

    let position = Outcome::Position(LogPosition { log_index: 1, log_pos: 7 });
    let mut script =
        Script::new(&[], &[]).answering("ReadPosition", position.clone()).answering("ReadPosition", position);
    let steps = script.run(lww(&[insert()]));
    assert_eq!(steps, [&USUAL[..6], &["ReadPosition", "Commit", "Done"]].concat(), "nothing happened since");
}

#[test]
fn rows_of_a_key_are_folded_to_the_last() {
    let mut script = Script::new(&[2], &[]);
    let batch = [
        Builder::new(10).insert(row(1, 10), 10).build(),
        update(20, 2, 20, None),
        update(30, 1, 30, Some(version(10))),
        delete(40, 2, 40, Some(version(20))),
    ];
    script.run(lww(&batch));
    assert_eq!(script.writes, ["delete 2=0", "insert 1=30"]);
    let named: Vec<_> =
        script.marks[0].named.iter().map(|named| (named.version, named.keys.clone())).collect();
    assert_eq!(named, [(version(30), vec![key(1)]), (version(40), vec![key(2)])]);
    assert_eq!(script.report().rows_adjusted, 0);
    assert_eq!(script.report().rows_applied, 4);
    assert_eq!(script.marks[0].runs, [ScnRange { first: scn(10), last: scn(40) }]);
}

#[test]
fn a_row_that_moves_is_decided_for_both_its_keys() {
    let mut script = Script::new(&[1], &[(1, version(5)), (2, local(9))]);
    let mut change = Change::of(Some(row(1, 0)), Some(row(2, 7)), version(8), None);
    change.old_base = Some(version(5));
    script.run(lww(&[Builder::new(10).change(change).build()]));
    assert_eq!(script.writes, ["delete 1=0"], "the new key has a newer row");
    assert_eq!(script.verdicts, [Verdict::LocalWon]);
}

/// A batch deletes one absent row and inserts another, under gap locks. Another channel has locked the
/// same gap to evict the row that is to be inserted, which is not there, so that it commits nothing but
/// its mark: gap locks shut neither out.
#[test]
fn an_insert_under_gap_locks_notices_an_eviction_that_left_no_row_event() {
    let both = Builder::new(10)
        .insert(row(1, 1), 8)
        .change(Change::of(Some(row(2, 0)), None, version(8), Some(version(5))))
        .build();
    let mut script = Script::new(&[], &[(2, version(5))]);
    let steps = script.run(lww(&[both]));
    assert_eq!(steps[..4], ["Begin", "Lock", "RollBack", "BeginWithGaps"]);
    assert_eq!(steps[steps.len() - 5..], ["Write", "ReadPosition", "AwaitLedger", "Commit", "Done"]);
}

#[test]
fn without_a_rule_nothing_is_locked_or_awaited() {
    let mut script = Script::new(&[], &[]);
    let steps = script.run(batch(ConflictRule::None, &[update(10, 1, 8, None)]));
    assert_eq!(steps, ["Begin", "WriteMark", "Write", "Commit", "Done"]);
    assert!(script.marks[0].named.is_empty(), "the target is not a source");
}

#[test]
fn without_a_rule_a_batch_begins_again_where_a_row_is_not_as_expected_and_mends_it() {
    let mut script = Script::new(&[2], &[]).answering("Write", Outcome::MissingRow);
    let deliveries = [
        update(10, 1, 8, None),
        Builder::new(20).insert(row(2, 20), 9).build(),
        delete(30, 3, 9, None),
        delete(40, 2, 9, None),
        Builder::new(50).insert(row(2, 50), 9).build(),
    ];
    let steps = script.run(batch(ConflictRule::None, &deliveries));
    let corrected = ["RollBack", "Begin", "Lock", "WriteMark", "Write", "Commit", "Done"];
    assert_eq!(steps, [&["Begin", "WriteMark", "Write"], &corrected[..]].concat());
    assert_eq!(script.writes[3..], ["update 2=50", "insert 1=10"]);
    assert_eq!(script.report().rows_adjusted, 3);
}

/// The row was deleted and inserted again at the source, before a copy had brought it. Another shard applied the insert, and the
/// connection broke below both: the delete came again, alone.
#[test]
fn without_a_rule_the_delete_of_a_missing_row_is_claimed_though_nothing_is_written() {
    let mut script = Script::new(&[], &[]).answering("Write", Outcome::MissingRow);
    let steps = script.run(batch(ConflictRule::None, &[delete(30, 3, 9, None)]));
    assert_eq!(steps[3..], ["RollBack", "Begin", "Lock", "WriteMark", "Commit", "Done"]);
    assert_eq!(script.marks[1].runs, [ScnRange { first: scn(30), last: scn(30) }]);
}

#[test]
fn without_a_rule_a_part_goes_back_to_the_savepoint_behind_its_mark() {
    let mut script = Script::new(&[2], &[]).answering("Write", Outcome::DuplicateKey);
    script.parts.push(part(1, true, 2));
    let steps = script.run(batch(ConflictRule::None, &[part(0, false, 1)]));
    let parts = [
        &["Begin", "WriteMark", "Savepoint", "Write", "RollBackToSavepoint", "Lock", "Write"][..],
        &["NeedPart", "WriteMark", "Savepoint", "Write", "Commit", "Done"],
    ];
    assert_eq!(steps, parts.concat());
    assert_eq!(script.marks.len(), 2);
}

#[test]
fn failures_end_the_batch_as_their_kind_demands() {
    let run = |step, outcome| {
        let mut script = Script::new(&[1], &[]).answering(step, outcome);
        let steps = script.run(lww(&[update(10, 1, 8, None)]));
        (steps[steps.len() - 2..].to_vec(), script.last.expect("ended"))
    };
    let (steps, last) = run("WriteMark", Outcome::Fenced);
    assert_eq!(steps, ["RollBack", "Stop"]);
    assert!(matches!(last, Step::Stop(stop) if stop.kind == StopKind::Fenced));
    let (steps, last) = run("Commit", Outcome::ConnectionLost);
    assert_eq!(steps, ["Commit", "Stop"], "nobody is there to roll back");
    assert!(matches!(last, Step::Stop(stop) if stop.kind == StopKind::ConnectionLost));
    let (steps, last) = run("AwaitLedger", Outcome::FenceTimedOut);
    assert_eq!(steps, ["RollBack", "Retry"]);
    assert!(matches!(last, Step::Retry(RetryCause::FenceTimedOut)));
    let (_, last) = run("Lock", Outcome::Deadlock);
    assert!(matches!(last, Step::Retry(RetryCause::Deadlock)));
    let (_, last) = run("Write", Outcome::MissingRow);
    assert!(matches!(last, Step::Retry(RetryCause::Raced)));
    let refused = Stop {
        scn: None,
        reason: StopCode::TableMissing.because("no such table"),
        kind: StopKind::DoesNotFit,
    };
    let (_, last) = run("Write", Outcome::Refused(refused));
    assert!(matches!(last, Step::Stop(stop) if stop.scn == Some(scn(10))));
}

#[test]
fn a_change_below_the_horizon_stops_the_shard() {
    let mut script = Script::new(&[1], &[]);
    script.ledger.1 = Micros(100);
    let steps = script.run(lww(&[update(10, 1, 8, None)]));
    assert_eq!(steps[steps.len() - 2..], ["RollBack", "Stop"]);
    assert_eq!(script.stop().kind, StopKind::TooOld);
    assert_eq!(script.stop().scn, Some(scn(10).with_row(1)));
}

pub fn part(index: u32, last: bool, id: u64) -> Arc<Delivery> {
    let mut builder = Builder::new(10).insert(row(id, 1), 8);
    builder.scn.row = index;
    builder.part = Some(Part { index, last });
    builder.build()
}

#[test]
fn parts_of_a_large_transaction_share_one_and_only_the_last_mark_claims_it() {
    let mut script = Script::new(&[], &[]);
    script.parts.push(part(1, true, 2));
    let steps = script.run(lww(&[part(0, false, 1)]));
    let each = ["Lock", "ReadPosition", "AwaitLedger", "WriteMark", "Savepoint", "Write"];
    let look = ["ReadPosition", "AwaitLedger"];
    let expected = [&["BeginWithGaps"], &each[..], &look, &["NeedPart"], &each, &look, &["Commit", "Done"]];
    assert_eq!(steps, expected.concat());
    assert!(script.marks[0].runs.is_empty());
    assert_eq!(script.marks[1].runs, [ScnRange { first: scn(10), last: scn(10) }]);
    assert_eq!(script.report().rows_applied, 2);
}

#[test]
fn a_last_part_that_changes_nothing_still_claims_the_transaction() {
    let mut script = Script::new(&[2], &[(2, version(8))]);
    script.parts.push(part(1, true, 2));
    let steps = script.run(lww(&[part(0, false, 1)]));
    assert_eq!(steps[10..], ["Lock", "ReadPosition", "AwaitLedger", "WriteMark", "Commit", "Done"]);
    assert_eq!(script.marks[1].runs.len(), 1);
}

#[test]
fn a_duplicate_in_a_later_part_keeps_the_parts_before_it() {
    let mut script = Script::new(&[], &[]);
    script.parts.push(part(1, true, 2));
    script.answers.push(("Write", Outcome::Ok));
    script.answers.push(("Write", Outcome::DuplicateKey));
    let steps = script.run(lww(&[part(0, false, 1)]));
    let again =
        ["RollBackToSavepoint", "Lock", "ReadPosition", "AwaitLedger", "WriteMark", "Savepoint", "Write"];
    let look = ["ReadPosition", "AwaitLedger"];
    assert_eq!(steps[16..], [&again[..], &look, &["Commit", "Done"]].concat());
}
