//! Tests of the capture engine on hand-made binlogs, including large transactions, savepoints and XA.

mod auto_increment;
mod doubts;
mod runner;

use std::collections::BTreeMap;

use proptest::prelude::*;
use runner::{Act, NestedStep, Runner};

use super::*;
use crate::capture::binlog::programs::ProgramEntry::{Called, Written};
use crate::capture::binlog::programs::StoredProgram;
use crate::common::key_hash::KeyHash;
use crate::common::scn::Scn;
use crate::common::tables::TableName;
use crate::common::time::Micros;
use crate::common::transaction::{Body, Transaction};
use crate::common::version::Version;

const NEVER_SPILLS: usize = 1 << 20;

fn captured(acts: &[Act], spill_bytes: usize) -> Runner {
    let mut runner = Runner::new(acts, spill_bytes);
    runner.read(0..runner.files.len(), CapturePass::First).expect("it is understood");
    runner
}

/// Each row with its transaction and its number in that, whatever part it came in.
fn stamped(frames: &[Transaction]) -> Vec<(Scn, u32, KeyHash, Version)> {
    let mut all = Vec::new();
    for frame in frames {
        let rows = frame.rows().into_iter().flat_map(|rows| rows.rows.iter());
        all.extend(rows.map(|row| (frame.header.scn.transaction(), row.row, row.key, row.version)));
    }
    all
}

/// What a server would have taken, with every XA transaction decided in the end; and how many rows it commits.
fn histories() -> impl Strategy<Value = (Vec<Act>, usize)> {
    let drawn = (0..7, 0..3_u8, proptest::collection::vec(0..5_u32, 1..7));
    proptest::collection::vec(drawn, 0..20).prop_map(|drawn| {
        let (mut acts, mut prepared, mut committed) = (Vec::new(), BTreeMap::new(), 0);
        for (kind, name, ids) in drawn {
            let (act, rows) = match kind {
                0 => (Act::Rotate, 0),
                // It would wait for their locks.
                1 if prepared.is_empty() => (Act::Alter, 0),
                1..=3 => (Act::Write(ids.clone()), ids.len()),
                _ => match prepared.remove(&name) {
                    Some(_) if kind == 4 => (Act::Rollback(name), 0),
                    Some(rows) => (Act::Commit(name), rows),
                    None => {
                        prepared.insert(name, ids.len());
                        (Act::Prepare(name, ids), 0)
                    }
                },
            };
            acts.push(act);
            committed += rows;
        }
        acts.extend(prepared.into_keys().map(Act::Rollback));
        (acts, committed)
    })
}

/// Steps that a server would have taken, and the rows that are left of them.
fn nested() -> impl Strategy<Value = (Vec<NestedStep>, Vec<u32>)> {
    proptest::collection::vec((0..5, 0..3_u8), 0..60).prop_map(|drawn| {
        let (mut steps, mut left, mut set) = (Vec::new(), Vec::new(), Vec::<(u8, usize)>::new());
        for ((kind, name), id) in drawn.into_iter().zip(0..) {
            steps.push(match (kind, set.iter().position(|(known, _)| *known == name)) {
                (0, Some(index)) => {
                    set.truncate(index + 1);
                    left.truncate(set[index].1);
                    NestedStep::RollBackTo(name)
                }
                (0 | 1, _) => {
                    set.retain(|(known, _)| *known != name);
                    set.push((name, left.len()));
                    NestedStep::Savepoint(name)
                }
                _ => {
                    left.push(id);
                    NestedStep::Write(id)
                }
            });
        }
        (steps, left)
    })
}

proptest! {
    /// A rollback over rows that were spilled ended the capture for good.
    #[test]
    fn rows_that_are_rolled_back_to_a_savepoint_are_as_if_never_written((steps, left) in nested(), spill_bytes in 1..900_usize) {
        let rows = |runner: Runner| Vec::from_iter(stamped(&runner.frames).into_iter().map(|(_, row, key, _)| (row, key)));
        let expected = rows(captured(&[Act::Write(left)], NEVER_SPILLS));
        prop_assert_eq!(&rows(captured(&[Act::Nested(None, steps.clone())], spill_bytes)), &expected);
        // Held until its commit, and searched for then.
        for first_file in [0, 1] {
            let mut runner = Runner::new(&[Act::Nested(Some(1), steps.clone()), Act::Rotate, Act::Commit(1)], spill_bytes);
            runner.read(first_file..2, CapturePass::First)?;
            prop_assert!(runner.spills.is_empty(), "a spill was kept");
            prop_assert_eq!(&rows(runner), &expected);
        }
    }

    #[test]
    fn rows_get_the_same_stamps_in_parts_as_whole((acts, committed) in histories(), spill_bytes in 1..400_usize) {
        let (whole, parts) = (captured(&acts, NEVER_SPILLS), captured(&acts, spill_bytes));
        prop_assert_eq!(stamped(&whole.frames).len(), committed);
        prop_assert_eq!(stamped(&parts.frames), stamped(&whole.frames));
        let ends = |runner: &Runner| runner.frames.iter().filter_map(Transaction::completes).collect::<Vec<_>>();
        prop_assert_eq!(ends(&parts), ends(&whole));
        prop_assert_eq!(parts.stamps, whole.stamps);
        prop_assert!(parts.spills.is_empty(), "a spill was kept");
    }

    #[test]
    fn a_capture_that_begins_anew_at_each_file_gives_the_same((acts, _) in histories(), spill_bytes in 1..400_usize) {
        let (once, mut anew) = (captured(&acts, spill_bytes), Runner::new(&acts, spill_bytes));
        for file in 0..anew.files.len() {
            anew.read(file..file + 1, CapturePass::First)?;
        }
        prop_assert_eq!(stamped(&anew.frames), stamped(&once.frames));
        prop_assert_eq!(anew.catalog, once.catalog);
        prop_assert!(anew.spills.is_empty(), "a spill was kept");
    }

    #[test]
    fn history_that_is_read_again_has_the_versions_that_it_had((acts, _) in histories(), spill_bytes in 1..400_usize) {
        let (first, mut again) = (captured(&acts, spill_bytes), Runner::new(&acts, spill_bytes));
        let files = first.files.len();
        again.catalog = first.catalog.clone();
        again.read(files - 1..files, CapturePass::Again(first.stamps))?;
        let mut expected = stamped(&first.frames);
        expected.retain(|(scn, ..)| scn.log_index as usize == files);
        prop_assert_eq!(stamped(&again.frames), expected);
        prop_assert_eq!(again.catalog, first.catalog, "the schema history has it all already");
    }
}

