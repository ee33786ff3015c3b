//! Transactions after which the capture has tables marked as unverified.

use super::runner::NestedStep::{RollBackTo, Savepoint, Write};
use super::runner::{Act, NestedStep, Runner};
use super::{NEVER_SPILLS, captured};
use crate::capture::binlog::programs::ProgramEntry::{self, Called, Read, Written};
use crate::capture::binlog::programs::StoredProgram::{self, Body, Hidden, Unlisted, View};
use crate::capture::pipeline::CapturePass;
use crate::capture::pipeline::inexact::noted_cause;
use crate::common::tables::TableName;
use crate::common::transaction::Transaction;
use crate::common::unverified::{Doubt, DoubtCause};

fn other(table: &str) -> TableName {
    TableName::new("o", table)
}

/// Returns the doubts, and whether a statement that stops directions was captured.
fn outcome(statement: &'static str, programs: &[(ProgramEntry, StoredProgram)]) -> (Vec<Doubt>, bool) {
    let mut runner = Runner::new(&[Act::Statement(statement)], NEVER_SPILLS);
    runner.programs.extend(programs.iter().map(|(entry, program)| (entry.clone(), vec![program.clone()])));
    runner.read(0..1, CapturePass::First).expect("it is understood");
    let causes = Vec::from_iter(runner.doubts.iter().map(|doubt| doubt.cause));
    assert_eq!(notes(&runner.frames), causes, "feeds are told what channels are told");
    let stops = runner.frames.iter().any(|frame| frame.rows().is_none());
    (runner.doubts, stops)
}

fn notes(frames: &[Transaction]) -> Vec<DoubtCause> {
    frames.iter().filter_map(|frame| noted_cause(&frame.raw)).collect()
}

#[test]
fn a_statement_that_may_run_an_unreadable_program_makes_all_tables_unverified() {
    let statement = "INSERT INTO o.t SELECT o.f(a) FROM o.v";
    let doubted = (vec![Doubt::of_all(DoubtCause::HiddenWrite)], false);
    assert_eq!(outcome(statement, &[]), (vec![], false));
    assert_eq!(outcome(statement, &[(Written(other("t")), Unlisted)]), doubted);
    assert_eq!(outcome(statement, &[(Called(other("f")), Unlisted)]), doubted);
    assert_eq!(outcome(statement, &[(Read(other("v")), Hidden)]), doubted);
    assert_eq!(outcome(statement, &[(Written(other("t")), Hidden)]), (vec![], true));
}

#[test]
fn a_view_that_is_only_read_stops_directions_if_its_function_writes_a_replicated_table() {
    let statement = "INSERT INTO o.t SELECT a FROM o.v";
    let view = (Read(other("v")), View("select `o`.`f`() from `d`.`t`".into()));
    assert_eq!(outcome(statement, std::slice::from_ref(&view)), (vec![], false));
    let function = (Called(other("f")), Body("DELETE FROM d.t".into()));
    assert_eq!(outcome(statement, &[view, function]), (vec![], true));
}

#[test]
fn a_rollback_to_a_name_that_marks_two_places_makes_the_written_tables_unverified() {
    let doubts = |steps: &[NestedStep], spill_bytes| {
        let runner = captured(&[Act::Nested(None, steps.to_vec())], spill_bytes);
        let noted = if runner.doubts.is_empty() { 0 } else { runner.frames.len() };
        assert_eq!(notes(&runner.frames), vec![DoubtCause::AmbiguousRollback; noted]);
        runner.doubts
    };
    let cause = DoubtCause::AmbiguousRollback;
    let adjacent = [Savepoint(1), Write(1), Savepoint(1), Write(2), RollBackTo(1)];
    let apart = [Savepoint(1), Write(1), Savepoint(2), Savepoint(1), Write(2), RollBackTo(1)];
    for steps in [&adjacent[..], &apart] {
        assert_eq!(doubts(steps, NEVER_SPILLS), [Doubt::of(cause, [TableName::new("d", "t")])]);
        assert_eq!(doubts(steps, 1), [Doubt::of_all(cause)]);
    }
    let plain = [Savepoint(1), Savepoint(1), Write(1), Savepoint(2), Write(2), RollBackTo(1), Write(3)];
    assert_eq!(doubts(&plain, NEVER_SPILLS), []);
}
