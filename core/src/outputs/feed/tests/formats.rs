//! Tests the formats of Canal and Maxwell, and Avro. Real consumers judge them in the tests on real servers.

use std::collections::BTreeSet;

use proptest::prelude::*;
use serde_json::{Value as Json, json};

use super::{Row, catalog, changes, row, start, statement, view};
use crate::capture::ledger::Ledger;
use crate::common::time::Micros;
use crate::common::transaction::Transaction;
use crate::outputs::feed::encoders::FormatEncoder;
use crate::outputs::feed::engine::FeedEngine;
use crate::outputs::feed::format::FeedFormat;
use crate::outputs::feed::outbox::{Outbox, QueueMessage, Routing, SinkProgress};
use crate::outputs::feed::output::FeedOutput;

fn outputs(format: FeedFormat, frame: Transaction, is_described: bool) -> Vec<FeedOutput> {
    let mut engine = FeedEngine::with_encoder(view(vec![]), start(None), FormatEncoder::new(format));
    engine.take(frame, &catalog()).expect("readable");
    let mut outputs = Vec::new();
    loop {
        let mut out = FeedOutput { lines: is_described.then(Vec::new), ..FeedOutput::default() };
        let is_written = engine.write(Micros(9_000), &mut out).expect("readable");
        outputs.push(out);
        if is_written {
            return outputs;
        }
    }
}

