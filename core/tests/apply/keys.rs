//! Tests of tables whose key hashes do not reliably identify rows: when such a table stops a shard, and how
//! it is written otherwise.

use std::sync::Arc;

use bytes::Bytes;
use weft_core::apply::applier::step::{Outcome, Step};
use weft_core::capture::binlog::value::Value;
use weft_core::capture::key::TableKeys;
use weft_core::capture::key::hasher::legacy_table_wide_value;
use weft_core::common::catalog::index::IndexPart;
use weft_core::common::catalog::{Column, TableVersion, UniqueKey};
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::Scn;
use weft_core::common::stop::{StopCode, StopKind};
use weft_core::common::transaction::{Body, Span, UniqueStamp};
use weft_core::transport::channel::groups::join;
use weft_core::transport::delivery::Delivery;
use weft_core::transport::filter::decide::ConflictRule;

use super::paths::{batch, lww, row, update};
use super::script::Script;
use super::support::{Builder, Change, scn, unit, version};

/// Rows that lack a value of their table's key all have the same key hash, which is none. They must not be folded into one.
#[test]
fn rows_without_a_key_stop_the_shard_instead_of_being_folded_into_one() {
    for rule in [ConflictRule::None, ConflictRule::LastWriteWins] {
        let mut builder = Builder::new(30);
        for id in 1..=3 {
            builder = builder.change(Change::of(None, Some(row(id, id)), version(9), None));
        }
        let mut delivery = Arc::into_inner(builder.build()).expect("nobody else has it");
        let Body::Rows(rows) = &mut delivery.transaction.header.body else { panic!("it has rows") };
        rows.rows.iter_mut().for_each(|row| row.key = KeyHash::NONE);
        let mut apply = batch(rule, &[Arc::new(delivery)]);
        assert!(matches!(apply.start(), Step::Begin(_)));
        let ledger = weft_core::capture::ledger::Ledger::default();
        assert!(matches!(apply.next(Outcome::Ok, &ledger), Step::RollBack));
        let Step::Stop(stop) = apply.next(Outcome::Ok, &ledger) else { panic!("it stops") };
        assert_eq!(stop.kind, StopKind::DoesNotFit);
        assert_eq!(stop.scn.map(Scn::transaction), Some(scn(30)));
        assert_eq!((stop.reason.code, stop.reason.tables.len()), (StopCode::UnusableKey, 1));
    }
}

/// A delivery of one row change whose table has a key in a collation that Weft has no collation keys for.
fn inexact_key(n: u64, change: Change) -> Arc<Delivery> {
    Arc::new(keyed_by(9999, n, change))
}

/// A delivery of one row change whose table has a key of this collation.
fn keyed_by(collation: u16, n: u64, change: Change) -> Delivery {
    let mut delivery = Arc::into_inner(Builder::new(n).change(change).build()).expect("nobody else has it");
    let mut table = TableVersion::clone(&delivery.tables[0]);
    table.columns = vec![Column {
        name: "name".into(),
        type_code: 15,
        meta: 40,
        nullable: false,
        unsigned: false,
        collation,
        column_type: None,
        default: None,
        generated: false,
        labels: Vec::new(),
    }];
    delivery.tables = [Arc::new(table)].into();
    delivery
}

/// utf8mb4_uca1400_ai_ci, for which the first release had no collation keys.
const NEWLY_WEIGHED: u16 = 2304;

/// The same as that release stamped it: the key's hash is another one, and all rows of the table have a value.
fn of_earlier_release(n: u64, change: Change) -> Arc<Delivery> {
    let mut delivery = keyed_by(NEWLY_WEIGHED, n, change);
    let hash = legacy_table_wide_value(&delivery.tables[0]).expect("its key is newly weighed");
    let Body::Rows(rows) = &mut delivery.transaction.header.body else { panic!("it has rows") };
    rows.unique.push(UniqueStamp { row: 0, hash, after: true, changed: false });
    Arc::new(delivery)
}

