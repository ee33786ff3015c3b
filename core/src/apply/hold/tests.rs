//! Tests of the intake, the mass-delete guard, and the marks of held-table queues.

mod lifecycle;
mod order;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;

use super::delete_guard::{DeleteGuardLimit, Fuse};
use super::intake::{Arrival, Gate, Intake, IntakeRules};
use super::migration_tables::MigrationTables;
use super::queue::{ChangeRange, HELD_QUEUES_MAX, HeldQueue, HeldQueues, QueueId, QueueOrder, everything};
use super::regroup::{QueueMarks, joined};
use super::release::{Hold, HoldKind, WayOut};
use super::ties::HeldParents;
use crate::capture::binlog::classify::{Statement, classify};
use crate::capture::buffer::row_filter::RowFilter;
use crate::capture::ddl::DdlPolicy;
use crate::capture::mark::gtids::{GtidSeries, PulledGtid};
use crate::capture::mark::{Epoch, Mark, ScnRange};
use crate::common::catalog::{CatalogId, TableVersion};
use crate::common::instance::InstanceId;
use crate::common::key_hash::KeyHash;
use crate::common::scn::Scn;
use crate::common::stop::StopCode;
use crate::common::tables::{TableFilter, TableName};
use crate::common::time::Micros;
use crate::common::transaction::{
    Body, RowKind, RowStamp, Rows, Span, TableUse, Transaction, TransactionHeader,
};
use crate::common::version::Version;
use crate::transport::channel::recovery::StoredWatermark;
use crate::transport::delivery::{Consistency, Delivery};

const NOW: Micros = Micros::from_secs(10_000);

fn scn(at: u64) -> Scn {
    Scn::of_transaction(1, 1, at)
}

fn table(name: &str) -> TableName {
    let (schema, name) = name.split_once('.').unwrap_or(("shop", name));
    TableName::new(schema, name)
}

/// Numbered from 0, each with its tables between spaces.
fn lines(all: &[&str]) -> HeldQueues {
    let line = |(id, tables): (u64, &&str)| HeldQueue {
        id: QueueId(id),
        tables: tables.split(' ').map(table).collect(),
        begins: Scn::ZERO,
        held_at: Scn::ZERO,
        why: StopCode::Other.because(""),
        orders: Vec::new(),
    };
    HeldQueues((0..).zip(all).map(line).collect())
}

/// Inserts this many rows into each table, or deletes them if the number is negative.
fn rows(changes: &[(&str, i32)]) -> Rows {
    let mut rows = Rows::default();
    for (at, (name, count)) in (0..).zip(changes) {
        rows.tables.push(TableUse {
            name: table(name),
            version: CatalogId(at.into()),
            table_map: Span::NONE,
        });
        let kind = if *count < 0 { RowKind::Delete } else { RowKind::Insert };
        let (key, version, none) = (KeyHash(1), Version::new(NOW, InstanceId(1)), Span::NONE);
        let stamp = RowStamp {
            row: 1,
            table: at,
            kind,
            key,
            moved: None,
            version,
            base: None,
            before: none,
            after: none,
        };
        rows.rows.extend(vec![stamp; count.unsigned_abs() as usize]);
    }
    rows
}

/// A delivery whose SCN and commit second are both `at`.
fn arrival(at: u64, body: Body) -> Arrival {
    let version = |used: &TableUse| {
        let (columns, primary_key, unique_keys, foreign_keys) = Default::default();
        Arc::new(TableVersion {
            name: used.name.clone(),
            columns,
            primary_key,
            unique_keys,
            foreign_keys,
            exact: true,
        })
    };
    let tables = if let Body::Rows(rows) = &body {
        rows.tables.iter().map(version).collect()
    } else {
        Default::default()
    };
    let (commit_time, format) = (Micros::from_secs(at), CatalogId(0));
    let header = TransactionHeader { scn: scn(at), server_id: 1, gtid: None, commit_time, format, body };
    let transaction = Transaction { header, raw: Bytes::new() };
    Arrival::Delivery(
        Arc::new(Delivery { transaction, tables, format: Arc::from([]), refused: None, merged: false }),
        0,
    )
}

fn statement(text: &str) -> Body {
    let Statement::Ddl(ddl) = classify("shop", text) else { panic!("{text} is no DDL") };
    Body::Ddl(ddl)
}