#[test]
fn a_table_is_described_once_and_again_behind_a_statement() {
    let write = || Act::Write(vec![1, 2]);
    assert_eq!(captured(&[write(), write()], 1).described, 1);
    assert_eq!(captured(&[write(), Act::Alter, write()], NEVER_SPILLS).described, 2);
}

#[test]
fn one_statement_stands_for_a_transaction_whose_rows_are_not_all_logged() {
    for spill_bytes in [1, NEVER_SPILLS] {
        let runner = captured(&[Act::WriteAndStatement(vec![1, 2, 3])], spill_bytes);
        let [frame] = &runner.frames[..] else { panic!("{:?}", runner.frames) };
        let Body::Ddl(statement) = &frame.header.body else { panic!("{frame:?}") };
        assert_eq!(statement.tables, [TableName::new("d", "t"), TableName::new("d", "u")]);
        assert!(runner.spills.is_empty());
    }
}

#[test]
fn a_statement_is_followed_through_programs_that_call_each_other_and_which_are_asked_for_anew_behind_a_ddl() {
    let (name, body) =
        (|name| TableName::new("o", name), |text: &str| vec![StoredProgram::Body(text.into())]);
    let statement = || Act::Statement("DELETE FROM o.v");
    let mut runner = Runner::new(&[statement(), statement(), Act::Alter, statement()], NEVER_SPILLS);
    runner.programs.extend([
        (Written(name("v")), vec![StoredProgram::View("select a from u".into())]),
        (Written(name("u")), body("CALL p")),
        (Called(name("p")), body("BEGIN CALL p; DELETE FROM d.t; END")),
    ]);
    runner.read(0..1, CapturePass::First).expect("it is understood");
    let [first, second, _alter] = &runner.frames[..] else { panic!("{:?}", runner.frames) };
    for frame in [first, second] {
        let Body::Ddl(statement) = &frame.header.body else { panic!("{frame:?}") };
        assert_eq!(statement.tables, [TableName::new("d", "t"), name("u"), name("v")]);
    }
}

#[test]
fn one_search_finds_all_that_were_prepared_in_the_files_that_it_reads() {
    let acts =
        [Act::Prepare(1, vec![1]), Act::Prepare(2, vec![2]), Act::Rotate, Act::Commit(1), Act::Commit(2)];
    let mut runner = Runner::new(&acts, NEVER_SPILLS);
    runner.read(1..2, CapturePass::First).expect("both are found");
    assert_eq!(
        (runner.frames.len(), runner.searches),
        (2, 2),
        "from the commit's file, and from the one before"
    );
}

#[test]
fn a_commit_whose_rows_were_purged_stops_the_capture() {
    let mut runner = Runner::new(&[Act::Prepare(1, vec![1]), Act::Rotate, Act::Commit(1)], NEVER_SPILLS);
    runner.purged = 1;
    let ended = runner.read(1..2, CapturePass::First);
    assert!(matches!(ended, Err(EngineError::PreparedPurged { .. })), "{ended:?}");
}

#[test]
fn a_file_that_was_made_anew_under_its_name_stops_the_capture() {
    let mut runner = captured(&[], NEVER_SPILLS);
    // The time in the header of its format description event.
    runner.files[0][1][0] += 1;
    assert_eq!(
        runner.read(0..1, CapturePass::First),
        Err(EngineError::FileReplaced { file: "binlog.000001".into() })
    );
}

/// MariaDB's primary has the time of the COMMIT in the GTID event, and its replica that of the last statement.
#[test]
fn a_transaction_that_is_committed_late_has_the_versions_at_a_replica_that_it_has_at_its_primary() {
    let acts = [Act::Write(vec![1, 2]), Act::Write(vec![1])];
    for spill_bytes in [1, NEVER_SPILLS] {
        let at_primary = || {
            let mut runner = Runner::new(&acts, spill_bytes);
            let first_gtid = &mut runner.files[0][2];
            first_gtid[..4].copy_from_slice(&1_002_u32.to_le_bytes());
            runner
        };
        let (mut first, mut again) = (at_primary(), at_primary());
        first.read(0..1, CapturePass::First).expect("it is understood");
        assert_eq!(first.frames[0].header.commit_time, Micros::from_secs(1_002));
        assert_eq!(stamped(&first.frames), stamped(&captured(&acts, spill_bytes).frames));
        again.catalog = first.catalog.clone();
        again.read(0..1, CapturePass::Again(first.stamps)).expect("it is understood");
        assert_eq!(stamped(&again.frames), stamped(&first.frames));
    }
}
