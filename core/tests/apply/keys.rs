//! Rows whose keys do not distinguish them: where such a table stops a shard, and how it is written where it does not.

use std::sync::Arc;

use weft_core::catalog::{Column, TableVersion, UniqueKey};
use weft_core::channel::window::join;
use weft_core::delivery::Delivery;
use weft_core::filter::decide::ConflictRule;
use weft_core::key::hasher::value_of_all_rows_before;
use weft_core::key_hash::KeyHash;
use weft_core::scn::Scn;
use weft_core::sink::step::{Outcome, Step};
use weft_core::stop::{StopCode, StopKind};
use weft_core::transaction::{Body, UniqueStamp};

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
        let ledger = weft_core::ledger::Ledger::default();
        assert!(matches!(apply.next(Outcome::Ok, &ledger), Step::RollBack));
        let Step::Stop(stop) = apply.next(Outcome::Ok, &ledger) else { panic!("it stops") };
        assert_eq!(stop.kind, StopKind::DoesNotFit);
        assert_eq!(stop.scn.map(Scn::transaction), Some(scn(30)));
        assert_eq!((stop.reason.code, stop.reason.tables.len()), (StopCode::UnusableKey, 1));
    }
}

/// A delivery of one row change whose table has a key of a collation that is not weighed.
fn unweighed(n: u64, change: Change) -> Arc<Delivery> {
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

/// utf8mb4_uca1400_ai_ci, which the first release did not weigh.
const NEWLY_WEIGHED: u16 = 2304;

/// The same as that release stamped it: the key's hash is another one, and all rows of the table have a value.
fn of_earlier_release(n: u64, change: Change) -> Arc<Delivery> {
    let mut delivery = keyed_by(NEWLY_WEIGHED, n, change);
    let hash = value_of_all_rows_before(&delivery.tables[0]).expect("its key is newly weighed");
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

/// Its hash says nothing about which row it is, though the table's keys are weighed by now.
#[test]
fn a_change_that_an_earlier_release_could_not_weigh_stops_the_shard_where_versions_decide() {
    let insert = || Change::of(None, Some(row(1, 1)), version(9), None);
    let mut apply = lww(&[Arc::new(keyed_by(NEWLY_WEIGHED, 30, insert())), of_earlier_release(31, insert())]);
    assert!(matches!(apply.start(), Step::Begin(_)));
    let ledger = weft_core::ledger::Ledger::default();
    assert!(matches!(apply.next(Outcome::Ok, &ledger), Step::RollBack));
    let Step::Stop(stop) = apply.next(Outcome::Ok, &ledger) else { panic!("it stops") };
    assert!(
        stop.reason.text.contains("shop.t") && stop.reason.text.contains("earlier release"),
        "{}",
        stop.reason
    );
}

/// Two spellings of one key had two hashes, so that each site kept its own row and nothing was said.
#[test]
fn a_key_that_cannot_be_weighed_stops_the_shard_where_versions_decide() {
    let delivery = unweighed(30, Change::of(None, Some(row(1, 1)), version(9), None));
    let mut apply = lww(&[update(20, 1, 8, None), delivery]);
    assert!(matches!(apply.start(), Step::Begin(_)));
    let ledger = weft_core::ledger::Ledger::default();
    assert!(matches!(apply.next(Outcome::Ok, &ledger), Step::RollBack));
    let Step::Stop(stop) = apply.next(Outcome::Ok, &ledger) else { panic!("it stops") };
    assert_eq!((stop.kind, stop.scn.map(Scn::transaction)), (StopKind::DoesNotFit, Some(scn(30))));
    assert_eq!(stop.reason.code, StopCode::UnusableKey);
    for word in ["shop.t", "column name", "key PRIMARY", "9999", "ALTER", "!shop.t"] {
        assert!(stop.reason.text.contains(word), "{word} in {}", stop.reason);
    }
}

/// What the server compares in such a key is in no row image: a value of it could go to two rows.
#[test]
fn a_unique_key_over_a_prefix_stops_the_shard_where_versions_decide() {
    let mut delivery = Delivery::clone(&update(30, 1, 9, None));
    let mut table = TableVersion::clone(&delivery.tables[0]);
    table.unique_keys = vec![UniqueKey { name: "start".into(), columns: Vec::new() }];
    delivery.tables = [Arc::new(table)].into();
    let mut apply = lww(&[update(20, 1, 8, None), Arc::new(delivery)]);
    assert!(matches!(apply.start(), Step::Begin(_)));
    let ledger = weft_core::ledger::Ledger::default();
    assert!(matches!(apply.next(Outcome::Ok, &ledger), Step::RollBack));
    let Step::Stop(stop) = apply.next(Outcome::Ok, &ledger) else { panic!("it stops") };
    assert_eq!((stop.kind, stop.scn.map(Scn::transaction)), (StopKind::DoesNotFit, Some(scn(30))));
    assert_eq!(stop.reason.code, StopCode::UnusableKey);
    for word in ["shop.t", "unique key start", "!shop.t"] {
        assert!(stop.reason.text.contains(word), "{word} in {}", stop.reason);
    }
}

/// One row under two spellings came, went and came again; folded by hash, the last of it was deleted.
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
        .map(|(n, (before, after))| unweighed(n, Change::of(before, after, version(n), None)))
        .collect();
    let mut script = Script::new(&[], &[]);
    let steps = script.run(batch(ConflictRule::None, &deliveries));
    assert_eq!(steps, ["Begin", "WriteMark", "Write", "Commit", "Done"]);
    let kinds: Vec<&str> = script.writes.iter().map(|write| &write[..6]).collect();
    assert_eq!(kinds, ["insert", "delete", "insert", "delete", "insert", "delete", "insert"]);
}