fn lines(format: FeedFormat, frame: Transaction) -> Vec<Json> {
    let bytes: Vec<u8> = outputs(format, frame, false).into_iter().flat_map(|out| out.bytes).collect();
    String::from_utf8_lossy(&bytes).lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

fn messages(format: FeedFormat, topic: &str, frame: Transaction) -> Vec<QueueMessage> {
    let routing = Routing { topic: topic.into(), is_kafka: true, format, ..Routing::default() };
    let progress = SinkProgress { moves: 0, position: start(None), partly: None };
    let mut outbox = Outbox::new(routing, 0, progress, BTreeSet::new());
    outputs(format, frame, true).into_iter().for_each(|out| outbox.take(out));
    outbox.batch(usize::MAX).messages
}

fn frame_of(rows: &[(Option<Row>, Option<Row>)]) -> Transaction {
    changes(3, rows, &mut Ledger::default())
}

fn update_and_delete() -> Transaction {
    frame_of(&[(row(1, "a"), row(1, "b")), (row(1, "b"), None)])
}

#[test]
fn canal_has_strings_and_the_old_values_of_changed_columns() {
    let lines = lines(FeedFormat::Canal, update_and_delete());
    let expected = json!({
        "database": "d", "table": "t", "isDdl": false, "sql": "", "pkNames": ["id"],
        "mysqlType": { "id": "int unsigned", "v": "varchar" }, "sqlType": { "id": -5, "v": 12 },
        "id": lines[1]["id"], "gtid": "0-7-3", "es": 5, "ts": 9, "type": "UPDATE",
        "data": [{ "id": "1", "v": "b" }], "old": [{ "v": "a" }], "weft_id": "0-7-3/1",
    });
    assert_eq!(lines[0], expected);
    assert_eq!(
        json!([lines[1]["type"], lines[1]["old"], lines[2]["status"]]),
        json!(["DELETE", null, "END"])
    );
}

#[test]
fn maxwell_has_numbers_and_the_old_values_of_changed_columns() {
    let lines = lines(FeedFormat::Maxwell, update_and_delete());
    let expected = json!({
        "database": "d", "table": "t", "type": "update", "ts": 0, "xid": lines[1]["xid"], "xoffset": 0,
        "data": { "id": 1, "v": "b" }, "old": { "v": "a" }, "weft_id": "0-7-3/1",
    });
    assert_eq!(lines[0], expected);
    assert_eq!(
        json!([lines[1]["type"], lines[1]["commit"], lines[2]["status"]]),
        json!(["delete", true, "END"])
    );
}

#[test]
fn maxwell_marks_only_the_last_row_of_a_transaction_that_fills_several_outputs() {
    let rows: Vec<_> = (0..5_000).map(|id| (None, row(id, "v"))).collect();
    assert!(outputs(FeedFormat::Maxwell, frame_of(&rows), false).len() > 1);
    let lines = lines(FeedFormat::Maxwell, frame_of(&rows));
    let marked = lines.iter().filter(|line| line["commit"] == true).map(|line| &line["data"]["id"]);
    assert_eq!((lines.len(), marked.collect::<Vec<_>>()), (5_001, vec![&json!(4_999)]));
}

#[test]
fn statements_have_the_type_that_each_program_gives_them() {
    for (text, canal, maxwell) in [
        ("CREATE TABLE t (id INT)", "CREATE", "table-create"),
        ("/* note */ alter table t ADD w INT", "ALTER", "table-alter"),
        ("CREATE UNIQUE INDEX i ON t (v)", "CINDEX", "table-alter"),
        ("DROP TABLE IF EXISTS t", "ERASE", "table-drop"),
        ("TRUNCATE t", "TRUNCATE", "table-truncate"),
    ] {
        for (format, kind) in [(FeedFormat::Canal, canal), (FeedFormat::Maxwell, maxwell)] {
            let line = lines(format, statement(1, text)).remove(0);
            assert_eq!(
                json!([line["type"], line["database"], line["table"]]),
                json!([kind, "d", "t"]),
                "{text}"
            );
        }
    }
}

#[test]
fn keys_name_the_table_in_a_shared_topic_and_only_debeziums_envelope_has_tombstones() {
    for (format, plain, shared, count) in [
        (FeedFormat::Canal, &br#"{"id":"1"}"#[..], &br#"{"id":"1","__db":"d","__table":"t"}"#[..], 2),
        (
            FeedFormat::Maxwell,
            br#"{"database":"d","table":"t","pk.id":1}"#,
            br#"{"database":"d","table":"t","pk.id":1}"#,
            2,
        ),
        (FeedFormat::Avro, b"\x02\x02", b"\x02\x02\x02\x02d\x02\x02t", 3),
    ] {
        for (topic, key) in [("{schema}.{table}", plain), ("all", shared)] {
            let messages = messages(format, topic, update_and_delete());
            assert_eq!(messages.len(), count, "{format:?}");
            assert!(messages.iter().all(|message| message.key.as_deref() == Some(key)), "{messages:?}");
        }
    }
}

#[test]
fn tables_that_share_a_topic_have_their_own_subjects() {
    let subjects = |topic| {
        let schemas =
            messages(FeedFormat::Avro, topic, update_and_delete()).remove(0).schemas.expect("it is Avro");
        [schemas.key.clone().expect("it has a key").subject, schemas.value.subject.clone()]
    };
    assert_eq!(subjects("{schema}.{table}"), ["d.t-key", "d.t-value"]);
    assert_eq!(subjects("1-all"), ["1-all-_1_u002dall.d.t.Key", "1-all-_1_u002dall.d.t.Envelope"]);
}

proptest! {
    #[test]
    fn a_change_has_the_same_id_in_every_format(
        rows in prop::collection::vec((0..3_u32, 0..3_u32, 0..3, "[a\"\\\\é]{0,3}"), 1..8),
    ) {
        let rows: Vec<_> = rows
            .iter()
            .map(|(old, new, kind, text)| (row(*old, "old").filter(|_| *kind != 0), row(*new, text).filter(|_| *kind != 1)))
            .collect();
        let ids = |format| {
            let sent = messages(format, "t", frame_of(&rows)).into_iter().filter(|message| message.value.is_some());
            sent.map(|message| message.id).collect::<Vec<_>>()
        };
        for format in [FeedFormat::Canal, FeedFormat::Maxwell, FeedFormat::Avro] {
            prop_assert_eq!(ids(format), ids(FeedFormat::Debezium));
        }
    }
}
