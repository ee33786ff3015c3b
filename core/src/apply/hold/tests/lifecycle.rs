//! Tests of how tables are held, released and joined again.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{NOW, lines, scn, table};
use crate::apply::hold::limit::QueueProgress;
use crate::apply::hold::queue::{GuardTrip, HeldQueues, QueueId, QueueOrder, everything};
use crate::apply::hold::regroup::{QueueAt, Regroup};
use crate::apply::hold::rejoin::{MainQueueState, QueueJoin, RejoinStep, Rejoiner};
use crate::apply::hold::release::{Hold, HoldKind, HoldRelease, WayOut};
use crate::apply::hold::report::{HeldQueueReport, HeldQueueReports, HeldQueueState};
use crate::apply::hold::split::{StopResponse, tables_for_new_queue};
use crate::apply::hold::ties::{ForeignKeyGraph, ForeignKeyLink, QueueTies};
use crate::capture::ddl::DdlPolicy;
use crate::capture::mark::Epoch;
use crate::capture::mark::gtids::{AppliedGtids, GtidSeries, PulledGtid};
use crate::common::scn::Scn;
use crate::common::stop::{Stop, StopCode, StopKind};
use crate::common::tables::TableFilter;
use crate::transport::channel::recovery::StoredWatermark;
use crate::transport::channel::repeat_doubt::RepeatDecision;
use crate::transport::delivery::Consistency;

fn stored(watermark: Scn) -> StoredWatermark {
    StoredWatermark {
        watermark,
        time: NOW,
        epoch: Epoch(1),
        committed: Vec::new(),
        gtids: AppliedGtids::default(),
    }
}

fn hold(at: u64, kind: HoldKind) -> Hold {
    Hold::new(scn(at), kind, StopCode::Other.because("why"))
}

fn blown() -> GuardTrip {
    GuardTrip { table: table("a"), scn: scn(5), time: NOW, cascades_into: None }
}

/// A held-table queue that has applied everything that it has started.
fn idle_at(watermark: Scn) -> HeldQueueState {
    HeldQueueState {
        progress: QueueProgress {
            watermark,
            reached: watermark,
            applied_before: watermark,
            waits_at_migration_table: false,
        },
        stored: stored(watermark),
        is_drained: true,
        is_at_gate: false,
        is_tied: false,
        lasts_to: None,
        refusal: None,
    }
}

fn report_of(state: HeldQueueState) -> HeldQueueReport {
    let mut report = HeldQueueReport::default();
    report.running(state, "sh.main");
    report
}

fn main_at(watermark: Scn) -> MainQueueState {
    MainQueueState { stored: stored(watermark), reached: watermark, may_regroup: true, is_drained: true }
}

/// The reports are those of the queues 0, 1 and so on.
fn sides<'a>(
    lines: &'a HeldQueues,
    ties: &'a QueueTies,
    reports: Vec<HeldQueueReport>,
) -> HeldQueueReports<'a> {
    HeldQueueReports { lines, ties, reports: (0..).map(QueueId).zip(reports).collect() }
}

fn join(from: u64, into: Option<u64>, at: u64) -> RejoinStep {
    let into = QueueAt { line: into.map(QueueId), stored: stored(scn(at)) };
    RejoinStep::Join(Box::new(QueueJoin { from: (QueueId(from), stored(scn(at))), into }))
}

#[test]
fn only_refused_rows_of_known_tables_are_held_and_only_where_the_channel_holds_tables() {
    let tables = [table("a")];
    let stop = |kind: StopKind| Stop { scn: Some(scn(5)), reason: StopCode::Other.because(""), kind };
    let (replicate, held) = (Some(DdlPolicy::Replicate), StopResponse::HoldRows(scn(5)));
    for (kind, known, policy, is_held_queue, response) in [
        (StopKind::DoesNotFit, 1, replicate, false, held.clone()),
        (StopKind::DoesNotFit, 1, Some(DdlPolicy::Stop), true, held),
        (StopKind::DoesNotFit, 1, Some(DdlPolicy::Stop), false, StopResponse::StopLine),
        (StopKind::DoesNotFit, 1, None, false, StopResponse::StopLine),
        (StopKind::DoesNotFit, 0, replicate, false, StopResponse::StopLine),
        (StopKind::Refused, 1, replicate, false, StopResponse::StopLine),
        (StopKind::Unordered, 1, replicate, false, StopResponse::Restart),
    ] {
        let found = StopResponse::of((&stop(kind), &tables[..known]), None, policy, is_held_queue);
        assert_eq!(found, response, "{kind:?} {known} {policy:?} {is_held_queue}");
    }
    let refused = stop(StopKind::Refused);
    let found = StopResponse::of((&refused, &tables[..]), Some(blown()), Some(DdlPolicy::Stop), false);
    assert_eq!(found, StopResponse::HoldDeletes(blown()));
}

