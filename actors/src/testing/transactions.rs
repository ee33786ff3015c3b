//! Builds synthetic transactions and catalog entries for tests.

use std::sync::Arc;

use bytes::Bytes;
use weft_core::common::catalog::{CatalogEntry, CatalogId, CatalogItem, TableVersion};
use weft_core::common::instance::InstanceId;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;
use weft_core::common::transaction::{
    Body, Ddl, DdlKind, Part, RowKind, RowStamp, Rows, Span, TableUse, Transaction, TransactionHeader,
};
use weft_core::common::version::Version;
use weft_core::transport::delivery::Delivery;

/// SCN of the `n`-th made-up transaction, counted from 1.
pub fn scn(n: u64) -> Scn {
    Scn::of_transaction(1, 1, 100 * n)
}

/// Catalog entry 0: a format; the made-up transactions name it.
pub fn format_entry() -> CatalogEntry {
    CatalogEntry { id: CatalogId(0), began: Scn::ZERO, what: CatalogItem::Format(vec![15; 40]) }
}

/// A catalog entry for a table without columns.
pub fn table_entry(id: u32, schema: &str, table: &str) -> CatalogEntry {
    let version = TableVersion {
        name: TableName::new(schema, table),
        columns: Vec::new(),
        primary_key: Vec::new(),
        unique_keys: Vec::new(),
        foreign_keys: Vec::new(),
        exact: true,
    };
    CatalogEntry { id: CatalogId(id), began: Scn::ZERO, what: CatalogItem::Table(version) }
}

fn with_body(at: Scn, body: Body, raw: Vec<u8>) -> Transaction {
    Transaction {
        header: TransactionHeader {
            scn: at,
            server_id: 1,
            gtid: None,
            commit_time: Micros::from_secs(at.log_pos),
            format: CatalogId(0),
            body,
        },
        raw: Bytes::from(raw),
    }
}

/// The instance's heartbeat.
pub fn heartbeat(at: Scn, written: Micros) -> Transaction {
    with_body(at, Body::Heartbeat { written }, Vec::new())
}

/// The `n`-th made-up transaction as a pull brings it: one row of `shop.t`, of instance 1.
pub fn one_row(n: u64) -> Arc<Delivery> {
    let table = table_entry(1, "shop", "t");
    let CatalogItem::Table(version) = table.what else { unreachable!("it is a table") };
    let transaction = inserts(scn(n), &[(1, version.name.clone(), InstanceId(1))], 8);
    Arc::new(Delivery {
        transaction,
        tables: [Arc::new(version)].into(),
        format: Arc::default(),
        refused: None,
        merged: false,
    })
}

/// The same of a TRUNCATE of that table.
pub fn truncate(n: u64) -> Arc<Delivery> {
    let statement = Ddl {
        kind: DdlKind::Destructive,
        schema: "shop".to_owned(),
        statement: "TRUNCATE t".to_owned(),
        tables: vec![TableName::new("shop", "t")],
    };
    let transaction = with_body(scn(n), Body::Ddl(statement), Vec::new());
    Arc::new(Delivery { transaction, tables: Default::default(), ..Delivery::clone(&one_row(n)) })
}

/// One inserted row for each `(catalog id, table, origin)`, each with an image of `image_bytes`.
pub fn inserts(at: Scn, rows: &[(u32, TableName, InstanceId)], image_bytes: u32) -> Transaction {
    inserts_part(at, rows, image_bytes, None)
}

/// The same as one part of a large transaction; its row numbers follow the part's SCN.
pub fn inserts_part(
    at: Scn,
    rows: &[(u32, TableName, InstanceId)],
    image_bytes: u32,
    part: Option<Part>,
) -> Transaction {
    let mut raw = Vec::new();
    let mut body = Rows { part, ..Rows::default() };
    for (n, (id, name, origin)) in rows.iter().enumerate() {
        let found = body.tables.iter().position(|used| used.version == CatalogId(*id));
        let table = found.unwrap_or_else(|| {
            body.tables.push(TableUse { name: name.clone(), version: CatalogId(*id), table_map: Span::NONE });
            body.tables.len() - 1
        });
        let row = at.row + n as u32 + 1;
        let after = Span { at: raw.len() as u32, len: image_bytes };
        raw.resize(raw.len() + image_bytes as usize, row as u8);
        body.rows.push(RowStamp {
            row,
            table: table as u16,
            kind: RowKind::Insert,
            key: KeyHash(u128::from(at.log_pos) << 32 | u128::from(row)),
            moved: None,
            version: Version::new(Micros::from_secs(at.log_pos), *origin),
            base: None,
            before: Span::NONE,
            after,
        });
    }
    with_body(at, Body::Rows(body), raw)
}
