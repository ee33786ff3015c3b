//! Tests of parsing table map events, and of combining them with the server's definitions.

use proptest::prelude::*;

use super::super::format::tests::mariadb;
use super::super::image::{ENUM, FLOAT, STRING};
use super::super::testing;
use super::*;
use crate::common::catalog::UniqueKey;

fn shape() -> TableShape {
    let column = |name: &str, column_type: &str| ColumnShape {
        name: name.to_owned(),
        column_type: column_type.to_owned(),
        ..ColumnShape::default()
    };
    TableShape {
        columns: vec![column("id", "int(10) unsigned"), column("v", "varchar(20)")],
        primary_key: vec![0],
        unique_keys: vec![UniqueKey { name: "u".into(), columns: vec![1] }],
        foreign_keys: vec![],
    }
}

/// The same table without its optional metadata.
fn bare() -> Vec<u8> {
    let mut event = testing::table_map(0, 9);
    event.truncate(HEADER_AND_HEAD);
    event
}

const HEADER_AND_HEAD: usize = 19 + 8 + 6 + 7;

#[test]
fn full_metadata_describes_the_table_without_the_server() {
    let event = testing::table_map(0, 9);
    let map = TableMap::parse(&event, &mariadb()).expect("whole");
    assert_eq!((map.table_id, map.flags, map.column_count()), (9, 1, 2));
    let version = map.to_table_version(None).expect("described");
    assert_eq!(version.name, TableName::new("d", "t"));
    assert_eq!(version.columns, testing::columns());
    assert_eq!((version.primary_key, version.exact), (vec![0], true));
}

#[test]
fn facts_of_columns_with_these_names_fill_in_and_others_are_skipped() {
    let event = testing::table_map(0, 9);
    let map = TableMap::parse(&event, &mariadb()).expect("whole");
    let with = map.to_table_version(Some(&shape())).expect("described");
    assert_eq!(with.unique_keys, shape().unique_keys);
    assert_eq!(with.columns[0].column_type.as_deref(), Some("int(10) unsigned"));
    let mut renamed = shape();
    renamed.columns[1].name = "w".into();
    let without = map.to_table_version(Some(&renamed)).expect("described");
    assert_eq!(without.columns[1], map.to_table_version(None).expect("described").columns[1]);
    assert_eq!((without.columns[0].clone(), without.unique_keys), (with.columns[0].clone(), vec![]));
}

#[test]
fn the_end_of_a_period_is_in_no_key_also_where_the_table_was_altered_since() {
    let event = testing::versioned_table_map(9);
    let map = TableMap::parse(&event, &mariadb()).expect("whole");
    let told = testing::versioned_shape();
    let mut altered = told.clone();
    altered.columns.insert(1, ColumnShape { name: "added".into(), ..ColumnShape::default() });
    for shape in [told, altered] {
        let version = map.to_table_version(Some(&shape)).expect("described");
        assert!(version.is_versioned());
        assert_eq!(version.primary_key, [0]);
        assert!(version.columns[1..].iter().all(|column| column.generated));
    }
}

#[test]
fn a_hash_of_the_server_s_own_is_known_after_its_key_went() {
    let event = testing::versioned_table_map(9);
    let map = TableMap::parse(&event, &mariadb()).expect("whole");
    let version = map.to_table_version(None).expect("described");
    let [id, .., hash] = &version.columns[..] else { panic!("four columns") };
    assert!(!id.is_system() && !id.generated);
    assert!(hash.is_system() && hash.generated);
}

#[test]
fn without_names_the_server_is_asked_and_must_agree() {
    let event = bare();
    let map = TableMap::parse(&event, &mariadb()).expect("whole");
    assert_eq!(map.to_table_version(None), Err(TableMapError::NoNames(map.name())));
    let version = map.to_table_version(Some(&shape())).expect("described");
    assert_eq!((version.columns[0].unsigned, version.exact), (true, false));
    let mut longer = shape();
    longer.columns.push(ColumnShape::default());
    assert!(map.to_table_version(Some(&longer)).is_err());
}

#[test]
fn the_fingerprint_tells_shapes_apart_and_not_table_ids() {
    let format = mariadb();
    let of = |event: &[u8]| TableMap::parse(event, &format).expect("whole").fingerprint();
    assert_eq!(of(&testing::table_map(0, 9)), of(&testing::table_map(77, 8)));
    assert_ne!(of(&testing::table_map(0, 9)), of(&bare()));
}

/// Table `d.t (id INT PRIMARY KEY, state ENUM('open','done'))`, as it was described when the event was written; `named`: with
/// full metadata.
fn with_labels(named: bool) -> Vec<u8> {
    let mut body = vec![9, 0, 0, 0, 0, 0, 1, 0];
    body.extend(b"\x01d\0\x01t\0");
    body.extend([2, LONG_TYPE, STRING, 2, ENUM, 1, 0b10]);
    if named {
        body.extend([1, 1, 0, 10, 1, 45]);
        body.extend(b"\x04\x09\x02id\x05state");
        body.extend(b"\x06\x0b\x02\x04open\x04done");
        body.extend([8, 1, 0]);
    }
    testing::event(EventType::TableMap, 0, &body)
}

