//! Tests of rules, offsets and limits that need no schedule.

use std::sync::Arc;

use serde_json::{Value, json};
use weft_core::outputs::gateway::claims::Claims;
use weft_core::outputs::gateway::condition::SqlParameter;
use weft_core::outputs::gateway::electric::{ShapeQuery, response_body};
use weft_core::outputs::gateway::error::{GatewayError, ResetReason};
use weft_core::outputs::gateway::layout::TableLayout;
use weft_core::outputs::gateway::listeners::UNINDEXED_SHAPES_MAX;
use weft_core::outputs::gateway::merge::RESPONSE_CHANGES_MAX;
use weft_core::outputs::gateway::offset::{OffsetKey, ShapeOffset};
use weft_core::outputs::gateway::shape::{Shape, ShapeRequest};
use weft_core::outputs::gateway::window::{ChangeWindow, WindowTransaction};

use crate::fixture::{claims, item_table, layout, position, row, spec};

const RULE: &str = "list IN $lists";

fn open(
    layout: &Arc<TableLayout>,
    claims: &Claims,
    more: &[(&str, &str)],
) -> Result<Arc<Shape>, GatewayError> {
    let query = ShapeQuery::parse([("table", "item"), ("offset", "-1")].iter().chain(more).copied())?;
    let rule = spec(RULE).tables[0].read.bind(&layout.version, claims, &[])?;
    Shape::new(layout.clone(), &query.shape, Arc::new(rule), Vec::new()).map(Arc::new)
}

fn window(bytes_max: usize) -> (ChangeWindow<u32>, Arc<TableLayout>) {
    let (mut window, layout) =
        (ChangeWindow::new(1, bytes_max, position(0, 0)), layout(&spec(RULE), &item_table()));
    window.install(layout.clone(), 0);
    (window, layout)
}

fn inserts(layout: &Arc<TableLayout>, index: usize, list: u32, count: usize) -> WindowTransaction {
    let mut transaction = WindowTransaction::new(position(index, index as u64));
    for number in 0..count {
        transaction.add(
            0,
            None,
            Some(row(layout, &[format!("{index}-{number}"), "1".to_owned(), list.to_string()])),
        );
    }
    transaction
}

fn lists(lists: Value) -> Claims {
    claims(json!({ "lists": lists }))
}

#[test]
fn a_missing_or_mistyped_claim_is_forbidden_and_an_empty_list_matches_nothing() {
    let (_, layout) = window(0);
    assert_eq!(open(&layout, &Claims::default(), &[]).err(), Some(GatewayError::Unauthorized));
    let too_many = Value::from_iter(0..1_001);
    for wrong in [json!(null), json!(7), json!("7"), json!(["7 OR 1"]), json!([[7]]), json!([null]), too_many]
    {
        assert!(
            matches!(open(&layout, &lists(wrong.clone()), &[]), Err(GatewayError::Forbidden(_))),
            "{wrong}"
        );
    }
    let item = row(&layout, &["a", "1", "7"].map(str::to_owned));
    for (claimed, is_shown) in [(json!([]), false), (json!([8]), false), (json!([8, "7"]), true)] {
        assert_eq!(open(&layout, &lists(claimed), &[]).map(|shape| shape.contains(&item)), Ok(is_shown));
    }
}

#[test]
fn a_claim_grants_access_only_to_its_exact_text_and_takes_it_from_all_similar_ones() {
    let user = claims(json!({ "sub": "ann", "names": ["ann"] }));
    for (rule, expected) in [
        ("name = $sub", "ann"),
        ("name IN $names OR name IN ($sub, 'BOB')", "ann,bob"),
        ("NOT name <> $sub", "ann"),
        ("NOT name NOT IN $names", "ann"),
        ("name <> $sub", "bob"),
        ("NOT (name = $sub OR value = 2)", "bob"),
        ("name NOT IN $names", "bob"),
    ] {
        let spec = spec(rule);
        let layout = layout(&spec, &item_table());
        let bound = spec.tables[0].read.bind(&layout.version, &user, &[]).expect(rule);
        let shape =
            Shape::new(layout.clone(), &ShapeRequest::default(), Arc::new(bound), Vec::new()).expect(rule);
        let is_shown = |name: &&str| shape.contains(&row(&layout, &[(*name).to_owned(), "1".to_owned()]));
        let shown: Vec<&str> = ["ann", "Ann", "änn", "ann ", "bob"].into_iter().filter(is_shown).collect();
        assert_eq!(shown.join(","), expected, "{rule}");
    }
}

#[test]
fn a_hidden_column_is_refused_like_a_missing_one() {
    let (_, layout) = window(0);
    for name in ["list", "nothing"] {
        let refusal = Some(GatewayError::Invalid(format!("the table has no column {name}")));
        let (condition, columns) = (format!("value = 1 OR {name} IS NULL"), format!("name,\"{name}\""));
        assert_eq!(open(&layout, &lists(json!([7])), &[("where", &condition)]).err(), refusal);
        assert_eq!(open(&layout, &lists(json!([7])), &[("columns", &columns)]).err(), refusal);
    }
}

#[test]
fn a_table_whose_rule_has_lost_its_column_has_no_layout() {
    let mut renamed = item_table();
    renamed.columns[2].name = "list_id".to_owned();
    assert_eq!(TableLayout::new(&spec(RULE), &renamed, &[]), Err("the table has no column list".to_owned()));
}

