//! Tests the messages that consumers of a sink receive for the lines of a feed.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::{Value as Json, json};

use super::change::{ChangeEncoder, FeedTable, RowChange};
use super::connect::ConnectTable;
use super::envelope::Envelopes;
use super::outbox::{Outbox, QueueMessage, Routing, SinkProgress};
use super::output::FeedOutput;
use super::position::FeedPosition;
use super::select::{FeedView, ShownStatement};
use crate::capture::binlog::image::{BIT, DATE, NEWDECIMAL, TIMESTAMP2, VARCHAR};
use crate::capture::binlog::testing::{column, columns, image};
use crate::common::catalog::{CatalogId, Column, TableVersion};
use crate::common::gtid::Gtid;
use crate::common::instance::InstanceId;
use crate::common::scn::Scn;
use crate::common::tables::{TableFilter, TableName};
use crate::common::time::Micros;
use crate::common::transaction::{Body, TransactionHeader};
use crate::transport::filter::transform::Transforms;

fn table(name: &str, columns: Vec<Column>) -> TableVersion {
    let (name, (unique_keys, foreign_keys)) = (TableName::new("d", name), Default::default());
    TableVersion { name, columns, primary_key: vec![0], unique_keys, foreign_keys, exact: true }
}

fn position() -> FeedPosition {
    FeedPosition::new(InstanceId(42), Scn::ZERO, None)
}

/// Two chunks of one existing row; then a transaction with a changed key in `a`, a delete in `b`, and two statements.
fn output() -> FeedOutput {
    let view = FeedView {
        name: "orders".into(),
        instance: "sh.main".into(),
        tables: TableFilter::new(["d.*"]),
        transforms: Transforms::default(),
        narrowed: None,
        origins: Vec::new(),
    };
    let (mut envelopes, mut out) = (Envelopes::default(), FeedOutput::default());
    out.lines = Some(Vec::new());
    let (one, two, now) = (image(1, Some("x")), image(2, Some("x")), Micros(9_000));
    let transactions = [
        (None, vec![("a", None, Some(&one[..]))]),
        (None, vec![("b", None, Some(&one[..]))]),
        (
            Some(Gtid::mariadb(0, 7, 3)),
            vec![("a", Some(&one[..]), Some(&two[..])), ("b", Some(&one[..]), None)],
        ),
    ];
    for ((gtid, changes), time) in transactions.into_iter().zip(1..) {
        let is_existing = gtid.is_none();
        let (commit_time, format, body) = (Micros(time), CatalogId(0), Body::Rows(Default::default()));
        let header = TransactionHeader { scn: Scn::ZERO, server_id: 7, gtid, commit_time, format, body };
        envelopes.begin(&header, is_existing);
        for ((name, before, after), row) in changes.into_iter().zip(1..) {
            let table = FeedTable::new(Arc::new(table(name, columns())));
            let change = RowChange {
                table: &table,
                before: before.map(|bytes| table.image(bytes, false)),
                after: after.map(|bytes| table.image(bytes, false)),
                origin: InstanceId(1),
                row,
                withheld: [false; 2],
                unlogged_cascade: false,
            };
            let prepared = Envelopes::prepare(&view, &table);
            envelopes.row(&view, &prepared, &change, now, &mut out).expect("the rows are sound");
        }
        for truncates in [false, true].into_iter().filter(|_| !is_existing) {
            let tables = vec![TableName::new("d", "a")];
            let statement = ShownStatement {
                text: None,
                schema: None,
                tables,
                reload: vec![TableName::new("d", "a")],
                unverified: None,
                truncates,
                is_destructive: true,
                origin: None,
            };
            envelopes.statement(&view, &statement, now, &mut out);
        }
        envelopes.end(&position(), &mut out);
    }
    out
}

fn messages(topic: &str, has_schema: bool, moves: u64) -> Vec<QueueMessage> {
    let (statements, ends) = (Some("ddl".into()), Some("ends".into()));
    let routing =
        Routing { topic: topic.into(), statements, ends, is_kafka: true, has_schema, ..Routing::default() };
    let progress = SinkProgress { moves, position: position(), partly: None };
    let mut outbox =
        Outbox::new(routing, 7, progress, BTreeSet::new()).for_tables(vec![TableFilter::new(["d.*"])]);
    outbox.take(output());
    outbox.batch(usize::MAX).messages
}

fn parsed(text: &Option<Bytes>) -> Option<Json> {
    text.as_ref().map(|text| serde_json::from_slice(text).expect("JSON"))
}

