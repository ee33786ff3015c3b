//! Tests that the applier does not treat a compensating write as an application's write, in conflicts or in
//! the ledger.

use std::sync::Arc;

use weft_core::apply::applier::compensation::{Compensations, StepWrites};
use weft_core::apply::applier::step::{Overwritten, RowWrite, WriteOp};
use weft_core::capture::ledger::compensations::stands_for;
use weft_core::capture::mark::Mark;
use weft_core::common::instance::InstanceId;
use weft_core::common::key_hash::{compensated, overwritten, upon_compensation};
use weft_core::common::scn::Scn;
use weft_core::common::time::Micros;
use weft_core::common::transaction::{Body, SilentKey, Span};
use weft_core::common::version::Version;
use weft_core::transport::delivery::Delivery;
use weft_core::transport::filter::verdict::Verdict::{IncomingWon, LocalWon};

use crate::paths::{deciding, local, lww, relaying, update};
use crate::script::Script;
use crate::support::{SOURCE, key, version};

fn third(time: u64) -> Version {
    Version::new(Micros(time), InstanceId(99))
}

/// The source's compensating write for a change of time 5, as a target receives it.
fn compensation(change: Version) -> Arc<Delivery> {
    let mut delivery = Delivery::clone(&update(10, 1, 6, Some(change)));
    let Body::Rows(rows) = &mut delivery.transaction.header.body else { panic!("it has rows") };
    rows.silent.push(rows.rows[0].as_silent());
    *rows = rows.keeping(|_| true);
    Arc::new(delivery)
}

/// A third site's row that is based on that change and relayed by the source. The source knows that the site
/// has compensated for `known`.
fn passed_on(change: Version, known: Version) -> Arc<Delivery> {
    let mut delivery = Delivery::clone(&update(10, 1, 6, Some(change)));
    let Body::Rows(rows) = &mut delivery.transaction.header.body else { panic!("it has rows") };
    rows.rows[0].version = third(5);
    rows.silent.push(SilentKey { key: compensated(key(1), third(5).origin), version: known });
    *rows = rows.keeping(|_| true);
    Arc::new(delivery)
}

/// The source's write of time 8, based on a compensating write that represents `written`.
fn upon_a_compensation(compensation: Version, written: Version) -> Arc<Delivery> {
    let mut delivery = Delivery::clone(&update(10, 1, 8, Some(compensation)));
    let Body::Rows(rows) = &mut delivery.transaction.header.body else { panic!("it has rows") };
    rows.silent.push(SilentKey { key: upon_compensation(key(1)), version: written });
    *rows = rows.keeping(|_| true);
    Arc::new(delivery)
}

/// A third site's write, which the source passes on.
fn passed_on_at(time: u64, base: Version) -> Arc<Delivery> {
    let mut delivery = Delivery::clone(&update(10, 1, time, Some(base)));
    let Body::Rows(rows) = &mut delivery.transaction.header.body else { panic!("it has rows") };
    rows.rows[0].version = third(time);
    Arc::new(delivery)
}

/// Within one second, an application's write may have the very version that a compensating write would have.
#[test]
fn an_answer_is_in_conflict_only_where_the_change_that_it_answers_is() {
    let write = |time, base| update(10, 1, time, Some(base));
    for (case, comes, here, compensations, verdict) in [
        ("too late", compensation(local(5)), local(9), None, None),
        ("passed on too late", passed_on(local(5), local(5)), local(9), None, None),
        ("a write that is passed on", passed_on(local(5), local(2)), local(9), None, Some(LocalWon)),
        ("a write with its version", write(6, local(5)), local(9), None, Some(LocalWon)),
        ("ahead of its change", compensation(third(5)), third(2), None, None),
        ("over an answer to an earlier one", compensation(third(5)), local(3), Some(third(2)), None),
        ("over a write", compensation(third(5)), local(3), None, Some(IncomingWon)),
        ("the next write", write(8, version(5)), local(5), Some(version(5)), None),
        ("over a write with its version", write(8, version(5)), local(5), None, Some(IncomingWon)),
        ("over a write since", write(8, version(5)), local(6), Some(version(5)), Some(IncomingWon)),
        ("upon another answer", write(8, third(5)), local(5), Some(version(5)), None),
        ("behind its own answer", write(5, version(1)), third(5), Some(version(5)), None),
        ("behind the answer to the next", write(4, version(1)), third(5), Some(version(5)), None),
        ("behind another's answer", write(4, version(1)), third(5), Some(local(5)), Some(LocalWon)),
        ("ahead of the answer that it is upon", write(8, third(5)), version(5), None, None),
        ("over what its site has lost", write(8, third(2)), version(5), None, Some(IncomingWon)),
        ("beside what was answered", write(8, version(1)), local(3), Some(third(2)), Some(IncomingWon)),
    ] {
        let mut script = Script::new(&[1], &[(1, here)]);
        script.ledger.0.extend(compensations.map(|change| (compensated(key(1), here.origin), change)));
        script.run(lww(&[comes]));
        assert_eq!(script.verdicts, Vec::from_iter(verdict), "{case}");
    }
}

