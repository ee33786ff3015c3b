//! A synthetic binlog for tests, and a capture of it that assigns versions as the real one does.

use bytes::Bytes;
use weft_core::capture::stamp::{self, UNSTAMPED};
use weft_core::common::catalog::{CatalogEntry, CatalogId, CatalogItem};
use weft_core::common::gtid::Gtid;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;
use weft_core::common::transaction::{
    Body, Part, RowKind, RowStamp, Rows, Span, TableUse, Transaction, TransactionHeader,
};

use super::transactions::{format_entry, scn, table_entry};
use crate::binlog::args::ReplicatorArgs;

/// A transaction of the binlog.
#[derive(Debug, Clone)]
pub struct Logged {
    /// Counted from 1.
    pub number: u64,
    /// Keys of the rows that it changes; none: the heartbeat.
    pub keys: Vec<u8>,
    /// In whole seconds, so that many have the same one.
    pub second: u64,
    /// Rows that a part of it has at most.
    pub part_rows: usize,
    /// Which of some tables it is about.
    pub table: u8,
}

impl Logged {
    pub fn scn(&self) -> Scn {
        scn(self.number)
    }

    fn transaction(&self, at: Scn, body: Body, raw: Vec<u8>) -> Transaction {
        let header = TransactionHeader {
            scn: at,
            server_id: 1,
            gtid: Some(Gtid::mariadb(0, 1, self.number)),
            commit_time: Micros::from_secs(self.second),
            format: CatalogId(0),
            body,
        };
        Transaction { header, raw: Bytes::from(raw) }
    }

    fn rows(&self, table: TableUse) -> Rows {
        let rows = self.keys.iter().zip(1..).map(|(key, row)| RowStamp {
            row,
            table: 0,
            kind: RowKind::Update,
            key: KeyHash(u128::from(*key) + 1),
            moved: None,
            version: UNSTAMPED,
            base: None,
            before: Span::NONE,
            after: Span { at: 0, len: 40 },
        });
        Rows { rows: rows.collect(), tables: [table].into(), ..Rows::default() }
    }
}

/// Captures the transactions that are not in the buffer yet.
pub fn capture(args: &ReplicatorArgs, log: &[Logged]) {
    let newest = args.buffer.newest().unwrap_or(Scn::ZERO);
    log.iter().filter(|logged| logged.scn() > newest).for_each(|logged| capture_one(args, logged, true));
}

/// Captures the transaction that comes next; if not `whole`, a kill comes before its last part.
pub fn capture_one(args: &ReplicatorArgs, logged: &Logged, whole: bool) {
    let at = logged.scn();
    let mut frames = if logged.keys.is_empty() {
        let written = Micros::from_secs(logged.second);
        args.ledger.write(|ledger| ledger.note_heartbeat(written));
        vec![logged.transaction(at, Body::Heartbeat { written }, Vec::new())]
    } else {
        stamped(args, logged)
    };
    if !whole {
        frames.pop();
    }
    frames.iter().for_each(|frame| args.buffer.append(frame).expect("it rises"));
    if whole {
        args.ledger.write(|ledger| ledger.advance(at));
        args.reached.update(|reached| frames.iter().for_each(|frame| reached.pass(frame)));
        args.newest.send_replace(at);
    }
}

/// The transaction's frames: one, or its parts.
fn stamped(args: &ReplicatorArgs, logged: &Logged) -> Vec<Transaction> {
    let at = logged.scn();
    let mut rows = logged.rows(table(args, logged));
    let time = args
        .ledger
        .write(|ledger| stamp::stamp(&mut rows, &[], ledger, args.id, Micros::from_secs(logged.second)));
    if time.bumped {
        args.store.record_stamp(at, time.time).expect("memory takes it");
    }
    let count = rows.rows.len().div_ceil(logged.part_rows);
    let chunks = rows.rows.chunks(logged.part_rows).zip(0..);
    let frames = chunks.map(|(chunk, index)| {
        let part = Part { index, last: index as usize + 1 == count };
        let part = (count > 1).then_some(part);
        let body = Rows { rows: chunk.into(), tables: rows.tables.clone(), part, ..Rows::default() };
        let before = index * logged.part_rows as u32;
        logged.transaction(at.with_row(before), Body::Rows(body), vec![logged.number as u8; 40])
    });
    frames.collect()
}

/// The table's entry of the catalog, added where it is new.
fn table(args: &ReplicatorArgs, logged: &Logged) -> TableUse {
    let buffer = &args.buffer;
    let name = TableName::new("shop", format!("t{}", logged.table));
    let add = |entry: CatalogEntry| {
        let id = entry.id;
        buffer.add_catalog(CatalogEntry { began: logged.scn(), ..entry }).expect("the next id");
        id
    };
    if !buffer.catalog().iter().any(|entry| matches!(entry.what, CatalogItem::Format(_))) {
        add(format_entry());
    }
    let is_table = |item: &CatalogItem| matches!(item, CatalogItem::Table(table) if table.name == name);
    let known = buffer.catalog().iter().rfind(|entry| is_table(&entry.what)).map(|entry| entry.id);
    let next = buffer.catalog().len() as u32;
    let version = known.unwrap_or_else(|| add(table_entry(next, &name.schema, &name.table)));
    TableUse { name, version, table_map: Span::NONE }
}
