//! Tests of rows that are in transit while their table gets another name or primary key.

use std::sync::Arc;

use super::{KeyChanges, RekeyedUnits, TableRekeys, UnfitKey, rekey_units};
use crate::capture::binlog::classify::{Statement, classify};
use crate::capture::binlog::image::Values;
use crate::capture::binlog::pack::{self, MapHead};
use crate::capture::binlog::table_map::TableMap;
use crate::capture::binlog::testing::column;
use crate::capture::ddl::column_history::keeps_former_key;
use crate::capture::key::TableKeys;
use crate::capture::ledger::{Ledger, LedgerView};
use crate::capture::stamp::note_statement;
use crate::common::catalog::sql_type::SqlType;
use crate::common::catalog::{CatalogEntry, CatalogId, CatalogItem, Column, TableVersion};
use crate::common::flavour::Flavour;
use crate::common::instance::InstanceId;
use crate::common::key_hash::KeyHash;
use crate::common::scn::Scn;
use crate::common::tables::TableName;
use crate::common::time::Micros;
use crate::common::transaction::{
    Body, RowKind, RowStamp, Rows, Span, TableUse, Transaction, TransactionHeader,
};
use crate::common::version::Version;
use crate::transport::delivery::{Delivery, Unit};

const TARGET: InstanceId = InstanceId(1);
const SOURCE: InstanceId = InstanceId(2);
/// Collations.
const LATIN1: u16 = 8;
const GENERAL_CI: u16 = 45;
const UTF8_BIN: u16 = 46;
const BINARY: u16 = 63;

const fn scn(at: u64) -> Scn {
    Scn::of_transaction(1, 1, at)
}

fn version(time: u64, origin: InstanceId) -> Version {
    Version::new(Micros(time), origin)
}

/// Each column with its name, type and collation.
fn table(name: &str, columns: &[(&str, &str, u16)], key: &[u16]) -> TableVersion {
    let typed = |(name, kind, collation): &(&str, &str, u16)| {
        let described = Column {
            column_type: Some((*kind).to_owned()),
            labels: SqlType::read(kind).labels(),
            ..column(name, 0, 0, *collation)
        };
        pack::typed(&described, Flavour::MariaDb).expect("a known type")
    };
    TableVersion {
        name: TableName::new("shop", name),
        columns: columns.iter().map(typed).collect(),
        primary_key: key.to_vec(),
        unique_keys: Vec::new(),
        foreign_keys: Vec::new(),
        exact: true,
    }
}

fn numbers(name: &str, key: &[u16]) -> TableVersion {
    table(name, &[("id", "int(11)", 0), ("part", "int(11)", 0)], key)
}

fn image(table: &TableVersion, row: &[&[u8]]) -> Vec<u8> {
    let values: Vec<Option<Vec<u8>>> = row.iter().map(|value| Some(value.to_vec())).collect();
    pack::image(&table.columns, &values, |_| false).expect("the values fit")
}

fn hash_of_image(table: &TableVersion, image: &[u8]) -> KeyHash {
    let values: Vec<_> = Values::new(&table.columns, image).map(|value| value.expect("sound")).collect();
    TableKeys::new(table).primary(&table.columns, &values)
}

/// As capture computes it.
fn hash(table: &TableVersion, row: &[&[u8]]) -> KeyHash {
    hash_of_image(table, &image(table, row))
}

/// An update that the source made at time 20.
fn update(table: &TableVersion, before: &[&[u8]], after: &[&[u8]]) -> Unit {
    let head = MapHead { flavour: Flavour::MariaDb, server_id: 2, timestamp: 0, has_hidden_key: false };
    let parts = [
        pack::table_map_of_typed(table, &vec![Vec::new(); table.columns.len()], head),
        image(table, before),
        image(table, after),
    ];
    let span = |at: usize| Span { at: parts[..at].concat().len() as u32, len: parts[at].len() as u32 };
    let mut rows = Rows::default();
    rows.tables.push(TableUse { name: table.name.clone(), version: CatalogId(1), table_map: span(0) });
    rows.rows.push(RowStamp {
        row: 1,
        table: 0,
        kind: RowKind::Update,
        key: hash(table, after),
        moved: None,
        version: version(20, SOURCE),
        base: Some(version(5, SOURCE)),
        before: span(1),
        after: span(2),
    });
    let header = TransactionHeader {
        scn: scn(9),
        server_id: 2,
        gtid: None,
        commit_time: Micros(20),
        format: CatalogId(0),
        body: Body::Rows(rows),
    };
    let transaction = Transaction { header, raw: parts.concat().into() };
    let tables = [Arc::new(table.clone())].into();
    let delivery = Delivery { transaction, tables, format: Arc::default(), refused: None, merged: false };
    Unit::new(Arc::new(delivery), 0..1, scn(9), 0)
}

/// The schema history and the ledger of the target.
#[derive(Default)]
struct Site {
    catalog: Vec<Arc<CatalogEntry>>,
    ledger: Ledger,
}