/// In a mesh where all tables differ, a third site has compensated for the source's change, and the target
/// for that write.
#[test]
fn an_answer_to_an_answer_stands_for_the_change_that_both_go_back_to() {
    let write = |time, base| update(10, 1, time, Some(base));
    for (case, comes, verdict) in [
        ("the change itself", write(5, version(1)), None),
        ("the next write", write(8, version(5)), None),
        ("upon the first answer", write(8, third(5)), None),
        ("upon another answer to that", upon_a_compensation(version(6), version(5)), None),
        ("the same, passed on", passed_on_at(8, version(6)), None),
        ("the next write, which it beats", write(6, version(5)), Some(LocalWon)),
        ("beside all of them", write(8, version(1)), Some(IncomingWon)),
    ] {
        let mut script = Script::new(&[1], &[(1, local(6))]);
        for (compensation, change) in [(local(6), third(5)), (third(5), version(5))] {
            script.ledger.0.insert(compensated(key(1), compensation.origin), change);
        }
        script.run(lww(&[comes]));
        assert_eq!(script.verdicts, Vec::from_iter(verdict), "{case}");
        assert_eq!(stands_for(key(1), local(6), &script.ledger), version(5));
    }
}

#[test]
fn the_ledger_learns_of_an_answer_that_is_applied_and_of_no_other() {
    for (here, learnt) in [(local(5), Some(local(5))), (local(9), None)] {
        let mut script = Script::new(&[1], &[(1, here)]);
        script.run(lww(&[compensation(local(5))]));
        let mut named = script.marks.iter().flat_map(|mark| &mark.named);
        assert_eq!(
            named.find(|named| named.keys == [compensated(key(1), SOURCE)]).map(|named| named.version),
            learnt
        );
    }
}

#[test]
fn a_deciding_ledger_learns_what_a_write_has_overwritten_and_an_answer_overwrites_nothing() {
    let write = |base| update(10, 1, 8, Some(base));
    let both = &[third(5), version(7)][..];
    for (case, batch, here, learnt) in [
        ("over nothing", deciding(&[write(third(5))]), None, both),
        ("over its own site's", deciding(&[write(third(5))]), Some(version(2)), both),
        ("too late", deciding(&[write(third(5))]), Some(local(9)), both),
        ("over its base", deciding(&[write(third(5))]), Some(third(5)), both),
        ("over an answer to that", deciding(&[write(local(6))]), Some(local(6)), both),
        ("beside its base", deciding(&[write(version(5))]), Some(third(6)), &[version(7)]),
        ("it continues", deciding(&[write(version(5))]), Some(version(5)), &[]),
        ("again", deciding(&[write(third(5))]), Some(version(8)), &[]),
        ("an answer", deciding(&[compensation(third(5))]), Some(local(3)), &[]),
        ("where nobody decides", lww(&[write(third(5))]), None, &[]),
    ] {
        let mut script = Script::new(&[1], &Vec::from_iter(here.map(|here| (1, here))));
        script.ledger.0.insert(compensated(key(1), local(6).origin), third(5));
        script.run(batch);
        let named = script.marks.iter().flat_map(|mark| &mark.named);
        let gone = named.filter(|named| named.keys == [overwritten(key(1), named.version.origin)]);
        assert_eq!(Vec::from_iter(gone.map(|named| named.version)), learnt, "{case}");
    }
}

#[test]
fn an_answer_is_left_unanswered_where_the_target_has_its_change_and_no_answer_of_its_own_is_beaten() {
    let change = version(5);
    let another = Version::new(Micros(5), InstanceId(98));
    for (case, comes, here, compensations, replaced) in [
        ("upon its change", compensation(local(5)), local(5), None, Overwritten::Compensated),
        ("passed on", passed_on(local(5), local(5)), local(5), None, Overwritten::Compensated),
        ("over another's answer", passed_on(change, change), another, Some(change), Overwritten::Compensated),
        ("over the target's answer", passed_on(change, change), local(5), Some(change), Overwritten::Unseen),
        ("ahead of its change", compensation(third(5)), third(2), None, Overwritten::Unseen),
        ("a write with its version", update(10, 1, 6, Some(local(5))), local(5), None, Overwritten::Seen),
        ("a write that is passed on", passed_on(local(5), local(2)), local(5), None, Overwritten::Seen),
    ] {
        let mut script = Script::new(&[1], &[(1, here)]);
        script.ledger.0.extend(compensations.map(|change| (compensated(key(1), here.origin), change)));
        script.run(lww(&[comes]));
        assert_eq!(script.replaced, [replaced], "{case}");
    }
}