fn rules(lines: &HeldQueues, own: Option<u64>) -> IntakeRules {
    let filter = RowFilter { tables: TableFilter::new(["*"]), target: InstanceId(2), direct: Vec::new() };
    let (policy, source, lines) = (DdlPolicy::Replicate, InstanceId(1), lines.clone());
    let own = own.map(QueueId);
    let skipped: BTreeSet<Scn> =
        own.and_then(|id| lines.get(id)).into_iter().flat_map(HeldQueue::skipped).collect();
    let (parents, migration_tables) = (HeldParents::default(), MigrationTables::default());
    IntakeRules { policy, source, filter, lines, own, skipped, parents, migration_tables }
}

fn intake(lines: &HeldQueues, own: Option<u64>, bodies: impl IntoIterator<Item = Body>) -> Intake {
    let mut intake = Intake::new(Some(rules(lines, own)), Scn::ZERO, None);
    (1..).zip(bodies).for_each(|(at, body)| intake.push(arrival(at, body), NOW));
    intake
}

/// The SCN and the table of each row that is admitted now.
fn admitted(intake: &mut Intake, now: Micros) -> Vec<(u64, String)> {
    let mut all = Vec::new();
    while let Some(arrival) = intake.next(now, |_| false) {
        let Arrival::Delivery(delivery, _) = arrival else { continue };
        let (at, stamps) =
            (delivery.transaction.header.scn.log_pos, delivery.transaction.rows().map(|rows| &rows.rows));
        all.extend(
            stamps
                .into_iter()
                .flatten()
                .map(|row| (at, delivery.tables[usize::from(row.table)].name.table.to_string())),
        );
    }
    all
}

/// The SCN of each skipped row that the intake wants recorded before it lets anything in. Then it may continue.
fn recorded(intake: &mut Intake) -> Vec<u64> {
    assert_eq!(admitted(intake, NOW), []);
    let Some(Gate::SkippedRows(discards)) = intake.gate().cloned() else { panic!("it waits for a record") };
    intake.open();
    let of = |delivery: &Arc<Delivery>| {
        let count = delivery.transaction.rows().map_or(0, |rows| rows.rows.len());
        vec![delivery.transaction.header.scn.log_pos; count]
    };
    discards.deliveries.iter().flat_map(of).collect()
}

#[test]
fn skipping_a_change_that_is_held_at_one_of_its_rows_leaves_it_out_and_records_it() {
    let kind = HoldKind::RefusedRows { missing: None };
    let hold =
        Hold { scn: scn(1).with_row(1), kind, why: StopCode::Other.because(""), statement: None, rows: None };
    for (consistency, skipped, applied) in
        [(Consistency::Transaction, vec![1, 1], vec![2]), (Consistency::Row, vec![1], vec![1, 2])]
    {
        let mut held = lines(&["a"]);
        held.0[0].orders.push(hold.order(WayOut::Skip, scn(2), consistency));
        let mut first = rows(&[("a", 2), ("of_the_main_line", 1)]);
        first.rows[1].row = 2;
        let mut intake = intake(&held, Some(0), [Body::Rows(first), Body::Rows(rows(&[("a", 1)]))]);
        assert_eq!(recorded(&mut intake), skipped, "{consistency:?}");
        assert_eq!(Vec::from_iter(admitted(&mut intake, NOW).into_iter().map(|(at, _)| at)), applied);
    }
}

proptest! {
    #[test]
    fn each_row_goes_into_one_line_whatever_the_lines_are(
        held in prop::sample::subsequence(vec!["a", "b crm.c", "shop.*", "*.*"], 0..=4),
        changed in prop::collection::vec(prop::sample::subsequence(vec!["a", "b", "crm.c", "d", "crm.e"], 1..=5), 1..6),
    ) {
        let lines = lines(&held);
        let bodies = || changed.iter().map(|tables| Body::Rows(rows(&Vec::from_iter(tables.iter().map(|name| (*name, 1))))));
        let each = (0..held.len() as u64).map(Some).chain([None]);
        let mut all: Vec<_> = each.flat_map(|own| admitted(&mut intake(&lines, own, bodies()), NOW)).collect();
        all.sort();
        prop_assert_eq!(all, admitted(&mut intake(&HeldQueues::default(), None, bodies()), NOW));
    }
}

