//! Tests of the decision whether a DDL statement runs at the target, needs no running, or is held.

use super::*;
use crate::capture::binlog::classify::{Statement, classify};
use crate::capture::binlog::settings::SessionSettings;
use crate::capture::ddl::objects::definition::ObjectListing;
use crate::capture::ddl::objects::history::{ConcurrentChange, ObjectHistory};
use crate::capture::ddl::objects::statement::ObjectStatement;
use crate::capture::ddl::origin::StatementId;
use crate::capture::ddl::statement::SchemaChange;
use crate::common::flavour::Flavour;
use crate::common::instance::InstanceId;
use crate::common::scn::Scn;
use crate::common::tables::TableName;
use crate::common::time::Micros;
use crate::common::unverified::DoubtCause;

const SOURCE: InstanceId = InstanceId(1);
const TARGET: InstanceId = InstanceId(2);
const SCN: Scn = Scn::of_transaction(1, 1, 7);
const OF_TARGET: StatementId = StatementId { origin: TARGET, scn: SCN };
const ADD_COLUMN: &str = "ALTER TABLE t ADD a INT";

fn filter() -> RowFilter {
    RowFilter { tables: TableFilter::new(["shop.*"]), target: TARGET, direct: Vec::new() }
}

/// A one-way channel that replicates DDL.
fn one_way(filter: &RowFilter) -> DdlRules<'_> {
    DdlRules {
        source: "sh.main",
        target: "bj.main",
        policy: DdlPolicy::Replicate,
        two_way: false,
        tables: &filter.tables,
        filter,
        fuse: None,
        ddl_rows_max: None,
        is_compared: true,
        has_history: false,
    }
}

fn two_way(filter: &RowFilter) -> DdlRules<'_> {
    DdlRules { two_way: true, has_history: true, ..one_way(filter) }
}

fn arrived(text: &str) -> ArrivedStatement {
    let Statement::Ddl(ddl) = classify("shop", text) else { panic!("{text} is no DDL") };
    let change = SchemaChange::read(ddl);
    let tables: Vec<TableName> = change.tables_in(&filter().tables).cloned().collect();
    ArrivedStatement {
        scn: SCN,
        time: Micros(9),
        id: StatementId { origin: SOURCE, scn: SCN },
        change,
        object: None,
        settings: Some(SessionSettings::plain(Flavour::MySql, Micros(9))),
        involved: tables.clone(),
        tables,
        is_echo: false,
        is_passed: false,
        is_skipped: false,
        orders: Vec::new(),
    }
}

fn passed(text: &str) -> ArrivedStatement {
    ArrivedStatement { is_passed: true, ..arrived(text) }
}

/// A table with a primary key, whose definition has the digest `now`.
fn look() -> TableAtServer {
    TableAtServer {
        definition: Some("now".to_owned()),
        key: vec![("id".to_owned(), false)],
        ..TableAtServer::default()
    }
}

fn rival() -> Precedent {
    Precedent::Conflicting(OF_TARGET, "ALTER TABLE t ADD b INT".to_owned())
}

/// The outcome at a target whose tables have so many rows, and which runs the statement or refuses it as given.
fn settle(
    rules: DdlRules<'_>,
    statement: &ArrivedStatement,
    rows: Option<u64>,
    refusal: Option<StatementRefusal>,
) -> StatementOutcome {
    let (case, target) =
        (StatementCase { rules, statement }, TablesAtTarget::new(vec![look()], Precedent::None));
    let (tables, most) = case.rows_to_count(&target.first);
    let sizes = case.sizes(&target.first, &vec![rows.map(|rows| rows.min(most)); tables.len()]);
    match (case.plan(&target, &sizes), refusal) {
        (StatementPlan::Needless, _) => StatementOutcome::Settled(Settlement::Needless),
        (StatementPlan::Wait(obstacle), _) => case.wait(obstacle, &sizes),
        (StatementPlan::Run, None) => StatementOutcome::Settled(Settlement::Ran),
        (StatementPlan::Run, Some(refusal)) => {
            case.wait(case.refused(refusal, &target.first, &sizes), &sizes)
        }
    }
}

fn held(outcome: StatementOutcome) -> (HoldKind, StopCode) {
    match outcome {
        StatementOutcome::Held(hold) => (hold.kind, hold.why.code),
        other => panic!("it is not held: {other:?}"),
    }
}

