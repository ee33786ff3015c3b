//! Measures the cost of appending a transaction to the event buffer, and of reading it back. Run it with
//! `cargo bench --bench buffer`.

use std::hint::black_box;

use bytes::Bytes;
use criterion::{BatchSize, Criterion, Throughput, criterion_group, criterion_main};
use tempfile::TempDir;
use weft_actors::ports::EventBuffer;
use weft_core::capture::buffer::frame;
use weft_core::common::catalog::{CatalogEntry, CatalogId, CatalogItem};
use weft_core::common::instance::InstanceId;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;
use weft_core::common::transaction::{
    Body, RowKind, RowStamp, Rows, Span, TableUse, Transaction, TransactionHeader,
};
use weft_core::common::version::Version;
use weft_storage::buffer::{BufferOptions, MmapBuffer};

/// Rows of all transactions together.
const ROWS: u32 = 10_000;
/// Bytes of a row's image, and of the table map in front.
const IMAGE_BYTES: u32 = 40;
const TABLE_MAP_BYTES: u32 = 60;

/// The transaction at `pos` that inserts so many rows.
fn transaction(pos: u64, rows: u32) -> Transaction {
    let stamp = |row: u32| RowStamp {
        row: row + 1,
        table: 0,
        kind: RowKind::Insert,
        key: KeyHash(u128::from(pos) << 64 | u128::from(row)),
        moved: None,
        version: Version::new(Micros(pos), InstanceId(1)),
        base: None,
        before: Span::NONE,
        after: Span { at: TABLE_MAP_BYTES + row * IMAGE_BYTES, len: IMAGE_BYTES },
    };
    let table_map = Span { at: 0, len: TABLE_MAP_BYTES };
    let tables = vec![TableUse { name: TableName::new("shop", "orders"), version: CatalogId(0), table_map }];
    let body =
        Body::Rows(Rows { tables: tables.into(), rows: (0..rows).map(stamp).collect(), ..Rows::default() });
    let header = TransactionHeader {
        scn: Scn::of_transaction(1, 1, pos),
        server_id: 7,
        gtid: None,
        commit_time: Micros(pos),
        format: CatalogId(0),
        body,
    };
    Transaction { header, raw: Bytes::from(vec![7; (TABLE_MAP_BYTES + rows * IMAGE_BYTES) as usize]) }
}

/// An empty buffer, and the directory that it lives in.
fn open() -> (MmapBuffer, TempDir) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let options =
        BufferOptions { instance: "sh.main".into(), budget_bytes: 1 << 30, segment_bytes: 64 << 20 };
    let (buffer, _) = MmapBuffer::open(directory.path(), options).expect("an empty directory");
    let entry = CatalogEntry { id: CatalogId(0), began: Scn::ZERO, what: CatalogItem::Format(vec![1]) };
    buffer.add_catalog(entry).expect("it is the first");
    buffer.begin(Scn::ZERO).expect("nothing is in it");
    (buffer, directory)
}

fn append(buffer: &MmapBuffer, transactions: &[Transaction]) {
    for transaction in transactions {
        buffer.append(transaction).expect("there is room");
    }
}

fn appending_and_reading(criterion: &mut Criterion) {
    for each in [1, 1_000] {
        let transactions: Vec<Transaction> =
            (1..=u64::from(ROWS / each)).map(|pos| transaction(pos, each)).collect();
        let bytes = transactions.iter().map(|one| frame::encode(one).expect("it fits").len() as u64).sum();
        let mut group = criterion.benchmark_group(format!("buffer, {each} rows a transaction"));
        group.throughput(Throughput::ElementsAndBytes { elements: u64::from(ROWS), bytes });
        group.bench_function("append", |bencher| {
            // The buffer and its directory are dropped after the measurement.
            let add = |(buffer, directory): (MmapBuffer, TempDir)| {
                append(&buffer, &transactions);
                (buffer, directory)
            };
            bencher.iter_batched(open, add, BatchSize::PerIteration);
        });
        let (buffer, _directory) = open();
        append(&buffer, &transactions);
        group.bench_function("read", |bencher| {
            bencher.iter(|| {
                let mut reader = buffer.reader(Scn::ZERO).expect("all is there");
                while let Some(frame) = reader.next().expect("sound frames") {
                    black_box(&frame);
                }
            });
        });
    }
}

criterion_group!(stages, appending_and_reading);
criterion_main!(stages);
