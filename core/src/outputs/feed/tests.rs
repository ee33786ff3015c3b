//! Tests the feed engine on the changes of a table `d.t`, with a reader that may disconnect at any line.

mod encoders;
mod formats;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;
use serde_json::{Value as Json, json};

use super::cascades::note;
use super::engine::FeedEngine;
use super::error::FeedErrorKind;
use super::existing::ExistingChunk;
use super::outbox::{Outbox, Routing, SinkProgress};
use super::output::FeedOutput;
use super::position::{Changelog, CopyCursor, FeedPosition};
use super::select::FeedView;
use crate::apply::copy::chunk::{Chunk, ChunkRows, KeyCursor};
use crate::capture::binlog::classify::{Statement, classify};
use crate::capture::binlog::event::EventType;
use crate::capture::binlog::format::tests::mariadb;
use crate::capture::binlog::testing::{columns, image, rows, table_map};
use crate::capture::buffer::row_filter::RowFilter;
use crate::capture::buffer::select::{Selection, select};
use crate::capture::ledger::Ledger;
use crate::capture::pipeline::inexact::with_note;
use crate::capture::stamp::{Resolved, Scanner, stamp};
use crate::common::catalog::{CatalogEntry, CatalogId, CatalogItem, TableVersion};
use crate::common::gtid::Gtid;
use crate::common::instance::InstanceId;
use crate::common::scn::Scn;
use crate::common::tables::{TableFilter, TableName};
use crate::common::time::Micros;
use crate::common::transaction::{Body, Rows, Transaction, TransactionHeader};
use crate::common::unverified::DoubtCause;
use crate::transport::cascade::{CascadeKey, ReferentialAction};
use crate::transport::filter::transform::mask::Mask;
use crate::transport::filter::transform::parse::Expr;
use crate::transport::filter::transform::{Condition, TableTransform, Transforms};

type Row = (u32, String);

fn table() -> TableVersion {
    let (name, primary_key) = (TableName::new("d", "t"), vec![0]);
    TableVersion {
        name,
        columns: columns(),
        primary_key,
        unique_keys: vec![],
        foreign_keys: vec![],
        exact: true,
    }
}

fn catalog() -> Vec<Arc<CatalogEntry>> {
    vec![Arc::new(CatalogEntry { id: CatalogId(0), began: Scn::ZERO, what: CatalogItem::Table(table()) })]
}

fn scn(number: usize) -> Scn {
    Scn::of_transaction(1, 1, number as u64)
}

fn frame(number: usize, body: Body, raw: Bytes) -> Transaction {
    let (gtid, commit_time) = (Some(Gtid::mariadb(0, 7, number as u64)), Micros(5_000));
    let header =
        TransactionHeader { scn: scn(number), server_id: 7, gtid, commit_time, format: CatalogId(0), body };
    Transaction { header, raw }
}

/// Builds a frame as capture does for a table that is in no channel.
fn changes(number: usize, changes: &[(Option<Row>, Option<Row>)], ledger: &mut Ledger) -> Transaction {
    let mut events = table_map(0, 9);
    for (before, after) in changes {
        let kind = match (before, after) {
            (None, _) => EventType::WriteRowsV1,
            (_, None) => EventType::DeleteRowsV1,
            _ => EventType::UpdateRowsV1,
        };
        let images: Vec<_> = before.iter().chain(after).map(|(id, v)| image(*id, Some(v))).collect();
        events.extend(rows(kind, 0, 0, &images));
    }
    let mut scanner = Scanner::new("sh.main").feeding(vec![TableFilter::new(["d.*"])], Vec::new());
    let wanted = || Resolved::Wanted(CatalogId(0), Arc::new(table()));
    let mut scanned = scanner.scan(&events.into(), &mariadb(), 0, &mut |_| wanted()).expect("sound");
    stamp(&mut scanned.rows, &[], ledger, InstanceId::of("sh.main"), Micros(5_000));
    frame(number, Body::Rows(scanned.rows), scanned.raw)
}

fn statement(number: usize, text: &str) -> Transaction {
    let (Statement::Ddl(ddl) | Statement::DataChange(ddl)) = classify("d", text) else { panic!("{text}") };
    frame(number, Body::Ddl(ddl), Bytes::new())
}

fn view(transforms: Vec<TableTransform>) -> FeedView {
    FeedView {
        name: "orders".into(),
        instance: "sh.main".into(),
        tables: TableFilter::new(["d.*", "!d.secret"]),
        transforms: Transforms { list: transforms },
        narrowed: None,
        origins: vec![(InstanceId::of("sh.main"), "sh.main".into())],
    }
}