#[test]
fn a_change_that_is_in_doubt_stops_the_intake_and_is_recorded_if_it_is_skipped() {
    let three = || intake(&lines(&[]), None, (0..3).map(|_| Body::Rows(rows(&[("a", 1)]))));
    let mut stopped = three();
    (stopped.stops_at, stopped.until) = (Some(scn(2)), Some(scn(1)));
    assert_eq!(admitted(&mut stopped, NOW), [(1, "a".to_owned())]);
    assert!(!stopped.is_at_stop(), "the line may not go that far yet");
    stopped.until = None;
    assert_eq!(admitted(&mut stopped, NOW), []);
    assert!(stopped.is_at_stop());

    let mut skipping = three();
    skipping.skip(scn(1));
    skipping.skip(scn(2));
    assert_eq!(recorded(&mut skipping), [1, 2]);
    assert_eq!(admitted(&mut skipping, NOW), [(3, "a".to_owned())]);
}

#[test]
fn a_table_is_the_line_that_names_it_most_closely_and_goes_back_only_to_the_main_line() {
    let held = lines(&["*.*", "a", "shop.*"]);
    assert_eq!(
        ["a", "b", "crm.c"].map(|name| held.owner(&table(name)).map(|id| id.0)),
        [Some(1), Some(2), Some(0)]
    );
    assert_eq!([0, 1, 2].map(|id| held.may_join(QueueId(id))), [true, false, false]);
    assert_eq!(lines(&["a"]).tables_to_split_off([table("a"), table("b")], false), [table("b")]);
    assert_eq!(lines(&["a"; HELD_QUEUES_MAX]).tables_to_split_off([table("b")], false), [everything()]);
}

#[test]
fn a_statement_is_judged_by_the_one_line_that_has_all_its_tables_and_stops_all_that_have_some() {
    let gates = |text: &str| {
        let gate = |own| {
            let mut intake = intake(&lines(&["a", "b"]), own, [statement(text)]);
            admitted(&mut intake, NOW);
            match intake.gate() {
                Some(Gate::Statement(_)) => 'j',
                Some(Gate::Shared(_)) => 's',
                _ => '-',
            }
        };
        String::from_iter([None, Some(0), Some(1)].map(gate))
    };
    let statements = [
        "TRUNCATE a",
        "TRUNCATE c",
        "DROP TABLE a, b",
        "CREATE TABLE c LIKE b",
        "DROP DATABASE shop",
        "CREATE DATABASE shop",
    ];
    assert_eq!(statements.map(gates), ["-j-", "j--", "-ss", "s-s", "sss", "j--"]);
}

#[test]
fn rows_of_a_missing_table_are_skipped_until_a_statement_makes_it_anew() {
    let mut held = lines(&["a"]);
    held.0[0].orders.push(QueueOrder::SkipRows(ChangeRange {
        table: table("a"),
        first: scn(1),
        last: scn(9),
        until: NOW,
    }));
    let row = || Body::Rows(rows(&[("a", 1)]));
    let bodies = || [row(), row(), statement("CREATE TABLE a (id INT)"), row()];
    let mut first = intake(&held, Some(0), bodies());
    assert_eq!(recorded(&mut first), [1, 2]);
    assert_eq!(admitted(&mut first, NOW), []);
    let Some(Gate::Statement(at)) = first.gate().cloned() else { panic!("it stands at the statement") };
    // After a recovery, the statement is found to be applied.
    held.0[0].orders.extend(at.orders.clone());
    let mut later = intake(&held, Some(0), bodies());
    assert_eq!(recorded(&mut later), [1, 2]);
    admitted(&mut later, NOW);
    for intake in [&mut first, &mut later] {
        intake.open();
        assert_eq!(admitted(intake, NOW), [(4, "a".to_owned())]);
    }
}

#[test]
fn nothing_goes_in_before_its_time_or_behind_the_end() {
    let mut intake = intake(&HeldQueues::default(), None, (0..5).map(|_| Body::Rows(rows(&[("a", 1)]))));
    let mut scns = |change: fn(&mut Intake), now_s| {
        change(&mut intake);
        Vec::from_iter(admitted(&mut intake, Micros::from_secs(now_s)).into_iter().map(|(at, _)| at))
    };
    assert_eq!(scns(|intake| intake.delay_us = 60_000_000, 62), [1, 2]);
    assert_eq!(scns(|intake| intake.until = Some(scn(3)), 99), [3]);
    assert_eq!(scns(|intake| (intake.until, intake.before) = (None, Some(scn(5))), 99), [4]);
    assert!(intake.is_at_its_end());
}