/// The same row has two hashes in the frames of two releases: the older of its states could be written last.
#[test]
fn rows_stay_in_order_with_those_that_an_earlier_release_could_not_weigh() {
    let change = |id| Change::of(Some(row(id, 1)), Some(row(id, 2)), version(9), None);
    let ours = |n, id| Arc::new(keyed_by(NEWLY_WEIGHED, n, change(id)));
    let groups = |deliveries: &[Arc<Delivery>]| {
        let units = deliveries.iter().zip(0..).map(|(delivery, sequence)| unit(delivery, sequence));
        join(units.collect()).iter().map(Vec::len).collect::<Vec<usize>>()
    };
    assert_eq!(groups(&[ours(10, 1), ours(11, 2), ours(12, 3)]), [1, 1, 1]);
    assert_eq!(groups(&[of_earlier_release(10, change(1)), ours(11, 2), ours(12, 3)]), [3]);
    assert_eq!(groups(&[ours(10, 1), ours(11, 2), of_earlier_release(12, change(3))]), [3]);
}

/// Its hash does not identify the row, although Weft now computes collation keys for the table.
#[test]
fn a_change_that_an_earlier_release_could_not_weigh_stops_the_shard_where_versions_decide() {
    let insert = || Change::of(None, Some(row(1, 1)), version(9), None);
    let mut apply = lww(&[Arc::new(keyed_by(NEWLY_WEIGHED, 30, insert())), of_earlier_release(31, insert())]);
    assert!(matches!(apply.start(), Step::Begin(_)));
    let ledger = weft_core::capture::ledger::Ledger::default();
    assert!(matches!(apply.next(Outcome::Ok, &ledger), Step::RollBack));
    let Step::Stop(stop) = apply.next(Outcome::Ok, &ledger) else { panic!("it stops") };
    assert!(
        stop.reason.text.contains("shop.t") && stop.reason.text.contains("earlier release"),
        "{}",
        stop.reason
    );
}

/// An insert of a row whose only column is this text, in this collation.
fn insert_text(collation: u16, text: &str) -> Arc<Delivery> {
    let mut delivery = keyed_by(collation, 30, Change::of(None, Some(row(1, 1)), version(9), None));
    let image = [&[0, text.len() as u8], text.as_bytes()].concat();
    let Body::Rows(rows) = &mut delivery.transaction.header.body else { panic!("it has rows") };
    rows.rows[0].after = Span { at: 0, len: image.len() as u32 };
    delivery.transaction.raw = Bytes::from(image);
    Arc::new(delivery)
}

/// Such a value has the hash of the value without the space, which is another row.
#[test]
fn a_primary_key_that_ends_in_a_space_stops_the_shard_only_in_an_unknown_collation_that_does_not_pad() {
    const CZECH_CI: u16 = 234;
    const CS_0900_AI_CI: u16 = 266;
    let ledger = weft_core::capture::ledger::Ledger::default();
    for (collation, text) in [(CZECH_CI, "a "), (CS_0900_AI_CI, "a"), (255, "a ")] {
        let mut apply = lww(&[insert_text(collation, text)]);
        apply.start();
        assert!(matches!(apply.next(Outcome::Ok, &ledger), Step::Lock(_)), "{collation} {text:?}");
    }
    let mut apply = lww(&[insert_text(CS_0900_AI_CI, "a ")]);
    apply.start();
    assert!(matches!(apply.next(Outcome::Ok, &ledger), Step::RollBack));
    let Step::Stop(stop) = apply.next(Outcome::Ok, &ledger) else { panic!("it stops") };
    assert_eq!((stop.reason.code, stop.scn.map(Scn::transaction)), (StopCode::UnusableKey, Some(scn(30))));
    for word in ["shop.t", "column name"] {
        assert!(stop.reason.text.contains(word), "{word} in {}", stop.reason);
    }
}

