//! A seeded model of listeners. Rows change at random, and a client that applies each update must always have what
//! the query keeps of the whole table.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use serde_json::{Value, json};
use weft_core::outputs::gateway::row::ShapeRow;
use weft_core::outputs::gateway::tree::query::TreeQuery;
use weft_core::outputs::gateway::tree::rest::RestOptions;
use weft_core::outputs::gateway::tree::table::TreeTable;
use weft_core::outputs::gateway::tree::value::TreeValue;
use weft_core::outputs::gateway::tree::view::{TouchedRow, TreeSelection, TreeView, ViewUpdate};

use crate::{path, row, table, value};

/// Paths with REST parameters.
const LISTENERS: [(&str, &str); 12] = [
    ("/todo", ""),
    ("/todo/3", ""),
    ("/todo/x", ""),
    ("/todo/3/extra/n", ""),
    ("/todo/3", r#"orderBy="$value"&limitToFirst=1"#),
    ("/todo", r#"orderBy="$key"&limitToLast=3"#),
    ("/todo", r#"orderBy="$key"&equalTo="4""#),
    ("/todo", r#"orderBy="likes"&startAfter=0&limitToFirst=2"#),
    ("/todo", r#"orderBy="likes"&equalTo=2"#),
    ("/todo", r#"orderBy="title"&equalTo="a"&limitToLast=1"#),
    ("/todo", r#"orderBy="title"&equalTo="a""#),
    ("/todo", r#"orderBy="extra/n"&endBefore=2"#),
];

fn query(parameters: &str) -> TreeQuery {
    let pairs = parameters.split('&').filter_map(|pair| pair.split_once('='));
    let pairs = Vec::from_iter(pairs.map(|(name, text)| (name.to_owned(), text.to_owned())));
    RestOptions::parse(&pairs).expect("it is a query").query
}

fn random_row(table: &TreeTable, id: u32, random: &mut StdRng) -> Arc<ShapeRow> {
    let mut any =
        |texts: &[&str]| texts.choose(random).filter(|text| !text.is_empty()).map(|text| (*text).to_owned());
    let extra = any(&["", "{}", r#"{"n":1}"#, r#"{"n":2,"likes":2}"#, r#"{"n":[1]}"#]);
    row(table, [Some(id.to_string()), any(&["", "0", "1", "2"]), any(&["", "a", "A", "b"]), extra])
}

fn apply(client: &mut Value, update: ViewUpdate) {
    let parse = |json: Vec<u8>| serde_json::from_slice::<Value>(&json).expect("updates are JSON");
    match update {
        ViewUpdate::Replace(json) => *client = parse(json),
        ViewUpdate::Merge(json) => {
            for (key, child) in parse(json).as_object().expect("a merge has members") {
                client[key.as_str()] = child.clone();
            }
        }
    }
}

fn run(seed: u64, table: &TreeTable, selection: &TreeSelection) {
    let mut random = StdRng::seed_from_u64(seed);
    let equalities = if random.random_bool(0.7) { selection.equalities(table) } else { Vec::new() };
    // The database ignores the case of letters.
    let is_in_shape = |row: &ShapeRow| {
        equalities
            .iter()
            .all(|(column, text)| row.value(*column).is_some_and(|own| own.eq_ignore_ascii_case(text)))
    };
    let mut rows: BTreeMap<u32, Arc<ShapeRow>> =
        (0..6).map(|id| (id, random_row(table, id, &mut random))).collect();
    let snapshot = Vec::from_iter(rows.values().filter(|row| is_in_shape(row)).cloned());
    let (mut view, first) =
        TreeView::start(selection, table.clone(), !equalities.is_empty(), snapshot).expect("it is small");
    let mut client = Value::Null;
    apply(&mut client, first);
    for step in 0..30 {
        let whole = TreeValue::object(
            rows.values().map(|row| (table.key_of(row), table.value_at(|at| row.value(at), &[]))),
        );
        let expected = selection.query.apply(whole.at(&selection.path.keys()[1..]));
        assert_eq!(value(client.clone()), expected, "seed {seed}, step {step}, {selection:?}");
        assert_eq!(selection.value(table, &Vec::from_iter(rows.values().cloned())), expected);
        let mut touched = Vec::new();
        for id in BTreeSet::from_iter((0..3).map(|_| random.random_range(0..12_u32))) {
            let old = rows.remove(&id).filter(|row| is_in_shape(row));
            rows.extend(random.random_bool(0.7).then(|| (id, random_row(table, id, &mut random))));
            touched.extend(match rows.get(&id).filter(|row| is_in_shape(row)) {
                Some(new) => Some(TouchedRow { row: new.clone(), has_left: false }),
                None => old.map(|row| TouchedRow { row, has_left: true }),
            });
        }
        if let Some(update) = view.apply(selection, touched).expect("it is small") {
            apply(&mut client, update);
        }
    }
    let all = rows.into_values().filter(|row| is_in_shape(row)).map(|row| TouchedRow { row, has_left: true });
    view.apply(selection, all.collect()).expect("it is small");
    assert_eq!(view.held_bytes(), 0);
}

#[test]
fn a_listener_always_has_what_its_query_keeps_of_the_table() {
    for table in [table(None), table(Some("extra"))] {
        for (text, parameters) in LISTENERS {
            let selection = TreeSelection { path: path(text), query: query(parameters) };
            (0..25).for_each(|seed| run(seed, &table, &selection));
        }
    }
}

#[test]
fn queries_sort_values_by_their_kind_and_then_by_key() {
    let children = value(
        json!({ "o": { "n": [1] }, "s": { "n": "1" }, "9": { "n": 1 }, "10": { "n": 1 }, "t": { "n": true }, "x": 1 }),
    );
    let first =
        |count: usize| query(&format!(r#"orderBy="n"&limitToFirst={count}"#)).apply(&children).shallow();
    let mut expected = json!({});
    for (index, key) in ["x", "t", "9", "10", "s", "o"].into_iter().enumerate() {
        expected[key] = json!(true);
        assert_eq!(first(index + 1), value(expected.clone()));
    }
}