#[test]
fn a_statement_that_finds_nothing_to_remove_is_not_run() {
    let filter = filter();
    for (text, rows) in [("TRUNCATE t", Some(0)), ("DROP TABLE t", None), ("DROP DATABASE shop", None)] {
        let outcome = settle(two_way(&filter), &arrived(text), rows, None);
        assert_eq!(outcome, StatementOutcome::Settled(Settlement::Needless), "{text}");
    }
}

#[test]
fn a_truncate_above_the_mass_delete_guard_is_held_with_its_row_count_until_it_is_passed() {
    let filter = filter();
    let rules = DdlRules { fuse: Some(DeleteGuardLimit { percent: 20, rows: 100 }), ..one_way(&filter) };
    let ran = StatementOutcome::Settled(Settlement::Ran);
    assert_eq!(settle(rules, &arrived("TRUNCATE t"), Some(100), None), ran);
    let outcome = settle(rules, &arrived("TRUNCATE t"), Some(101), None);
    assert_eq!(outcome.needs_approval(), Some(true));
    assert!(matches!(outcome, StatementOutcome::Held(Hold { rows: Some(101), .. })), "{outcome:?}");
    assert_eq!(settle(rules, &passed("TRUNCATE t"), Some(101), None), ran);
}

#[test]
fn a_refused_statement_can_be_passed_only_once() {
    let (filter, refusal) = (filter(), Some(StatementRefusal::Other(String::new())));
    let first = settle(one_way(&filter), &arrived(ADD_COLUMN), Some(1), refusal.clone());
    assert_eq!(held(first), (HoldKind::Passable { destroys: false }, StopCode::DdlFailed));
    let again = settle(one_way(&filter), &passed(ADD_COLUMN), Some(1), refusal);
    assert_eq!(again.needs_approval(), None);
    assert_eq!(held(again), (HoldKind::Unrunnable, StopCode::DdlFailed));
}

#[test]
fn a_statement_without_its_session_settings_cannot_be_run() {
    let (filter, statement) = (filter(), ArrivedStatement { settings: None, ..arrived(ADD_COLUMN) });
    let outcome = settle(one_way(&filter), &statement, Some(1), None);
    assert_eq!(held(outcome), (HoldKind::Unrunnable, StopCode::DdlUnrunnable));
}

#[test]
fn a_large_table_is_altered_only_without_a_lock_unless_an_operator_agrees() {
    let (filter, statement) = (filter(), arrived(ADD_COLUMN));
    let rules = DdlRules { ddl_rows_max: Some(10), ..one_way(&filter) };
    let case = StatementCase { rules, statement: &statement };
    for (rows, is_large, code) in [(10, false, StopCode::DdlFailed), (11, true, StopCode::DdlNeedsApproval)] {
        let attempts = case.attempts(&case.sizes(&look(), &[Some(rows)]));
        let forbids_locks = attempts.iter().flatten().any(|text| text.contains("LOCK=NONE"));
        assert_eq!((attempts.len(), forbids_locks), (1, is_large));
        let outcome = settle(rules, &statement, Some(rows), Some(StatementRefusal::WouldLock(String::new())));
        assert_eq!(held(outcome).1, code);
    }
    assert!(StatementCase { rules, statement: &passed(ADD_COLUMN) }.rows_to_count(&look()).0.is_empty());
}

#[test]
fn rows_overtake_only_a_unique_index_that_duplicates_prevent_in_a_table_with_a_primary_key() {
    let (filter, sizes) = (filter(), TableSizes::default());
    let index = "CREATE UNIQUE INDEX u ON t (a)";
    let (duplicates, in_use) =
        (StatementRefusal::Duplicates(String::new()), StatementRefusal::InUse(String::new()));
    for (text, look, refusal, defers) in [
        (index, look(), duplicates.clone(), true),
        (index, TableAtServer::default(), duplicates.clone(), false),
        (index, look(), in_use, false),
        ("ALTER TABLE t ADD b INT, ADD UNIQUE (a)", look(), duplicates, false),
    ] {
        let statement = arrived(text);
        let case = StatementCase { rules: one_way(&filter), statement: &statement };
        let outcome = case.wait(case.refused(refusal, &look, &sizes), &sizes);
        assert_eq!(matches!(outcome, StatementOutcome::Deferred(_)), defers, "{text} {look:?}");
    }
}