fn transform(condition: &str) -> TableTransform {
    let condition = Some(Condition { text: condition.into(), expr: Expr::parse(condition).expect("sound") });
    TableTransform { condition, ..TableTransform::new(table().name) }
}

fn start(copy: Option<CopyCursor>) -> FeedPosition {
    FeedPosition { copy, ..FeedPosition::new(InstanceId(42), scn(0), None) }
}

fn output(view: FeedView, frames: impl IntoIterator<Item = Transaction>) -> FeedOutput {
    let (mut engine, mut out) = (FeedEngine::new(view, start(None)), FeedOutput::default());
    out.lines = Some(Vec::new());
    for frame in frames {
        engine.take(frame, &catalog()).expect("readable");
        assert_eq!(engine.write(Micros(9_000), &mut out), Ok(true));
    }
    out
}

fn lines(out: &FeedOutput) -> Vec<Json> {
    serde_json::Deserializer::from_slice(&out.bytes).into_iter().map(|line| line.expect("JSON")).collect()
}

fn row(id: u32, v: &str) -> Option<Row> {
    Some((id, v.to_owned()))
}

#[test]
fn a_changed_key_is_a_delete_and_a_create_and_the_end_has_the_position() {
    let moved =
        changes(3, &[(row(1, "a"), row(1, "\"")), (row(1, "\""), row(2, "é"))], &mut Ledger::default());
    let lines = lines(&output(view(vec![]), [moved]));
    let source = json!({
        "connector": "weft", "name": "orders", "instance": "sh.main", "origin": "sh.main", "db": "d", "table": "t",
        "snapshot": "false", "server_id": 7, "gtid": "0-7-3", "ts_ms": 5, "scn": scn(3).with_row(1).to_string(),
    });
    let update = json!({
        "key": { "id": 1 }, "before": { "id": 1, "v": "a" }, "after": { "id": 1, "v": "\"" }, "source": source, "op": "u",
        "transaction": { "id": "0-7-3", "total_order": 1, "data_collection_order": 1 }, "ts_ms": 9,
        "id": "0-7-3/1",
    });
    assert_eq!(lines[0], update);
    let told = |line: &Json| json!([line["op"], line["key"]["id"], line["before"]["id"], line["after"]["v"]]);
    assert_eq!([told(&lines[1]), told(&lines[2])], [json!(["d", 1, 1, null]), json!(["c", 2, null, "é"])]);
    let position = "1.0000002a.00001-0000000001-000000000000003.0-7-3";
    assert_eq!(
        lines[3..],
        [json!({ "status": "END", "id": "0-7-3", "event_count": 3, "position": position })]
    );
}

#[test]
fn a_removal_is_flagged_once_its_key_is_noted() {
    let keys = [CascadeKey {
        name: "up".into(),
        child: TableName::new("d", "child"),
        columns: vec!["p".into()],
        parent: table().name,
        parent_columns: vec!["id".into()],
        on_delete: Some(ReferentialAction::Cascade),
        on_update: None,
    }];
    let mut catalog = catalog();
    let what = note(&keys, &catalog).expect("it is news");
    catalog.push(Arc::new(CatalogEntry { id: CatalogId(1), began: scn(1), what }));
    assert_eq!(note(&keys, &catalog), None);
    let (mut engine, mut out) = (FeedEngine::new(view(vec![]), start(None)), FeedOutput::default());
    for number in [1, 2] {
        let frame =
            changes(number, &[(row(1, "a"), None), (row(2, "a"), row(3, "a"))], &mut Ledger::default());
        engine.take(frame, &catalog).expect("readable");
        assert_eq!(engine.write(Micros(9_000), &mut out), Ok(true));
    }
    let flagged = lines(&out).into_iter().filter(|line| line["unlogged_cascade"] == true);
    assert_eq!(Vec::from_iter(flagged.map(|line| line["id"].clone())), ["0-7-2/1"]);
}

#[test]
fn rows_of_feeds_alone_are_in_no_ledger_and_reach_no_channel_that_comes_later() {
    let mut ledger = Ledger::default();
    let captured = changes(1, &[(None, row(1, "a")), (row(1, "a"), row(2, "b"))], &mut ledger);
    crate::capture::stamp::record_captured(&captured, &mut ledger);
    assert_eq!(ledger.len(), 0);
    assert_eq!(crate::capture::stamp::raised_time(&captured, InstanceId::of("sh.main")), None);
    let filter = RowFilter { tables: TableFilter::new(["d.*"]), target: InstanceId(1), direct: Vec::new() };
    assert_eq!(select(&captured, &filter), Selection::None);
}