impl Site {
    fn add(&mut self, what: CatalogItem) -> Scn {
        let id = self.catalog.len() as u32;
        let began = scn(u64::from(id) + 1);
        self.catalog.push(Arc::new(CatalogEntry { id: CatalogId(id), began, what }));
        began
    }

    fn writes(&mut self, table: &TableVersion, row: &[&[u8]], time: u64) {
        self.add(CatalogItem::Table(table.clone()));
        self.ledger.record(hash(table, row), version(time, TARGET));
    }

    fn runs(&mut self, text: &str) {
        let at = self.add(CatalogItem::Ddl { schema: "shop".to_owned(), statement: text.to_owned() });
        let Statement::Ddl(ddl) = classify("shop", text) else { panic!("{text} is no DDL") };
        note_statement(&ddl, at, Micros(1), &mut self.ledger);
    }

    fn changes(&self) -> KeyChanges {
        KeyChanges::of(self.catalog.clone(), TARGET, &self.ledger)
    }

    fn receives(&self, unit: &Unit, present: &TableVersion) -> Result<RekeyedUnits, UnfitKey> {
        let rekey = Arc::new(self.changes().rekey_for(present.clone(), true));
        let tables = TableRekeys::from([(unit.delivery.tables[0].name.clone(), rekey)]);
        rekey_units(std::slice::from_ref(unit), &tables, &self.ledger)
    }

    /// The version that a change of this key is decided against.
    fn newest(&self, rekeyed: &RekeyedUnits, key: KeyHash) -> Option<Version> {
        rekeyed.inherited.over(&self.ledger).newest(&key)
    }
}

/// The rewritten row. Capture must find its hash in the table map and image that a mark would carry.
fn rewritten(rekeyed: &RekeyedUnits) -> RowStamp {
    let delivery = &rekeyed.units.as_ref().expect("it is rewritten")[0].delivery;
    let rows = delivery.transaction.rows().expect("it has rows");
    let map = TableMap::parse_of(delivery.transaction.bytes(rows.tables[0].table_map), Flavour::MariaDb);
    let captured = map.expect("a table map").to_table_version(None).expect("it names its columns");
    let row = rows.rows[0].clone();
    assert_eq!(hash_of_image(&captured, delivery.transaction.bytes(row.after)), row.key);
    assert_eq!([&rows.tables[0].name, &delivery.tables[0].name], [&captured.name; 2]);
    row
}

#[test]
fn a_row_from_before_two_renames_goes_to_the_present_table_and_meets_its_former_version() {
    let (mut site, row): (_, &[&[u8]]) = (Site::default(), &[b"1", b"0"]);
    site.writes(&numbers("t", &[0]), row, 30);
    site.runs("RENAME TABLE t TO u");
    site.runs("ALTER TABLE u RENAME TO v");
    let first = site.changes().rename_of(&TableName::new("shop", "t"), Scn::ZERO).expect("it was renamed");
    let second = site.changes().rename_of(&first.to, first.scn).expect("it was renamed again");
    assert_eq!((first.ended_by.len(), &*second.to.table), (1, "v"));

    let present = numbers("v", &[0]);
    let rekeyed = site.receives(&update(&numbers("t", &[0]), row, &[b"1", b"7"]), &present).expect("it fits");
    let stamp = rewritten(&rekeyed);
    assert_eq!((stamp.key, stamp.base), (hash(&present, row), Some(version(5, SOURCE))));
    assert_eq!(site.newest(&rekeyed, stamp.key), Some(version(30, TARGET)));
}

#[test]
fn a_rename_from_before_ddl_was_replicated_redirects_no_rows() {
    let mut site = Site::default();
    site.runs("RENAME TABLE t TO u");
    site.runs("CREATE TABLE IF NOT EXISTS `weft`.`ddl` (a INT)");
    assert_eq!(site.changes().rename_of(&TableName::new("shop", "t"), Scn::ZERO), None);
}

#[test]
fn a_row_from_after_a_rename_inherits_versions_but_not_those_of_the_table_that_took_the_old_name() {
    let mut site = Site::default();
    let (old, present) = (numbers("t", &[0]), numbers("u", &[0]));
    site.writes(&old, &[b"1", b"0"], 30);
    site.runs("RENAME TABLE t TO u");
    site.writes(&old, &[b"2", b"0"], 40);
    for (id, expected) in [(b"1", Some(version(30, TARGET))), (b"2", None)] {
        let rekeyed = site.receives(&update(&present, &[id, b"0"], &[id, b"1"]), &present).expect("it fits");
        assert!(rekeyed.units.is_none());
        assert_eq!(site.newest(&rekeyed, hash(&present, &[id, b"0"])), expected);
    }
}

/// A column's type and collation, and a value as it is read from the server.
type TypedValue = (&'static str, u16, &'static [u8]);