#[test]
fn an_interrupted_statement_is_recognized_by_the_history_or_else_by_the_definitions() {
    let filter = filter();
    let earlier = |rules: DdlRules<'_>, text: &str, before: &str, precedent: Precedent| {
        let (statement, record) = (arrived(text), StatementRecord::Begun(before.to_owned()));
        StatementCase { rules, statement: &statement }
            .earlier_run(Some(&record), &TablesAtTarget::new(vec![look()], precedent))
    };
    let ran = Some(StatementOutcome::Settled(Settlement::Ran));
    assert_eq!(earlier(two_way(&filter), ADD_COLUMN, "now", Precedent::Itself), ran);
    assert_eq!(earlier(two_way(&filter), ADD_COLUMN, "other", Precedent::None), None);
    assert_eq!(earlier(one_way(&filter), ADD_COLUMN, "other", Precedent::None), ran);
    assert_eq!(earlier(one_way(&filter), ADD_COLUMN, "now", Precedent::None), None);
    let swap = earlier(one_way(&filter), "RENAME TABLE t TO x, u TO t, x TO u", "now", Precedent::None);
    assert_eq!(swap.map(held), Some((HoldKind::Unrunnable, StopCode::DdlUnrunnable)));
}

#[test]
fn a_concurrent_alter_at_the_target_voids_an_approval_and_a_plan() {
    let (filter, statement) = (filter(), arrived(ADD_COLUMN));
    let case = StatementCase { rules: two_way(&filter), statement: &statement };
    assert!(case.accepts_approval(&Precedent::None) && !case.accepts_approval(&rival()));
    assert_eq!(case.table_to_reserve(), Some(&TableName::new("shop", "t")));
    assert!(case.overtaken(&Precedent::None, &rival()).is_some());
    assert_eq!(case.overtaken(&rival(), &rival()), None);
}

#[test]
fn equal_tables_settle_a_statement_only_if_the_source_is_known_not_to_have_altered_the_table_again() {
    let (filter, statement) = (filter(), arrived(ADD_COLUMN));
    let case = StatementCase { rules: two_way(&filter), statement: &statement };
    let obstacle = case.refused(StatementRefusal::Other(String::new()), &look(), &TableSizes::default());
    let after =
        |origins: Option<Vec<InstanceId>>| case.with_equal_tables(&obstacle, &rival(), origins.as_deref());
    assert_eq!(after(Some(vec![TARGET])), Some(Settlement::DoneBy(OF_TARGET)));
    assert_eq!(after(Some(vec![TARGET, SOURCE])), None);
    assert_eq!(after(None), None);
}

#[test]
fn the_echo_of_a_third_site_waits_until_an_equal_statement_has_run_at_the_target() {
    let (filter, statement) = (filter(), arrived(ADD_COLUMN));
    let case = StatementCase { rules: two_way(&filter), statement: &statement };
    assert_eq!(held(case.early_echo(&Precedent::None)), (HoldKind::Unrunnable, StopCode::DdlInProgress));
    let echo = Settlement::Echo(Some(OF_TARGET));
    assert_eq!(case.early_echo(&Precedent::Twin(OF_TARGET)), StatementOutcome::Settled(echo));
}

#[test]
fn an_alter_runs_without_foreign_key_checks_and_at_the_sources_time_only_if_it_uses_that() {
    let filter = filter();
    for (text, checks, time) in [
        ("CREATE TABLE t (id INT)", true, Micros::ZERO),
        (ADD_COLUMN, false, Micros::ZERO),
        ("ALTER TABLE t ADD at DATETIME DEFAULT NOW()", false, Micros(9)),
    ] {
        let settings = StatementCase { rules: one_way(&filter), statement: &arrived(text) }.settings(None);
        assert_eq!((settings.checks_foreign_keys, settings.time), (checks, time), "{text}");
    }
}