#[test]
fn rows_that_a_mark_carried_never_changed_here_and_are_sent_only_after_a_failover() {
    let inserts = [(None, row(1, "own")), (None, row(2, "carried"))];
    let own_end = changes(1, &inserts[..1], &mut Ledger::default()).raw.len();
    let (mut frame, divider) =
        (changes(1, &inserts, &mut Ledger::default()), crate::capture::stamp::carried::divider());
    frame.raw = [&frame.raw[..own_end], &divider, &frame.raw[own_end..]].concat().into();
    let Body::Rows(rows) = &mut frame.header.body else { panic!("it has rows") };
    rows.rows[1].after.at += divider.len() as u32;
    let usual = lines(&output(view(vec![]), [frame.clone()]));
    assert_eq!(json!([usual[0]["after"]["v"], usual[1]["event_count"]]), json!(["own", 1]));

    let moved = FeedPosition { has_failed_over: true, ..start(None) };
    let (mut engine, mut out) = (FeedEngine::new(view(vec![]), moved), FeedOutput::default());
    engine.take(frame, &catalog()).expect("readable");
    assert_eq!(engine.write(Micros(9_000), &mut out), Ok(true));
    let all = lines(&out);
    assert_eq!(json!([all[1]["after"]["v"], all[2]["event_count"]]), json!(["carried", 2]));
    assert!(engine.position().has_failed_over);
}

#[test]
fn statements_show_nothing_that_the_reader_may_not_see() {
    let masked = TableTransform { masks: [("v".to_owned(), Mask::Redact)].into(), ..transform("id > 0") };
    let shown = |text| lines(&output(view(vec![masked.clone()]), [statement(1, text)])).into_iter().next();
    let told = |text| shown(text).map(|line| json!([line["ddl"], line["tables"], line["destructive"]]));
    assert_eq!(told("ALTER TABLE u ADD w INT"), Some(json!(["ALTER TABLE u ADD w INT", ["d.u"], false])));
    assert_eq!(told("ALTER TABLE t ALTER v SET DEFAULT 'x'"), Some(json!([null, ["d.t"], false])));
    assert_eq!(told("DROP TABLE secret, u"), Some(json!([null, ["d.u"], true])));
    assert_eq!([told("DROP TABLE secret"), told("CREATE USER a IDENTIFIED BY 'b'")], [None, None]);
    assert_eq!(
        shown("TRUNCATE t").map(|line| json!([line["op"], line["source"]["table"]])),
        Some(json!(["t", "t"]))
    );
    let mut engine = FeedEngine::new(view(vec![]), start(None));
    let error =
        engine.take(statement(4, "UPDATE t SET v = 'hush'"), &catalog()).expect_err("rows are missing");
    assert_eq!((error.kind, error.position.map(|at| at.scn)), (FeedErrorKind::Unreadable, Some(scn(4))));
    assert!(error.detail.contains("d.t") && !error.detail.contains("hush"), "{}", error.detail);
}

#[test]
fn a_statement_that_brings_rows_from_outside_the_feed_names_the_tables_to_reload() {
    let reload = |text| lines(&output(view(vec![]), [statement(1, text)]))[0]["reload"].clone();
    assert_eq!(reload("RENAME TABLE u TO old, work.u TO u"), json!(["d.u"]));
    assert_eq!(reload("ALTER TABLE u EXCHANGE PARTITION p WITH TABLE work.u"), json!(["d.u"]));
    assert_eq!(reload("ALTER TABLE u IMPORT TABLESPACE"), json!(["d.u"]));
    assert_eq!(reload("RENAME TABLE u TO old"), Json::Null);
}

