//! Tests when a copy job may replace the target's rows, and when it must compare them or wait.

use super::*;
use crate::apply::hold::queue::QueueId;
use crate::common::stop::StopCode;
use crate::common::tables::NameCase;
use crate::transport::cascade::{CascadeKey, ReferentialAction};
use crate::transport::filter::transform::TableTransform;
use crate::transport::filter::transform::mask::Mask;

fn name(table: &str) -> TableName {
    TableName::new("s", table)
}

fn one_way() -> CopyContext {
    CopyContext {
        direction: DirectionName { channel: "orders".into(), from: "sh.main".into(), to: "bj.main".into() },
        is_two_way: false,
        terms: CopyConditions::default(),
        is_relayed: false,
        transforms: Transforms::default(),
    }
}

fn two_way() -> CopyContext {
    CopyContext { is_two_way: true, ..one_way() }
}

fn keyless(source: u64, target: Option<u64>) -> TablePair {
    let mut pair = TablePair::with_rows(source, target);
    pair.source.is_keyless = true;
    pair
}

fn planned(context: &CopyContext, pair: &TablePair) -> TableJob {
    let rows = (pair.source.rows, pair.target.as_ref().map(|target| target.rows));
    TableJob::plan(name("t"), name("t"), rows, context.terms)
}

fn prepared(context: &CopyContext, pair: &TablePair) -> TableJob {
    let mut job = planned(context, pair);
    context.prepare(&mut job, pair).expect("nothing is in the way");
    job
}

/// Each pair is a parent and its child, with `ON DELETE CASCADE`.
fn graph(keys: &[(&str, &str)]) -> CascadeGraph {
    let key = |(parent, child): &(&str, &str)| CascadeKey {
        name: format!("{child}_{parent}"),
        child: name(child),
        columns: vec!["parent".to_owned()],
        parent: name(parent),
        parent_columns: vec!["id".to_owned()],
        on_delete: Some(ReferentialAction::Cascade),
        on_update: None,
    };
    CascadeGraph::new(keys.iter().map(key), NameCase::Matters)
}

#[test]
fn rows_that_others_may_have_written_are_replaced_only_if_the_operator_names_the_source() {
    let filled = keyless(9, Some(5));
    assert!(prepared(&one_way(), &filled).may_replace);
    assert!(prepared(&two_way(), &keyless(9, Some(0))).may_replace);
    let mut job = prepared(&two_way(), &filled);
    assert_eq!(two_way().before_reload(&mut job, &filled), Ok(false));
    assert!(two_way().reload_again(&mut job).is_err_and(|why| why.contains("--right sh.main")));
    job.right = Some("sh.main".to_owned());
    two_way().prepare(&mut job, &filled).expect("nothing is in the way");
    assert_eq!(two_way().reload_again(&mut job), Ok(()));
    assert_eq!(two_way().before_reload(&mut job, &filled), Ok(true));
    assert!(job.step == CopyStep::Fill && job.fills);
}

#[test]
fn an_empty_table_without_a_key_is_only_compared_unless_its_source_relays_it() {
    let job = prepared(&two_way(), &keyless(0, None));
    assert!(!job.fills && job.compares);
    assert!(prepared(&CopyContext { is_relayed: true, ..two_way() }, &keyless(0, None)).fills);
}

#[test]
fn a_table_without_a_key_is_not_reloaded_over_the_rows_of_other_sources() {
    let terms = CopyConditions { is_shared: true, is_fan_in: true, source_yields: false };
    let (fan_in, pair) = (CopyContext { terms, ..one_way() }, keyless(9, Some(0)));
    let mut job = prepared(&fan_in, &pair);
    assert_eq!(fan_in.before_reload(&mut job, &pair), Err(keyless_fan_in("bj.main")));
    assert_eq!(fan_in.before_reload(&mut job, &keyless(0, Some(5))), Ok(false));
}