/// What the server says of it after `MODIFY state ENUM('new','open','done')`, `ADD UNIQUE (state)` and `MODIFY id BIGINT`.
fn altered() -> TableShape {
    let mut shape = shape();
    shape.columns[0].column_type = "bigint(20)".into();
    shape.columns[1] = ColumnShape {
        name: "State".into(),
        column_type: "enum('new','open','done')".into(),
        collation: 45,
        default: Some("'new'".into()),
        ..ColumnShape::default()
    };
    shape
}

/// Both sites altered a table while no node read it: rows from before were taken for ones of the new type, and another label
/// was written.
#[test]
fn rows_from_before_an_alter_keep_the_types_and_labels_that_they_were_written_with() {
    let event = with_labels(true);
    let map = TableMap::parse(&event, &mariadb()).expect("whole");
    let version = map.to_table_version(Some(&altered())).expect("described");
    assert_eq!(version.columns[1].labels, ["open", "done"]);
    let types: Vec<_> = version.columns.iter().map(|column| column.column_type.as_deref()).collect();
    assert_eq!(types, [None, None], "they are none that an image of now could be taken for");
    assert_eq!(version.unique_keys, shape().unique_keys, "by name, whatever its case");
}

#[test]
fn the_history_says_what_a_table_was_when_nobody_altered_it_before_the_event() {
    let mut then = altered();
    then.columns[0].column_type = "int(11)".into();
    then.columns[1].column_type = "enum('open','done')".into();
    for named in [true, false] {
        let event = with_labels(named);
        let map = TableMap::parse(&event, &mariadb()).expect("whole");
        let before = map.to_table_version(Some(&then)).expect("described when it came");
        let version =
            map.to_table_version_with_history(Some(&altered()), Some(&before)).expect("described later");
        assert_eq!(version, before, "named: {named}");
        assert_eq!(version.columns[1].labels, ["open", "done"]);
        assert_eq!(
            map.to_table_version_with_history(None, Some(&before)),
            Ok(before),
            "the table is gone by now"
        );
    }
}

#[test]
fn keys_over_columns_that_were_not_there_yet_are_left_out() {
    let event = testing::table_map(0, 9);
    let map = TableMap::parse(&event, &mariadb()).expect("whole");
    let mut later = shape();
    later.columns.insert(0, ColumnShape { name: "added".into(), ..ColumnShape::default() });
    later.primary_key = vec![1];
    later.unique_keys = vec![
        UniqueKey { name: "new".into(), columns: vec![2, 0] },
        UniqueKey { name: "u".into(), columns: vec![2] },
    ];
    let version = map.to_table_version(Some(&later)).expect("described");
    assert_eq!(version.unique_keys, [UniqueKey { name: "u".into(), columns: vec![1] }]);
    assert_eq!(version.columns[1].column_type.as_deref(), Some("varchar(20)"));
}

#[test]
fn an_unknown_column_type_is_refused_by_name() {
    let mut event = bare();
    event[19 + 8 + 6 + 1] = 99;
    let refused = TableMap::parse(&event, &mariadb()).expect("whole").to_table_version(Some(&shape()));
    let table = TableName::new("d", "t");
    assert_eq!(refused, Err(TableMapError::UnknownType { table, column: 0, code: 99 }));
}

proptest! {
    #[test]
    fn no_bytes_make_it_panic(bytes in proptest::collection::vec(any::<u8>(), 0..120)) {
        let event = testing::event(EventType::TableMap, 0, &bytes);
        if let Ok(map) = TableMap::parse(&event, &mariadb()) {
            let _ = map.to_table_version(Some(&shape()));
        }
    }

    #[test]
    fn no_flipped_byte_makes_it_panic(at in 0usize..60, byte: u8, cut in 0usize..70) {
        let mut event = testing::table_map(0, 9);
        if let Some(target) = event.get_mut(at) {
            *target = byte;
        }
        event.truncate(cut);
        if let Ok(map) = TableMap::parse(&event, &mariadb()) {
            let _ = map.to_table_version(None);
            let _ = map.to_table_version(Some(&shape()));
        }
    }

    #[test]
    fn no_optional_metadata_makes_it_panic(
        optional in proptest::collection::vec((0u8..14, proptest::collection::vec(any::<u8>(), 0..12)), 0..6),
    ) {
        let mut body = vec![1, 0, 0, 0, 0, 0, 0, 0, 1, b'd', 0, 1, b't', 0];
        body.extend([4, LONG_TYPE, FLOAT, STRING, STRING, 5, 4, ENUM, 1, STRING, 20, 0]);
        for (field, content) in optional {
            body.extend([field, content.len() as u8]);
            body.extend(content);
        }
        let event = testing::event(EventType::TableMap, 0, &body);
        let map = TableMap::parse(&event, &mariadb()).expect("its fixed part is whole");
        let _ = map.to_table_version(None);
    }
}

const LONG_TYPE: u8 = super::super::image::LONG;