#[test]
fn a_transaction_that_the_binlog_may_not_show_exactly_ends_with_a_line_that_says_so() {
    let shown = |view, frame: &Transaction, cause| -> Vec<Json> {
        let frame = Transaction { raw: with_note(&frame.raw, cause), ..frame.clone() };
        let brief = |line: &Json| json!([line["id"], line["op"], line["unverified"], line["tables"]]);
        lines(&output(view, [frame])).iter().map(brief).collect()
    };
    let end = json!(["0-7-1", null, null, null]);
    let no_rows = frame(1, Body::Rows(Rows::default()), Bytes::new());
    assert_eq!(
        shown(view(vec![]), &no_rows, DoubtCause::HiddenWrite),
        [json!(["0-7-1/1", null, "hidden_write", []]), end.clone()]
    );
    let insert = changes(1, &[(None, row(1, "a"))], &mut Ledger::default());
    assert_eq!(
        shown(view(vec![]), &insert, DoubtCause::AmbiguousRollback),
        [json!(["0-7-1/1", "c", null, null]), json!(["0-7-1/2", null, "ambiguous_rollback", ["d.t"]]), end]
    );
    let of_other_tables = FeedView { tables: TableFilter::new(["d.u"]), ..view(vec![]) };
    assert!(shown(of_other_tables, &insert, DoubtCause::AmbiguousRollback).is_empty());
}

#[test]
fn the_text_of_a_statement_is_withheld_if_it_mentions_anything_outside_the_feed() {
    let text_of =
        |text| lines(&output(view(vec![transform("id > 0")]), [statement(1, text)]))[0]["ddl"].clone();
    for text in [
        "CREATE TABLE x LIKE other.secret",
        "CREATE OR REPLACE TABLE d.x (LIKE secret)",
        "CREATE TABLE IF NOT EXISTS x LIKE SECRET",
        "CREATE TABLE x LIKE t",
        "CREATE TABLE x SELECT * FROM other.secret",
        "CREATE TABLE x AS TABLE other.secret",
        "CREATE TABLE x (a INT, FOREIGN KEY (a) REFERENCES `other`.`secret` (id))",
        "ALTER TABLE x ADD b INT REFERENCES u (id), ADD c INT REFERENCES secret (id)",
        r"ALTER TABLE x COMMENT 'a\', ADD FOREIGN KEY (a) REFERENCES other.secret (id)",
        "CREATE TABLE x (a INT) ENGINE=MERGE UNION=(u, other.secret)",
        "ALTER TABLE x ADD a INT DEFAULT nextval(other.secret)",
        "ALTER TABLE x ADD a INT DEFAULT NEXT VALUE FOR other.secret",
        "ALTER TABLE x ADD a INT DEFAULT other.secret.nextval",
        "CREATE TABLE x (a INT) CONNECTION='mysql://user:password@host/other/secret'",
        "RENAME TABLE x TO y, other.secret TO other.hidden",
        "RENAME TABLE x TO mysql.x",
        "ALTER TABLE x RENAME TO other.secret",
        "ALTER TABLE x EXCHANGE PARTITION p WITH TABLE other.secret",
    ] {
        assert_eq!(text_of(text), Json::Null, "{text}");
    }
    for text in [
        "CREATE TABLE x LIKE u",
        "CREATE TABLE x (a DECIMAL(3,1) DEFAULT 1.5 REFERENCES d.u (id), connection TEXT CHECK (connection LIKE 'a%')) ENGINE=InnoDB",
        "ALTER TABLE x EXCHANGE PARTITION p WITH TABLE u",
        "RENAME TABLE x TO y, u TO x",
    ] {
        assert_eq!(text_of(text), text);
    }
    let Statement::Ddl(ddl) = classify("other", "ALTER TABLE d.x ADD a INT") else { panic!("it is DDL") };
    let line = &lines(&output(view(vec![]), [frame(1, Body::Ddl(ddl), Bytes::new())]))[0];
    assert!(line["ddl"].is_string() && line["databaseName"].is_null(), "{line}");
}

/// The table `d.t` keeps its definition and its catalog id when it is swapped with the masked table.
#[test]
fn a_mask_follows_a_swap_whether_or_not_the_reader_has_seen_it() {
    let swap = "RENAME TABLE t TO tmp, u TO t, tmp TO u";
    let mut history = catalog();
    let what = CatalogItem::Ddl { schema: "d".into(), statement: swap.into() };
    history.push(Arc::new(CatalogEntry { id: CatalogId(1), began: scn(2), what }));
    let masks = [("v".to_owned(), Mask::Redact)].into();
    let masked = TableTransform { masks, ..TableTransform::new(TableName::new("d", "u")) };
    let insert = |number, v| changes(number, &[(None, row(1, v))], &mut Ledger::default());
    let frames = [
        insert(1, "plain"),
        statement(2, swap),
        insert(3, "hush"),
        statement(4, "ALTER TABLE t ALTER v SET DEFAULT 'hush'"),
    ];
    for first in [0, 2] {
        let (mut engine, mut out) =
            (FeedEngine::new(view(vec![masked.clone()]), start(None)), FeedOutput::default());
        for frame in &frames[first..] {
            engine.take(frame.clone(), &history).expect("readable");
            engine.write(Micros(1), &mut out).expect("readable");
        }
        let text = String::from_utf8_lossy(&out.bytes);
        assert!(
            text.contains("***") && !text.contains("hush") && text.contains("plain") == (first == 0),
            "{text}"
        );
    }
}