#[test]
fn a_clients_text_reaches_the_server_only_as_a_parameter() {
    let ((_, layout), text) = (window(0), "x' OR 1 = 1 -- \\");
    let more = [("where", "\"NAME\" = $1 OR value > $2"), ("params[1]", text), ("params[2]", "5")];
    let sql = open(&layout, &lists(json!([7])), &more).expect("it is valid").sql();
    assert_eq!(sql.text, "((t.`list` IN (?)) AND ((t.`name` = ?) OR (t.`value` > ?)))");
    assert_eq!(
        sql.parameters,
        [SqlParameter::Int(7), SqlParameter::Text(text.to_owned()), SqlParameter::Int(5)]
    );
}

#[test]
fn an_offset_is_accepted_only_unchanged_and_by_its_application() {
    let ((_, layout), key) = (window(0), OffsetKey::new(b"secret", "app"));
    let tag = |claimed| key.tag(&open(&layout, &lists(claimed), &[]).expect("it is valid"));
    assert!(tag(json!([7, 8])) == tag(json!([8, "7", 8])) && tag(json!([7])) != tag(json!([8])));
    let offset = ShapeOffset { position: position(3, 3), cursor: Some(vec![b"a.b".to_vec(), Vec::new()]) };
    let text = key.sign(&tag(json!([7])), &offset);
    assert_eq!(key.verify(&text), Some((tag(json!([7])), offset)));
    assert!(OffsetKey::new(b"secret", "other").verify(&text).is_none());
    assert!(OffsetKey::new(b"another", "app").verify(&text).is_none());
    for at in 0..text.len() {
        let other = if &text[at..=at] == "2" { "3" } else { "2" };
        assert!(
            key.verify(&text[..at])
                .or(key.verify(&format!("{}{other}{}", &text[..at], &text[at + 1..])))
                .is_none()
        );
    }
}

#[test]
fn a_row_that_leaves_the_shape_is_sent_as_its_key_alone() {
    let (mut window, layout) = window(1 << 20);
    let (shape, mut moved) =
        (open(&layout, &lists(json!([7])), &[]).expect("it is valid"), inserts(&layout, 1, 7, 0));
    let item = |list: &str| Some(row(&layout, &["a\"/b", "41", list].map(str::to_owned)));
    moved.add(0, item("7"), item("8"));
    assert!(window.publish([moved]).is_empty());
    let changes =
        window.candidates(&shape, position(0, 0).scn).and_then(|found| found.merge()).expect("it is covered");
    assert_eq!(changes.rows[0].row.key_parts(), ["a\"/b"]);
    let body =
        response_body(&shape, &changes, &ShapeOffset { position: position(1, 1), cursor: None }, false);
    let delete = json!({ "key": r#""d"."item"/"a""/b""#, "value": { "name": "a\"/b" }, "headers": { "operation": "delete" } });
    let end = json!({ "headers": { "control": "up-to-date", "txids": [1] } });
    assert_eq!(serde_json::from_slice::<Value>(&body).expect("it is JSON"), json!([delete, end]));
}

#[test]
fn only_the_listeners_of_a_changed_key_are_woken_and_eviction_spares_the_others() {
    let (mut window, layout) = window(20_000);
    let ids = [7, 8].map(|list| {
        let (id, shape) =
            (window.subscribe(list), open(&layout, &lists(json!([list])), &[]).expect("it is valid"));
        window.listen(id, 0, shape, position(0, 0).scn).expect("it is indexed");
        assert_eq!(window.take(id).len(), 1);
        id
    });
    assert_eq!(window.publish((1..100).map(|index| inserts(&layout, index, 7, 5))), [7]);
    assert!(window.bytes() <= 20_000);
    assert_eq!(window.publish([inserts(&layout, 100, 8, 1)]), [8]);
    let mut counts =
        |id| window.take(id).remove(0).1.and_then(|found| found.merge()).map(|changes| changes.rows.len());
    assert_eq!([counts(ids[0]), counts(ids[1])], [Err(ResetReason::Evicted), Ok(1)]);
}

#[test]
fn too_many_changes_and_too_many_unindexed_shapes_are_refused() {
    let (mut window, layout) = window(usize::MAX);
    let shape = open(&layout, &lists(json!([7])), &[]).expect("it is valid");
    assert!(
        window.publish([inserts(&layout, 1, 7, 1), inserts(&layout, 2, 7, RESPONSE_CHANGES_MAX)]).is_empty()
    );
    let count =
        |after| window.candidates(&shape, position(after, 0).scn)?.merge().map(|changes| changes.rows.len());
    assert_eq!([count(0), count(1)], [Err(ResetReason::Backlog), Ok(RESPONSE_CHANGES_MAX)]);

    let (id, public) = (window.subscribe(0), spec("public").tables[0].read.clone());
    let listen = |window: &mut ChangeWindow<u32>, tag: usize| {
        let condition = format!("value > {tag}");
        let query = ShapeQuery::parse([("table", "item"), ("offset", "-1"), ("where", &condition)])?;
        let rule = Arc::new(public.bind(&layout.version, &Claims::default(), &[])?);
        window.listen(
            id,
            tag as u64,
            Arc::new(Shape::new(layout.clone(), &query.shape, rule, Vec::new())?),
            position(2, 2).scn,
        )
    };
    assert!((0..UNINDEXED_SHAPES_MAX).all(|tag| listen(&mut window, tag).is_ok()));
    assert!(matches!(listen(&mut window, UNINDEXED_SHAPES_MAX), Err(GatewayError::Limited(_))));
    window.unlisten(id, 0);
    assert_eq!(listen(&mut window, UNINDEXED_SHAPES_MAX), Ok(()));
}