#[test]
fn a_new_line_takes_the_channels_descendants_of_a_held_table_and_remembers_a_tripped_guard() {
    let link = |child: &str| ForeignKeyLink {
        child: table(child),
        parent: table("a"),
        parent_columns: Vec::new(),
        cascades: false,
    };
    let (graph, chosen) = (ForeignKeyGraph(vec![link("b"), link("crm.c")]), TableFilter::new(["shop.*"]));
    let parted =
        |consistency| tables_for_new_queue(&lines(&[]), vec![table("a")], (&graph, &chosen), consistency);
    assert_eq!(parted(Consistency::Transaction), [table("a"), table("b")]);
    assert_eq!(parted(Consistency::Ordered), [everything()]);
    let Regroup::Part { held_at, orders, .. } = Regroup::part(stored(scn(4)), Vec::new(), blown().hold(None))
    else {
        panic!("it is no parting")
    };
    assert_eq!((held_at, orders), (scn(5), vec![QueueOrder::Blown(blown())]));
}

#[test]
fn a_hold_is_retried_less_often_the_longer_it_lasts_and_the_longer_a_try_takes() {
    let seconds = Duration::from_secs;
    for (kind, waited, took, pause) in [
        (HoldKind::Running, 900, 9, 1),
        (HoldKind::Unrunnable, 0, 0, 3),
        (HoldKind::Unrunnable, 100, 0, 10),
        (HoldKind::Unrunnable, 900, 0, 20),
        (HoldKind::Unrunnable, 0, 9, 90),
    ] {
        assert_eq!(kind.retry_after(seconds(3), seconds(waited), seconds(took)), seconds(pause), "{kind:?}");
    }
}

#[test]
fn only_a_skip_is_recorded_and_a_passed_statement_is_shown_until_it_has_run() {
    let statement =
        Hold { statement: Some("TRUNCATE a".to_owned()), ..hold(5, HoldKind::Passable { destroys: true }) };
    let release = |hold: &Hold, way: WayOut| hold.release(way, scn(9), Consistency::Transaction);
    let (pass, skip) = (QueueOrder::PassStatement(scn(5)), QueueOrder::SkipStatement(scn(5)));
    assert_eq!(release(&statement, WayOut::Pass), HoldRelease::Order { order: pass.clone(), record: None });
    assert!(matches!(
        release(&statement, WayOut::Skip),
        HoldRelease::Order { order, record: Some(text) } if order == skip && text.contains("TRUNCATE a")
    ));
    assert_eq!(release(&hold(5, HoldKind::Gap), WayOut::Skip), HoldRelease::SkipGap);
    assert_eq!(
        release(&hold(5, HoldKind::InDoubt), WayOut::Pass),
        HoldRelease::Decide(RepeatDecision::Apply)
    );

    let shown = |reported: Hold, order: &QueueOrder| {
        let mut report = HeldQueueReport { hold: Some(reported), ..HeldQueueReport::default() };
        report.released(&statement, order, "bj.main");
        report.hold.map(|hold| hold.kind)
    };
    assert_eq!(shown(statement.clone(), &pass), Some(HoldKind::Running));
    assert_eq!(shown(statement.clone(), &skip), None);
    assert_eq!(shown(hold(6, HoldKind::Unrunnable), &skip), Some(HoldKind::Unrunnable), "a later hold");
}

#[test]
fn a_line_may_end_only_after_its_hold_and_its_orders() {
    let mut report =
        HeldQueueReport { hold: Some(hold(5, HoldKind::Unrunnable)), ..HeldQueueReport::default() };
    report.running(idle_at(scn(4)), "sh.main");
    assert!(report.hold.is_some() && report.place.is_none());
    report.running(HeldQueueState { lasts_to: Some(scn(6)), ..idle_at(scn(5)) }, "sh.main");
    assert!(report.hold.is_none() && report.place.is_none());
    report.running(HeldQueueState { lasts_to: Some(scn(6)), ..idle_at(scn(6)) }, "sh.main");
    assert_eq!(report.place, Some((stored(scn(6)), scn(6))));
    report.resting();
    assert_eq!(report.place, None);
    assert_eq!(report_of(HeldQueueState { is_at_gate: true, ..idle_at(scn(6)) }).place, None);
    let lost = report_of(HeldQueueState { refusal: Some(StopCode::BinlogPurged), ..idle_at(scn(6)) });
    assert_eq!((lost.hold.map(|hold| hold.kind), lost.place), (Some(HoldKind::Gap), None));
}