#[test]
fn a_table_that_is_renamed_to_before_the_cursor_is_read_there() {
    let cursor = |table| {
        let changelog = if table == "m" { Changelog::Exact } else { Changelog::Upserts };
        Some(CopyCursor { changelog, ..CopyCursor::before(TableName::new("d", table)) })
    };
    for (text, then) in [("RENAME TABLE z TO a", "a"), ("RENAME TABLE y TO z", "m"), ("TRUNCATE a", "m")] {
        let mut engine = FeedEngine::new(view(vec![]), start(cursor("m")));
        engine.take(statement(1, text), &catalog()).expect("readable");
        engine.write(Micros(1), &mut FeedOutput::default()).expect("readable");
        assert_eq!(
            (engine.position().copy.clone(), engine.wants_chunk()),
            (cursor(then), cursor(then).zip(Some(true)))
        );
    }
}

/// The table after each transaction, and the frames of those.
struct ModelTable {
    rows: BTreeMap<u32, String>,
    frames: Vec<Transaction>,
}

impl ModelTable {
    /// Inserts the row, or else deletes, moves or changes it.
    fn write(&mut self, id: u32, how: u32) {
        let (before, number) = (self.rows.remove(&id).map(|v| (id, v)), self.frames.len() + 1);
        let to = if self.rows.contains_key(&how) || before.is_none() { id } else { how };
        let after = (before.is_none() || !how.is_multiple_of(3)).then(|| (to, format!("{}", (id + how) % 3)));
        self.rows.extend(after.clone());
        self.frames.push(changes(number, &[(before, after)], &mut Ledger::default()));
    }

    fn chunk(&self, cursor: &CopyCursor) -> ExistingChunk {
        let high = scn(self.frames.len());
        if cursor.table > table().name {
            return ExistingChunk { rows: None, table: None, keys: Vec::new(), next: None, high };
        }
        let from = cursor.key.as_ref().map_or(0, |key| id_of(key) + 1);
        let read: Vec<_> = self.rows.range(from..).take(3).collect();
        let keys: Vec<_> = read
            .iter()
            .map(|(id, _)| KeyCursor {
                order: KeyCursor::order_of(&table()),
                values: vec![id.to_string().into()],
            })
            .collect();
        let images: Vec<_> = read.iter().map(|(id, v)| image(**id, Some(v))).collect();
        let events = [table_map(0, 9), rows(EventType::WriteRowsV1, 0, 0, &images)].concat();
        let events = if images.is_empty() { Vec::new() } else { events };
        let next =
            keys.get(2).map(|key| CopyCursor { key: Some(key.clone()), ..CopyCursor::before(table().name) });
        let rows = ChunkRows { table: table(), events, count: 0, next: None };
        let chunk = Chunk { rows, format: mariadb().canonical().to_vec(), high, read_at: Micros(1) };
        let next = next.or(Some(CopyCursor::behind(&table().name)));
        ExistingChunk {
            rows: Some(chunk.into_delivery().expect("sound")),
            table: Some(table()),
            keys,
            next,
            high,
        }
    }
}

fn id_of(key: &KeyCursor) -> u32 {
    String::from_utf8_lossy(&key.values[0]).parse().expect("a number")
}

