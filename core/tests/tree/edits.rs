//! How writes to paths change a locked row.

use serde_json::{Value, json};
use weft_core::outputs::gateway::tree::edit::{RowWrites, group_by_row};
use weft_core::outputs::gateway::tree::new_value::NewValue;
use weft_core::outputs::gateway::write::{ClientValue, Edited, WriteError};

use crate::{path, table, value};

const STORED: [Option<&str>; 4] =
    [Some("1"), Some("3"), None, Some(r#"{"big": 18446744073709551615, "list": [1, 2], "none": []}"#)];

/// Applies an update, whose paths are relative to the table, to the row with the key 1.
fn change(
    document: Option<&str>,
    row: Option<[Option<&str>; 4]>,
    update: Value,
    hash: Option<String>,
) -> Result<Edited, WriteError> {
    let writes = NewValue::parse_update(update, &path("/todo"), 0)?;
    let ((_, key), writes) = group_by_row(writes)?.pop_first().expect("one row is written");
    let row = row.map(|texts| texts.map(|text| text.map(str::to_owned)));
    RowWrites::new(table(document), &key, writes, hash)?.change(row.as_ref().map(|texts| texts.as_slice()))
}

fn put(values: &[(&str, &str)]) -> Result<Edited, WriteError> {
    let column = |(name, text): &(&str, &str)| match *text {
        "NULL" => ((*name).to_owned(), ClientValue::Null),
        "DEFAULT" => ((*name).to_owned(), ClientValue::Default),
        text => ((*name).to_owned(), ClientValue::Text(text.to_owned())),
    };
    Ok(Edited::Put(values.iter().map(column).collect()))
}

#[test]
fn a_row_that_is_written_back_changes_only_what_differs() {
    let read = json!({ "id": 1, "likes": 3, "extra": { "big": "18446744073709551615", "list": [1, 2] } });
    let mut written = read.clone();
    written["likes"] = json!(4);
    let update = json!({ "1": written });
    assert_eq!(change(None, Some(STORED), update.clone(), Some(value(read).hash())), put(&[("likes", "4")]));
    assert_eq!(change(None, Some(STORED), update, Some(String::new())), Err(WriteError::Stale { row: None }));
}

#[test]
fn a_replaced_row_gets_defaults_and_a_removed_column_gets_null() {
    let expected = put(&[("title", "a"), ("likes", "DEFAULT"), ("extra", "DEFAULT")]);
    assert_eq!(change(None, Some(STORED), json!({ "1": { "title": "a" } }), None), expected);
    assert_eq!(change(None, Some(STORED), json!({ "1/likes": null }), None), put(&[("likes", "NULL")]));
    assert_eq!(change(None, Some(STORED), json!({ "1": {} }), None), Ok(Edited::Delete));
    assert_eq!(change(None, None, json!({ "1/likes": null }), None), Ok(Edited::Keep));
    assert_eq!(change(None, None, json!({ "1": { "id": 1, "likes": 2 } }), None), put(&[("likes", "2")]));
}

#[test]
fn writing_a_member_leaves_the_rest_of_its_document() {
    let update = json!({ "1/extra/list/0": { ".sv": { "increment": 5 } }, "1/extra/list/1": null, "1/extra/a%2Eb/c": true });
    let document = r#"{"a.b":{"c":true},"big":18446744073709551615,"list":[6],"none":[]}"#;
    assert_eq!(change(None, Some(STORED), update, None), put(&[("extra", document)]));
    let whole = change(Some("extra"), Some(STORED), json!({ "1": { "likes": [true] } }), None);
    assert_eq!(whole, put(&[("extra", r#"{"likes":[true]}"#)]));
}

#[test]
fn values_that_would_be_stored_inexactly_are_refused() {
    let updates = [
        json!({ "1/likes": 9_007_199_254_740_993_u64 }),
        json!({ "1/likes": 0.5 }),
        json!({ "1/likes/deeper": 1 }),
        json!({ "1/extra/big": { ".sv": { "increment": 1 } } }),
        json!({ "1/extra/50%": 1 }),
        json!({ "1/id": 2 }),
        json!({ "01/likes": 1 }),
        json!({ "1": "text" }),
    ];
    for update in updates {
        let outcome = change(None, Some(STORED), update.clone(), None);
        assert!(matches!(outcome, Err(WriteError::Invalid(_))), "{update}: {outcome:?}");
    }
}