#[test]
fn the_main_line_waits_briefly_for_a_line_that_is_close_and_then_pauses_its_attempts() {
    let (lines, ties, mut rejoiner) = (lines(&["a"]), QueueTies::default(), Rejoiner::default());
    let side_at = |at: u64| sides(&lines, &ties, vec![report_of(idle_at(scn(at)))]);
    let (main, ms) = (main_at(scn(20)), Duration::from_millis);
    assert_eq!(
        rejoiner.tick(&main_at(scn(10)), &sides(&lines, &ties, Vec::new()), ms(0)),
        RejoinStep::Nothing
    );
    assert_eq!(rejoiner.tick(&main, &side_at(9), ms(500)), RejoinStep::Nothing, "it is too far behind");

    let main = main_at(scn(30));
    assert_eq!(rejoiner.tick(&main, &side_at(20), ms(1_000)), RejoinStep::CheckAgain);
    assert_eq!(rejoiner.joins_at(), Some(scn(30)));
    assert_eq!(rejoiner.check(&main, &side_at(25), ms(1_999)), RejoinStep::CheckAgain);
    assert_eq!(rejoiner.check(&main, &side_at(25), ms(2_000)), RejoinStep::Resume);
    assert_eq!(rejoiner.joins_at(), None);
    assert_eq!(rejoiner.tick(&main, &side_at(30), ms(6_999)), RejoinStep::Nothing);

    let busy = MainQueueState { is_drained: false, ..main_at(scn(30)) };
    assert_eq!(rejoiner.tick(&busy, &side_at(30), ms(7_000)), RejoinStep::CheckAgain);
    assert_eq!(rejoiner.check(&main, &side_at(30), ms(9_000)), join(0, None, 30));
}

#[test]
fn a_line_is_not_joined_while_a_change_that_only_the_main_line_has_applied_may_come_again() {
    let (lines, ties, after_failover) = (lines(&["a"]), QueueTies::default(), Scn::of_transaction(2, 1, 5));
    let sides = sides(&lines, &ties, vec![report_of(idle_at(after_failover))]);
    let mut main = main_at(after_failover);
    assert!(matches!(Rejoiner::default().tick(&main, &sides, Duration::ZERO), RejoinStep::Join(_)));
    let gtid = PulledGtid { epoch: 1, series: GtidSeries(1), number: 9, commit_time: NOW, last_change: 9 };
    main.stored.gtids.add_up_to(&gtid);
    assert_eq!(Rejoiner::default().tick(&main, &sides, Duration::ZERO), RejoinStep::Resume);
}

#[test]
fn side_lines_are_joined_to_each_other_at_a_shared_statement_or_where_tied_lines_meet() {
    let (lines, untied) = (lines(&["a", "b"]), QueueTies::default());
    let tied = QueueTies(BTreeSet::from([(QueueId(0), QueueId(1))]));
    let step = |ties: &QueueTies, reports: Vec<HeldQueueReport>| {
        Rejoiner::default().tick(&main_at(scn(9)), &sides(&lines, ties, reports), Duration::ZERO)
    };
    let shared = |at: u64| HeldQueueReport {
        hold: Some(hold(at, HoldKind::Shared)),
        at_shared_statement: Some(stored(scn(4))),
        ..HeldQueueReport::default()
    };
    assert_eq!(step(&untied, vec![shared(5), shared(5)]), join(1, Some(0), 4));
    assert_eq!(step(&untied, vec![shared(5), shared(6)]), RejoinStep::Nothing);
    let limited = |at: u64| report_of(HeldQueueState { is_tied: true, ..idle_at(scn(at)) });
    assert_eq!(step(&tied, vec![limited(7), limited(7)]), join(1, Some(0), 7));
    assert_eq!(step(&tied, vec![limited(7), limited(9)]), RejoinStep::Nothing, "neither joins the main line");
}