fn line_ids(messages: &[QueueMessage]) -> Vec<String> {
    let lines = messages.iter().filter_map(|message| parsed(&message.value));
    lines.map(|line| line["id"].as_str().expect("each line has an id").to_owned()).collect()
}

#[test]
fn every_line_has_an_id_of_its_own_which_for_rows_and_statements_is_that_of_its_message() {
    for moves in [0, 3] {
        let mut messages = messages("{table}", false, moves);
        let ids = line_ids(&messages);
        assert_eq!(BTreeSet::from_iter(&ids).len(), 10, "{ids:?}");
        assert_eq!(ids[4..], ["0-7-3/1", "0-7-3/2", "0-7-3/3", "0-7-3/4", "0-7-3/5", "0-7-3"]);
        messages.retain(|message| message.value.is_some() && &*message.topic != "ends");
        assert_eq!(line_ids(&messages), Vec::from_iter(messages.iter().map(|message| message.id.clone())));
    }
}

#[test]
fn existing_rows_get_new_ids_after_a_rewind_and_changes_keep_theirs() {
    let [before, after] = [0, 1].map(|moves| line_ids(&messages("{table}", false, moves)));
    assert!(before[0] != after[0] && before[4..] == after[4..], "{before:?} {after:?}");
}

#[test]
fn the_tombstone_of_one_table_has_another_key_than_the_row_of_another_in_its_topic() {
    let tombstones = |topic| {
        let tombstones = messages(topic, false, 0).into_iter().filter(|message| message.value.is_none());
        Json::from_iter(tombstones.map(|message| json!([&*message.topic, parsed(&message.key)])))
    };
    assert_eq!(tombstones("{table}"), json!([["a", { "id": 1 }], ["b", { "id": 1 }]]));
    let in_one = |table| json!(["all", { "id": 1, "__db": "d", "__table": table }]);
    assert_eq!(tombstones("all"), json!([in_one("a"), in_one("b")]));
}

#[test]
fn for_connect_every_key_and_value_has_a_schema_that_names_its_members() {
    let messages = messages("all", true, 0);
    for message in messages.iter().flat_map(|message| [&message.key, &message.value]).filter_map(parsed) {
        assert_eq!(message.as_object().expect("an object").len(), 2, "{message}");
        let fields = message["schema"]["fields"].as_array().expect("a struct");
        for name in message["payload"].as_object().expect("an object").keys().filter(|name| *name != "key") {
            assert!(fields.iter().any(|field| field["field"] == *name), "{name} of {message}");
        }
    }
}

#[test]
fn for_connect_values_take_the_form_of_their_type() {
    const SJIS: u16 = 13;
    let nullable = |column: Column| Column { nullable: true, ..column };
    let columns = vec![
        column("n\"", NEWDECIMAL, u16::from_le_bytes([30, 2]), 0),
        column("at", TIMESTAMP2, 0, 0),
        nullable(column("until", TIMESTAMP2, 0, 0)),
        nullable(column("day", DATE, 0, 0)),
        column("bits", BIT, u16::from_le_bytes([2, 1]), 0),
        column("text", VARCHAR, 9, SJIS),
    ];
    let connect = ConnectTable::new("t", &table("t", columns), &[]);
    let line = concat!(
        r#"{"key":{"n\"":"-1234567890123456789012.50"},"before":null,"after":{"n\"":"-1234567890123456789012.50","#,
        r#""at":"0000-00-00 00:00:00","until":"0000-00-00 00:00:00","day":"2026-02-30","bits":"AQI=","#,
        r#""text":{"charset":"sjis","base64":"Yf9i"}},"source":{"at":"0"}}"#
    );
    let payload = concat!(
        r#""payload":{"key":{"n\"":-1234567890123456789012.50},"before":null,"after":{"n\"":-1234567890123456789012.50,"#,
        r#""at":"1970-01-01T00:00:00Z","until":null,"day":null,"bits":"AQI=","text":"a�b"},"source":{"at":"0"}}}"#
    );
    let message = connect.value(line.as_bytes());
    assert!(message.ends_with(payload.as_bytes()), "{}", String::from_utf8_lossy(&message));
    let fields = &parsed(&Some(message)).expect("it is there")["schema"]["fields"][1]["fields"];
    assert_eq!(fields[0]["parameters"], json!({ "scale": "2", "connect.decimal.precision": "30" }));
    assert_eq!(fields[4]["parameters"], json!({ "length": "10" }));
}