/// The index of the transaction that trips a guard of 20% and 100 rows, in a table of this size. Each
/// transaction is given by its second and its net inserts.
fn blown_at(mut size: i64, transactions: &[(u64, i32)]) -> Option<usize> {
    let mut fuse = Fuse::new(DeleteGuardLimit { percent: 20, rows: 100 });
    (1..).zip(transactions).position(|(at, (second, count))| {
        while let Some(losses) =
            fuse.admit(&rows(&[("a", *count)]), (scn(at), Micros::from_secs(*second)), |_| true)
        {
            if fuse.blows(&losses, size.unsigned_abs().min(losses.count_to)) {
                return true;
            }
        }
        size += i64::from(*count);
        false
    })
}

#[test]
fn a_fuse_blows_before_the_transaction_that_takes_more_than_both_within_a_minute() {
    assert_eq!(blown_at(100, &[(0, -100)]), None, "too few rows");
    assert_eq!(blown_at(10_000, &[(0, -150), (1, -1_850), (2, -1)]), Some(2));
    assert_eq!(blown_at(1_000, &[(0, -150), (61, -150), (122, -100)]), None, "not within a minute");
    assert_eq!(blown_at(100, &[(0, -90), (0, 90), (1, -90), (1, 90), (2, -90)]), None, "a queue");
    assert_eq!(blown_at(0, &[(0, 500), (0, -500)]), Some(1), "rows that have just come count too");
}

fn marks(epoch: u64, watermark: u64, runs: &[u64]) -> QueueMarks {
    let runs = runs.iter().map(|at| ScnRange::of(scn(*at))).collect();
    let mark = Mark { runs, ..Mark::at(InstanceId(1), scn(watermark), NOW) };
    QueueMarks { epoch: Epoch(epoch), marks: vec![(0, mark)] }
}

#[test]
fn lines_are_joined_only_where_the_target_still_has_all_that_their_node_saw_committed() {
    let seen = |epoch| StoredWatermark::new(scn(50), NOW, Epoch(epoch), vec![scn(40)]);
    let with = |side| joined((side, &seen(7)), (marks(9, 45, &[]), &seen(9)));
    assert_eq!(with(marks(7, 30, &[40])), Some(marks(9, 50, &[])));
    assert_eq!(with(marks(7, 30, &[])), None, "it has lost a commit");
    assert_eq!(with(marks(8, 50, &[])), None, "another owner has had it");
    assert_eq!(with(marks(7, 40, &[60])), None, "it has more than the other line would know of");
}

#[test]
fn marks_that_take_the_watermark_of_their_node_take_its_gtids() {
    let gtid =
        |epoch| PulledGtid { epoch, series: GtidSeries(1), number: 9, commit_time: NOW, last_change: 9 };
    let mut seen = StoredWatermark::new(scn(50), NOW, Epoch(7), vec![scn(40)]);
    seen.gtids.add_up_to(&gtid(1));
    assert!(marks(7, 30, &[40]).with(&seen).marks[0].1.gtids.had_before(&gtid(2)));
}

#[test]
fn joined_lines_have_the_gtids_of_both_in_their_epoch_and_none_that_only_one_had_before() {
    let gtid = |epoch, series| PulledGtid {
        epoch,
        series: GtidSeries(series),
        number: 9,
        commit_time: NOW,
        last_change: 9,
    };
    let watermark = Scn::of_transaction(2, 1, 50);
    let seen = StoredWatermark::new(watermark, NOW, Epoch(7), Vec::new());
    let [mut side, mut main] = [(); 2].map(|()| marks(7, 30, &[]));
    side.marks[0].1.gtids.add_up_to(&gtid(2, 1));
    main.marks[0].1.gtids.add_up_to(&gtid(2, 2));
    // The held-table queue never got these, and may still get them.
    main.marks[0].1.gtids.add_up_to(&gtid(1, 3));
    let both = joined((side, &seen), (main, &seen)).expect("they are where they were seen");
    assert_eq!(
        [1, 2, 3].map(|series| both.marks[0].1.gtids.had_before(&gtid(3, series))),
        [true, true, false]
    );
}