/// Release e7a59f37 described such a key without its parts, and gave all rows of the table one value instead.
#[test]
fn rows_with_different_prefixes_pass_each_other_but_not_rows_that_an_earlier_release_stamped() {
    let parts = [IndexPart { column: 0, prefix: Some(3) }];
    let (now, earlier) = (UniqueKey::of_parts("k", &parts), UniqueKey::of_parts("k", &[]));
    let groups = |updates: &[(&UniqueKey, &str)]| {
        let units = updates.iter().zip(1..).map(|((key, text), id)| {
            let mut delivery =
                keyed_by(45, id, Change::of(Some(row(id, 1)), Some(row(id, 2)), version(9), None));
            let table = TableVersion {
                unique_keys: vec![(*key).clone()],
                ..TableVersion::clone(&delivery.tables[0])
            };
            let values: Vec<_> = TableKeys::new(&table)
                .unique(&table.columns, &[Value::Bytes(text.as_bytes())])
                .flatten()
                .collect();
            let Body::Rows(rows) = &mut delivery.transaction.header.body else { panic!("it has rows") };
            rows.unique.extend(values.into_iter().map(|hash| UniqueStamp {
                row: 0,
                hash,
                after: true,
                changed: false,
            }));
            delivery.tables = [Arc::new(table)].into();
            unit(&Arc::new(delivery), id)
        });
        join(units.collect()).iter().map(Vec::len).collect::<Vec<usize>>()
    };
    assert_eq!(groups(&[(&now, "abc1"), (&now, "xyz1"), (&now, "ABC2")]), [2, 1]);
    assert_eq!(groups(&[(&earlier, "abc1"), (&now, "def1"), (&now, "xyz1")]), [3]);
}

/// What the server compares in such a key is in no row image: a value of it could go to two rows.
#[test]
fn a_unique_key_over_an_expression_stops_the_shard_where_versions_decide() {
    let mut delivery = Delivery::clone(&update(30, 1, 9, None));
    let mut table = TableVersion::clone(&delivery.tables[0]);
    table.unique_keys = vec![UniqueKey { name: "start".into(), columns: Vec::new() }];
    delivery.tables = [Arc::new(table)].into();
    let mut apply = lww(&[update(20, 1, 8, None), Arc::new(delivery)]);
    assert!(matches!(apply.start(), Step::Begin(_)));
    let ledger = weft_core::capture::ledger::Ledger::default();
    assert!(matches!(apply.next(Outcome::Ok, &ledger), Step::RollBack));
    let Step::Stop(stop) = apply.next(Outcome::Ok, &ledger) else { panic!("it stops") };
    assert_eq!((stop.kind, stop.scn.map(Scn::transaction)), (StopKind::DoesNotFit, Some(scn(30))));
    assert_eq!(stop.reason.code, StopCode::UnusableKey);
    for word in ["shop.t", "unique key start", "!shop.t"] {
        assert!(stop.reason.text.contains(word), "{word} in {}", stop.reason);
    }
}

/// One row was inserted, deleted and inserted again under two spellings. Folding by hash deleted it last.
#[test]
fn keys_that_cannot_be_weighed_are_written_in_order_and_unfolded_one_way() {
    let (a, also_a) = (row(1, 1), row(2, 2));
    let changes = [
        (None, Some(a)),
        (Some(a), None),
        (None, Some(also_a)),
        (Some(also_a), Some(a)),
        (Some(a), Some(also_a)),
    ];
    let deliveries: Vec<Arc<Delivery>> = (10..)
        .zip(changes)
        .map(|(n, (before, after))| inexact_key(n, Change::of(before, after, version(n), None)))
        .collect();
    let mut script = Script::new(&[], &[]);
    let steps = script.run(batch(ConflictRule::None, &deliveries));
    assert_eq!(steps, ["Begin", "Lock", "WriteMark", "Write", "Commit", "Done"]);
    let kinds: Vec<&str> = script.writes.iter().map(|write| &write[..6]).collect();
    assert_eq!(kinds, ["insert", "delete", "insert", "delete", "insert", "delete", "insert"]);
}