#[test]
fn a_channel_that_does_not_replicate_ddl_stops_only_for_statements_that_remove_something() {
    let filter = filter();
    let action = |policy: DdlPolicy, statement: ArrivedStatement| {
        StatementCase { rules: DdlRules { policy, ..one_way(&filter) }, statement: &statement }.unreplicated()
    };
    assert_eq!(action(DdlPolicy::Stop, arrived(ADD_COLUMN)), UnreplicatedAction::Continue(Settlement::Ran));
    assert_eq!(action(DdlPolicy::Ignore, arrived("TRUNCATE t")), UnreplicatedAction::Ignore);
    assert!(matches!(
        action(DdlPolicy::Stop, arrived("TRUNCATE t")),
        UnreplicatedAction::HoldUnlessHarmless(_)
    ));
    let skipped = ArrivedStatement { is_skipped: true, ..arrived("TRUNCATE t") };
    assert_eq!(action(DdlPolicy::Stop, skipped), UnreplicatedAction::Continue(Settlement::Skipped));
}

#[test]
fn data_that_is_not_in_the_binlog_is_copied_unless_the_statement_was_skipped() {
    let (filter, table) = (filter(), TableName::new("shop", "t"));
    let copied =
        |text: &str, how: Settlement| two_way(&filter).tables_to_copy((SCN, &arrived(text).change), how);
    let (rename, fill) = ("RENAME TABLE other.t TO shop.t", "ALTER TABLE t ADD u CHAR(36) DEFAULT (UUID())");
    let entered = TablesToCopy { entered: vec![table.clone()], filled: None, source_is_right: true };
    assert_eq!(copied(rename, Settlement::Ran), entered);
    assert!(!copied(rename, Settlement::Twin(OF_TARGET)).source_is_right);
    assert_eq!(copied(rename, Settlement::Skipped), TablesToCopy::default());
    assert_eq!(copied(fill, Settlement::Ran).filled, Some(table));
    assert_eq!(copied(fill, Settlement::Needless).filled, None);
}

#[test]
fn a_truncate_makes_its_table_unverified_unless_it_was_needless() {
    let (filter, change) = (filter(), arrived("TRUNCATE t").change);
    let causes = [Settlement::Ran, Settlement::Skipped, Settlement::Needless]
        .map(|how| two_way(&filter).doubt_cause(&change, how));
    assert_eq!(causes, [Some(DoubtCause::TruncatePassed), Some(DoubtCause::SkippedStatement), None]);
    let doubt = |text: &str| {
        two_way(&filter).doubt(&arrived(text).change, DoubtCause::TruncatePassed, TableName::clone)
    };
    assert_eq!(doubt("TRUNCATE t").map(|doubt| doubt.tables), Some(vec![TableName::new("shop", "t")]));
    assert_eq!(doubt("TRUNCATE other.t"), None);
}

fn view() -> ObjectStatement {
    ObjectStatement::read("shop", "DROP VIEW v", None).expect("it is about a view")
}

#[test]
fn an_interrupted_statement_on_an_object_is_recognized_by_the_history_or_else_by_the_definitions() {
    let (filter, statement, history) = (filter(), arrived(ADD_COLUMN), ObjectHistory::default());
    let target = ObjectListing {
        flavour: Flavour::MySql,
        ignores_case: false,
        schema_collation: None,
        definitions: Vec::new(),
        tables: Vec::new(),
    };
    let has_run = |rules: DdlRules<'_>, before: String| {
        let case = StatementCase { rules, statement: &statement };
        case.object_has_run(&view(), Some(&StatementRecord::Begun(before)), (&target, &history))
    };
    assert!(has_run(one_way(&filter), "other".to_owned()));
    assert!(!has_run(one_way(&filter), target.digest()));
    assert!(!has_run(two_way(&filter), "other".to_owned()));
}

#[test]
fn an_object_that_both_sites_changed_differently_waits_for_an_operator() {
    let (filter, statement) = (filter(), arrived(ADD_COLUMN));
    let case = StatementCase { rules: two_way(&filter), statement: &statement };
    let change = ConcurrentChange { settlement: Settlement::DoneBy(OF_TARGET), needs_equal_objects: true };
    assert_eq!(case.concurrent_outcome(change, true), Ok(change.settlement));
    let why = case.concurrent_outcome(change, false).expect_err("the definitions differ");
    let waiting = (HoldKind::Passable { destroys: false }, StopCode::DdlNeedsApproval);
    assert_eq!(held(case.wait_for_object(&view(), why)), waiting);
}