proptest! {
    /// Each row that the reader has is always as the table had it at the reader's position: a late chunk undoes nothing.
    /// In an exact changelog, each line also finds the row that the lines before it left.
    #[test]
    fn existing_rows_and_changes_add_up_to_the_table_wherever_the_reader_is_cut_off(
        existing in prop::collection::btree_set(0..16_u32, 0..16),
        steps in prop::collection::vec((0..4, 0..16_u32, 0..16_u32), 0..60),
        changelog in prop::sample::select(vec![Changelog::Exact, Changelog::Upserts]),
    ) {
        let mut model = ModelTable { rows: existing.iter().map(|id| (*id, (id % 3).to_string())).collect(), frames: vec![] };
        let mut states = vec![model.rows.clone()];
        let reader = |position| FeedEngine::new(view(vec![transform("v <> '0'")]), position);
        let (mut stored, mut copy) = (start(Some(CopyCursor { changelog, ..CopyCursor::before_all() })), BTreeMap::new());
        let (mut engine, mut seen, mut shown) = (reader(stored.clone()), BTreeSet::new(), BTreeSet::new());
        for (step, id, how) in steps.into_iter().chain([(3, 0, 0); 200]) {
            let (mut out, at) = (FeedOutput::default(), engine.position().scn);
            match step {
                0 => {
                    model.write(id, how);
                    states.push(model.rows.clone());
                }
                1 => engine = reader(stored.clone()),
                _ if engine.take_chunk_if_due(at)? => {}
                _ => match (engine.wants_chunk(), model.frames.get(at.log_pos as usize)) {
                    (Some((cursor, _)), _) => engine.hold(model.chunk(&cursor), &catalog()),
                    (None, Some(frame)) => engine.take(frame.clone(), &catalog())?,
                    (None, None) => {}
                },
            }
            engine.write(Micros(1), &mut out)?;
            for line in lines(&out) {
                let id = line["key"]["id"].as_u64().unwrap_or_default() as u32;
                prop_assert!(line["op"] != "r" || seen.insert(id), "{} came twice", id);
                if line["op"].is_string() {
                    shown.insert(id);
                    let found = copy.get(&id).map(String::as_str);
                    prop_assert!(changelog != Changelog::Exact || found == line["before"]["v"].as_str(), "{} finds {:?}", line, found);
                }
                match (line["position"].as_str(), line["after"]["v"].as_str()) {
                    (Some(position), _) => stored = position.parse()?,
                    (None, Some(v)) => drop(copy.insert(id, v.to_owned())),
                    (None, None) => drop(copy.remove(&id)),
                }
            }
            let then = &states[stored.scn.log_pos as usize];
            prop_assert!(copy.iter().all(|(id, v)| then.get(id) == Some(v)), "{:?} of {:?}", copy, then);
            let named = stored.copy.iter().filter_map(|cursor| cursor.key.as_ref());
            prop_assert!(named.into_iter().all(|key| shown.contains(&id_of(key))), "a hidden row's key");
        }
        model.rows.retain(|_, v| v != "0");
        prop_assert_eq!((copy, &engine.position().copy), (model.rows, &None));
    }

    /// A sink that commits its progress with the messages has each once, however transactions are split.
    #[test]
    fn messages_come_once_from_any_progress_that_was_committed(cuts in prop::collection::vec(1..5_usize, 12)) {
        let frames = || (1..=3).map(|number| changes(number, &[(None, row(1, "a")), (row(1, "a"), row(2, "a"))], &mut Ledger::default()));
        let routing = Routing { topic: "{schema} {table}".into(), is_kafka: true, ..Routing::default() };
        let (mut progress, mut sent) = (SinkProgress { moves: 0, position: start(None), partly: None }, Vec::new());
        for cut in cuts {
            let mut outbox = Outbox::new(routing.clone(), 7, progress.clone(), ["0-7-2/3".to_owned()].into());
            outbox.take(output(view(vec![]), frames().filter(|frame| frame.header.scn > progress.position.scn)));
            let batch = outbox.batch(cut);
            sent.extend(batch.messages.iter().map(|one| format!("{} {} {}", one.topic, one.id, one.value.is_some())));
            progress = batch.progress;
        }
        let all = (1..=3).flat_map(|number| ["1 true", "2 true", "2 false", "3 true"].map(|rest| format!("d_t 0-7-{number}/{rest}")));
        prop_assert_eq!(sent, all.filter(|one| !one.contains("0-7-2/3")).collect::<Vec<_>>());
        prop_assert_eq!((progress.position.scn, progress.partly), (scn(3), None));
    }
}

#[test]
fn what_a_sink_has_committed_counts_unless_the_feed_was_moved_since() {
    let at = |moves, number| SinkProgress {
        moves,
        position: FeedPosition { scn: scn(number), ..start(None) },
        partly: None,
    };
    for (agreed, committed, must_have, then) in [
        (at(1, 5), Some(at(1, 7)), true, Some(at(1, 7))),
        (at(1, 5), Some(at(1, 3)), true, Some(at(1, 3))),
        (at(1, 5), None, true, None),
        (at(2, 5), Some(at(1, 7)), false, Some(at(2, 5))),
        (at(1, 5), Some(at(1, 3)), false, Some(at(1, 5))),
        (at(0, 1), Some(at(4, 7)), false, Some(at(0, 7))),
    ] {
        assert_eq!(agreed.or_committed(committed, must_have), then);
    }
}