#[test]
fn a_reload_proves_equality_only_for_a_table_that_nothing_else_changes() {
    let after = |context: CopyContext, definition: &str| {
        let mut pair = keyless(9, Some(0));
        let mut job = prepared(&context, &pair);
        assert_eq!(context.before_reload(&mut job, &pair), Ok(true));
        pair.source.definition = definition.to_owned();
        (context.after_reload(&mut job, &pair), job.compares, job.may_replace)
    };
    assert_eq!(after(one_way(), ""), (true, false, true));
    assert_eq!(after(one_way(), "FOREIGN KEY (p) REFERENCES p (id)"), (false, true, true));
    assert_eq!(after(two_way(), ""), (false, true, false));
}

#[test]
fn a_table_that_somebody_created_and_filled_meanwhile_is_compared() {
    let mut job = planned(&one_way(), &TablePair::with_rows(9, None));
    assert!(!job.compares);
    let preparation = one_way().prepare(&mut job, &TablePair::with_rows(9, Some(1)));
    assert_eq!((preparation, job.compares), (Ok(TargetPreparation::Keep { count_from: None }), true));
}

#[test]
fn a_masked_table_is_not_copied_under_a_new_name_without_its_mask() {
    let masked = |table: &str| {
        let mut transform = TableTransform::new(name(table));
        transform.masks.insert("card".to_owned(), Mask::Null);
        transform
    };
    let is_copied = |list: Vec<TableTransform>| {
        let context = CopyContext { transforms: Transforms { list }, ..one_way() };
        let pair = TablePair::with_rows(9, None);
        let mut job = TableJob { renamed_from: Some(name("old")), ..planned(&context, &pair) };
        context.prepare(&mut job, &pair).is_ok()
    };
    let mut reviewed = TableTransform::new(name("t"));
    reviewed.review.through = Some(Scn::ZERO);
    assert!(!is_copied(vec![masked("old")]));
    assert!(is_copied(vec![masked("old"), masked("t")]));
    assert!(is_copied(vec![masked("old"), reviewed]));
}

#[test]
fn cascading_tables_are_compared_from_the_top_down_and_a_cycle_does_not_wait_for_itself() {
    let (chain, all) = (graph(&[("a", "b"), ("b", "c")]), ["a", "b", "c"].map(name));
    assert_eq!(compared_first(&chain, &name("c"), &all), Some(&name("b")));
    assert_eq!(compared_first(&chain, &name("b"), &all), None);
    assert_eq!(compared_first(&graph(&[("a", "b"), ("b", "a")]), &name("b"), &all), None);
}

#[test]
fn the_source_of_a_two_way_channel_is_right_only_about_a_child_table_that_began_empty() {
    let keys = graph(&[("a", "t")]);
    let (empty, filled) = (TablePair::with_rows(9, Some(0)), TablePair::with_rows(9, Some(5)));
    let job = prepared(&two_way(), &empty);
    assert!(two_way().has_only_rows_of_source(&job, 2, &keys));
    assert!(!two_way().has_only_rows_of_source(&job, 3, &keys));
    assert!(!two_way().has_only_rows_of_source(&job, 2, &graph(&[])));
    assert!(!two_way().has_only_rows_of_source(&prepared(&two_way(), &filled), 2, &keys));
}

#[test]
fn a_statement_has_not_passed_while_its_table_is_held_before_it() {
    let at = |log_pos: u64| Scn { log_pos, ..Scn::ZERO };
    let line = HeldQueue {
        id: QueueId(1),
        tables: vec![name("t")],
        begins: at(1),
        held_at: at(5),
        why: StopCode::InternalError.because("a test holds it"),
        orders: Vec::new(),
    };
    let has_passed = |table: &str, main: u64, held: u64| {
        has_passed_statement(at(5), &name(table), Some(at(main)), [(&line, at(held))].into_iter())
    };
    assert!(!has_passed("t", 9, 4) && !has_passed("other", 4, 4));
    assert!(has_passed("t", 9, 5) && has_passed("other", 9, 4));
}
