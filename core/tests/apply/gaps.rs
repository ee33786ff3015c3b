//! Tests of batches after a gap in capture, during which rows may have been written without getting a
//! version.

use weft_core::capture::ledger::GAP_END;
use weft_core::common::time::JUMP_MAX_US;
use weft_core::transport::filter::verdict::Verdict;

use super::paths::{delete, local, lww, relaying, row, update};
use super::script::Script;
use super::support::{Builder, Change, version};

/// The target's binlog was purged before it was read. An older change then replaced a row written during the
/// gap, and no conflict was recorded.
#[test]
fn a_row_that_may_have_been_written_in_a_gap_is_compared_before_it_is_replaced() {
    let (base, late) = (Some(version(5)), 20 + JUMP_MAX_US);
    let insert = || Builder::new(10).change(Change::of(None, Some(row(1, 3)), version(8), None)).build();
    for (case, there, here, changes, reads) in [
        ("an update", &[1][..], base, vec![update(10, 1, 8, base)], true),
        ("of a row without a version", &[1], None, vec![update(10, 1, 8, None)], true),
        ("twice", &[1], base, vec![update(10, 1, 8, base), update(11, 1, 9, Some(version(8)))], true),
        ("a delete", &[1], base, vec![delete(10, 1, 8, base)], true),
        ("an insert over a row", &[1], None, vec![insert()], true),
        ("by a clock that is ahead", &[1], base, vec![update(10, 1, late - 1, base)], true),
        ("lost, and upon itself", &[1], Some(version(8)), vec![update(10, 1, 8, Some(version(8)))], true),
        ("an insert", &[], None, vec![insert()], false),
        ("a repeat", &[1], Some(version(8)), vec![update(10, 1, 8, base)], false),
        ("seen since", &[1], Some(local(20)), vec![update(10, 1, 30, Some(local(20)))], false),
        ("clearly later", &[1], base, vec![update(10, 1, late, base)], false),
    ] {
        for alike in [false, true] {
            let mut script = Script::new(there, here.map(|here| (1, here)).as_slice());
            script.ledger.0.insert(GAP_END, local(20));
            script.alike = alike;
            assert_eq!(script.run(lww(&changes)).contains(&"ReadRows"), reads, "{case}");
            assert_eq!(
                script.verdicts,
                Vec::from_iter((reads && !alike).then_some(Verdict::IncomingWon)),
                "{case}"
            );
        }
    }
}

/// A server lost a write that other sites had, and its application repeated it. The relay logged no event for
/// that, so it was not passed on.
#[test]
fn an_update_upon_a_version_from_before_a_gap_is_carried() {
    let late = 21 + JUMP_MAX_US;
    for (epoch, gap_here, base, carried) in
        [(1, false, 5, 0), (2, false, 5, 1), (1, true, 5, 1), (2, true, late, 0)]
    {
        let mut builder = Builder::new(10);
        builder.scn.epoch = epoch;
        let change = Change::of(Some(row(1, 0)), Some(row(1, 7)), version(late + 1), Some(version(base)));
        let mut script = Script::new(&[1], &[(1, version(base))]);
        script.ledger.0.extend(gap_here.then(|| (GAP_END, local(20))));
        script.run(relaying(&[builder.change(change).build()]));
        assert_eq!(
            script.marks.iter().flat_map(|mark| &mark.carried).count(),
            carried,
            "{epoch} {gap_here} {base}"
        );
    }
}

/// Its second change of the row has the first as its base, and was written over what the gap had left there.
#[test]
fn a_transaction_that_changed_a_row_twice_is_not_written_again_behind_a_gap() {
    let change =
        |from, base| Change::of(Some(row(1, from)), Some(row(1, from + 1)), version(8), Some(version(base)));
    let whole = || Builder::new(10).change(change(0, 5)).change(change(1, 8)).build();
    for (case, here, delivery, last) in [
        ("again", 8, whole(), None),
        ("for the first time", 5, whole(), Some("update 1=2")),
        ("the rest of it", 8, Builder::new(10).change(change(1, 8)).build(), Some("update 1=2")),
    ] {
        let mut script = Script::new(&[1], &[(1, version(here))]);
        script.ledger.0.insert(GAP_END, local(20));
        script.run(relaying(&[delivery]));
        assert_eq!(script.writes.last().map(String::as_str), last, "{case}");
    }
}
