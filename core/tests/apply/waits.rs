//! Tests of how a large transaction handles lock wait timeouts and waits for the ledger.

use weft_core::apply::applier::step::{Found, Outcome, RetryCause, Step};
use weft_core::transport::filter::decide::ConflictRule;

use super::paths::{batch, lww, part, update};
use super::script::Script;

/// Each wait of more than five seconds rolled back all parts. They were pulled and written again, only to
/// meet the next wait.
#[test]
fn a_part_that_waits_for_locks_of_others_keeps_the_parts_before_it() {
    let mut script = Script::new(&[], &[]);
    script.parts.push(part(1, true, 2));
    script.answers.push(("Lock", Outcome::Locked(vec![Found::No])));
    script.answers.extend((0..12).map(|_| ("Lock", Outcome::LockTimedOut)));
    let steps = script.run(lww(&[part(0, false, 1)]));
    let part_before = 10;
    assert_eq!(steps[part_before..part_before + 13], ["Lock"; 13]);
    assert_eq!(script.report().rows_applied, 2);
}

#[test]
fn a_part_that_is_not_written_for_locks_of_others_is_written_again_from_its_savepoint() {
    let mut script = Script::new(&[], &[]);
    script.parts.push(part(1, true, 2));
    script.answers = vec![("Write", Outcome::Ok), ("Write", Outcome::LockTimedOut)];
    let steps = script.run(batch(ConflictRule::None, &[part(0, false, 1)]));
    let each = ["WriteMark", "Savepoint", "Write"];
    let expected =
        [&["Begin"], &each[..], &["NeedPart"], &each, &["RollBackToSavepoint"], &each, &["Commit", "Done"]];
    assert_eq!(steps, expected.concat());
}

/// The session that holds the lock may be waiting for rows of earlier parts, in a way that the server does
/// not detect.
#[test]
fn locks_are_not_waited_for_without_end_nor_where_there_is_nothing_to_keep() {
    let mut script = Script::new(&[], &[]);
    script.parts.push(part(1, true, 2));
    script.answers.push(("Lock", Outcome::Locked(vec![Found::No])));
    script.answers.extend((0..13).map(|_| ("Lock", Outcome::LockTimedOut)));
    let steps = script.run(lww(&[part(0, false, 1)]));
    assert_eq!(steps[steps.len() - 2..], ["RollBack", "Retry"]);
    for batch in [lww(&[part(0, false, 1)]), lww(&[update(10, 1, 8, None)])] {
        let mut script = Script::new(&[1], &[]).answering("Lock", Outcome::LockTimedOut);
        let steps = script.run(batch);
        assert_eq!(steps[1..], ["Lock", "RollBack", "Retry"]);
        assert!(matches!(script.last, Some(Step::Retry(RetryCause::Deadlock))));
    }
}

/// The first part took longer to lock than the ledger was awaited, time after time.
#[test]
fn every_part_of_a_large_transaction_waits_for_a_ledger_that_gets_on() {
    assert!(lww(&[part(0, false, 1)]).waits_on());
    assert!(!lww(&[update(10, 1, 8, None)]).waits_on());
}