/// It may stand for all changes of its row where they are merged; or its first is left out, as a row that was gone for a moment.
#[test]
fn a_change_that_goes_on_with_its_transaction_has_not_seen_another_version() {
    for (here, replaced) in [(local(5), Overwritten::Unseen), (version(6), Overwritten::Seen)] {
        let mut script = Script::new(&[1], &[(1, here)]);
        script.run(lww(&[update(10, 1, 6, Some(version(6)))]));
        assert_eq!((script.replaced, script.verdicts), (vec![replaced], vec![]));
    }
}

#[test]
fn a_write_is_answered_unless_it_may_be_an_answer_itself() {
    use Overwritten::{Compensated, Seen, Unseen};
    for (case, replaces, is_carried, follows_others, changes_table, is_compensated) in [
        ("an application's write", Seen, false, false, true, true),
        ("of columns that the target lacks", Seen, false, false, false, false),
        ("the same, carried", Seen, true, false, false, true),
        ("the same, over what its writer had not seen", Unseen, false, false, false, true),
        ("an answer to what the target has", Compensated, true, false, true, false),
        ("the same, behind another write of its row", Compensated, false, true, false, true),
    ] {
        let before = Span { at: 0, len: 8 };
        let op = WriteOp::Update { before, after: if is_carried { before } else { Span { at: 8, len: 8 } } };
        let delivery = update(10, 1, 6, None);
        let write = RowWrite { delivery, row: 0, table: 0, op, key: key(1), version: version(6), replaces };
        assert_eq!(write.is_to_be_compensated(follows_others, || changes_table), is_compensated, "{case}");
    }
}

#[test]
fn an_answer_is_carried_as_the_target_may_have_its_value_already() {
    for (comes, carried) in [(compensation(third(5)), 1), (update(10, 1, 6, Some(third(5))), 0)] {
        let mut script = Script::new(&[1], &[(1, third(5))]);
        script.run(relaying(&[comes]));
        assert_eq!(script.marks.iter().flat_map(|mark| &mark.carried).count(), carried);
    }
}

#[test]
fn a_delete_is_undone_only_by_the_insert_of_its_own_change() {
    let (delivery, [image, other]) = (update(10, 1, 6, None), [0, 8].map(|at| Span { at, len: 8 }));
    let write = |delivery: &Arc<Delivery>, op| {
        let (delivery, replaces) = (delivery.clone(), Overwritten::Seen);
        RowWrite { delivery, row: 0, table: 0, op, key: key(1), version: version(6), replaces }
    };
    let delete = write(&delivery, WriteOp::Delete { before: image });
    assert!(delete.is_undone_by(&write(&delivery, WriteOp::Insert { after: image })));
    assert!(!delete.is_undone_by(&write(&delivery, WriteOp::Insert { after: other })));
    assert!(!delete.is_undone_by(&write(&update(11, 1, 7, None), WriteOp::Insert { after: image })));
    assert!(!delete.is_undone_by(&delete));
}

fn write_of(delivery: &Arc<Delivery>, op: WriteOp) -> RowWrite {
    let (delivery, replaces) = (delivery.clone(), Overwritten::Seen);
    RowWrite { delivery, row: 0, table: 0, op, key: key(1), version: version(6), replaces }
}

#[test]
fn only_the_last_update_of_a_row_and_a_delete_that_is_undone_are_compensated_for() {
    let (delivery, [before, after]) = (update(10, 1, 6, None), [0, 8].map(|at| Span { at, len: 8 }));
    let (change, delete) = (WriteOp::Update { before, after }, WriteOp::Delete { before });
    for (ops, expected) in [
        ([change, change], [false, true]),
        ([change, delete], [false, false]),
        ([delete, WriteOp::Insert { after: before }], [true, false]),
    ] {
        let writes = ops.map(|op| write_of(&delivery, op));
        let mut step = StepWrites::new(&writes);
        assert_eq!(
            writes.each_ref().map(|write| step.needs_compensation(write, || true)),
            expected,
            "{ops:?}"
        );
    }
}

#[test]
fn compensating_writes_are_taken_once_under_a_later_version_and_not_after_a_rollback() {
    let (delivery, before) = (update(10, 1, 6, None), Span { at: 0, len: 8 });
    let (write, mut compensations) =
        (write_of(&delivery, WriteOp::Delete { before }), Compensations::default());
    let mark = || Mark::at(version(6).origin, Scn::ZERO, Micros::ZERO);
    compensations.prepare_mark(&mut mark(), false);
    assert!(!compensations.may_follow(write.op, &delivery.tables[0]), "the channel uses no versions");
    compensations.prepare_mark(&mut mark(), true);
    assert!(compensations.may_follow(write.op, &delivery.tables[0]));

    compensations.owe(&write, "rolled back".to_owned());
    compensations.rolled_back();
    compensations.owe(&write, "restore".to_owned());
    let (own_mark, statements) = compensations.take("bj.main").expect("a statement is owed");
    assert_eq!(statements, ["restore"]);
    let named = own_mark.named.iter().find(|named| named.keys.contains(&write.key));
    assert_eq!(named.map(|named| named.version), Some(write.version.least_above(InstanceId::of("bj.main"))));
    assert_eq!(compensations.take("bj.main"), None);
}