#[test]
fn both_sites_find_a_row_under_both_types_of_its_key() {
    let uuid = b"123e4567-e89b-42d3-a456-426655440000";
    let cases: [(TypedValue, TypedValue); 8] = [
        (("varchar(9)", GENERAL_CI, b"Ab"), ("varchar(9)", UTF8_BIN, b"Ab")),
        (("varchar(9)", LATIN1, b"caf\xe9"), ("varchar(9)", GENERAL_CI, "café".as_bytes())),
        (("varchar(9)", UTF8_BIN, "café".as_bytes()), ("varbinary(9)", BINARY, "café".as_bytes())),
        (("int(11)", 0, b"-42"), ("varchar(9)", GENERAL_CI, b"-42")),
        (("int(11)", 0, b"0"), ("decimal(6,2)", 0, b"0.00")),
        (("binary(3)", BINARY, b"a\0\0"), ("varbinary(9)", BINARY, b"a\0\0")),
        (("char(36)", LATIN1, uuid), ("uuid", 0, uuid)),
        (("enum('a','b')", LATIN1, b"2"), ("enum('b','a')", LATIN1, b"1")),
    ];
    for (one, other) in cases.into_iter().flat_map(|(one, other)| [(one, other), (other, one)]) {
        let [old, present] =
            [one, other].map(|(kind, collation, _)| table("t", &[("id", kind, collation)], &[0]));
        let (mut site, key) = (Site::default(), hash(&present, &[other.2]));
        site.writes(&old, &[one.2], 30);
        site.runs("ALTER TABLE t MODIFY id INT");

        let earlier = site.receives(&update(&old, &[one.2], &[one.2]), &present).expect("it fits");
        assert_eq!(rewritten(&earlier).key, key, "{one:?} {other:?}");
        let later = site.receives(&update(&present, &[other.2], &[other.2]), &present).expect("it fits");
        assert!(later.units.is_none(), "{one:?} {other:?}");
        for rekeyed in [earlier, later] {
            assert_eq!(site.newest(&rekeyed, key), Some(version(30, TARGET)), "{one:?} {other:?}");
        }
    }
}

#[test]
fn an_update_of_a_column_that_joined_the_key_moves_its_row() {
    let mut site = Site::default();
    site.runs("ALTER TABLE t DROP PRIMARY KEY, ADD PRIMARY KEY (id, part)");
    let present = numbers("t", &[0, 1]);
    let (before, after): (&[&[u8]], &[&[u8]]) = (&[b"1", b"0"], &[b"1", b"7"]);
    for old_key in [&[0][..], &[]] {
        let unit = update(&numbers("t", old_key), before, after);
        let row = rewritten(&site.receives(&unit, &present).expect("it fits"));
        assert_eq!((row.old_key(), row.key), (Some(hash(&present, before)), hash(&present, after)));
    }
}

#[test]
fn rows_follow_a_unique_key_that_the_server_promotes() {
    let (mut site, row): (_, &[&[u8]]) = (Site::default(), &[b"1", b"7"]);
    let (old, present) = (numbers("t", &[0]), numbers("t", &[1]));
    site.writes(&old, row, 30);
    site.runs("DROP INDEX by_id ON t");
    assert!(site.changes().concern(&old.name));
    let rekeyed = site.receives(&update(&old, row, row), &present).expect("it fits");
    assert_eq!(site.newest(&rekeyed, rewritten(&rekeyed).key), Some(version(30, TARGET)));

    // The insert of a keyless row may have had the same version as this update.
    let stamp = rewritten(&site.receives(&update(&numbers("t", &[]), row, row), &present).expect("it fits"));
    assert_eq!((stamp.key, stamp.base), (hash(&present, row), Some(stamp.version)));
}

#[test]
fn a_row_keeps_its_former_key_if_it_lacks_a_column_of_the_present_one() {
    let mut site = Site::default();
    site.runs("ALTER TABLE t DROP PRIMARY KEY, ADD new INT AUTO_INCREMENT PRIMARY KEY");
    let present = table("t", &[("id", "int(11)", 0), ("part", "int(11)", 0), ("new", "int(11)", 0)], &[2]);
    let (old, row): (_, &[&[u8]]) = (numbers("t", &[0]), &[b"1", b"0"]);
    let rekeyed = site.receives(&update(&old, row, row), &present).expect("it fits");
    assert_eq!(rewritten(&rekeyed).key, hash(&old, row));
    assert!(keeps_former_key(&rekeyed.units.expect("it is marked")[0].delivery.tables[0]));
    assert!(!keeps_former_key(&old));
}

#[test]
fn a_value_that_the_present_key_cannot_hold_is_refused() {
    let old = table("t", &[("id", "varchar(9)", GENERAL_CI)], &[0]);
    for (kind, collation, value) in [
        ("tinyint(4)", 0, "300"),
        ("int(11)", 0, "1.5"),
        ("int(11)", 0, "abc"),
        ("varchar(2)", UTF8_BIN, "abc"),
        ("varchar(9)", LATIN1, "東京"),
        ("enum('a')", LATIN1, "b"),
    ] {
        let unit = update(&old, &[value.as_bytes()], &[value.as_bytes()]);
        let refused = Site::default().receives(&unit, &table("t", &[("id", kind, collation)], &[0])).err();
        assert_eq!(refused, Some(UnfitKey { scn: scn(9).with_row(1), table: old.name.clone() }), "{kind}");
    }
}
