//! Tests that printed values can be packed into row images and read back.

use proptest::prelude::*;

use super::*;
use crate::capture::binlog::image::Values;
use crate::capture::binlog::table_map::{TableMap, TableShape};
use crate::capture::binlog::testing::column;
use crate::capture::binlog::value::Value;
use crate::common::catalog::TableVersion;
use crate::common::catalog::sql_type::SqlType;
use crate::common::flavour::Flavour;
use crate::common::tables::TableName;

/// Type, collation, a value as it is printed, and as it is read.
const CASES: [(&str, u16, &str, Value<'_>); 14] = [
    ("mediumint(9)", 0, "-8388608", Value::Int(-8_388_608)),
    ("bigint(20) unsigned", 0, "18446744073709551615", Value::UInt(u64::MAX)),
    ("float", 0, "0.10000000149011612", Value::Float(0.1)),
    ("decimal(4,2)", 0, "-1.50", Value::Decimal { packed: &[0x7e, 0xcd], precision: 4, scale: 2 }),
    ("bit(9)", 0, "257", Value::Bit(&[1, 1])),
    ("date", 0, "2026-02-31", Value::Date { year: 2026, month: 2, day: 31 }),
    (
        "time(1)",
        0,
        "-838:00:01.5",
        Value::Time { negative: true, hours: 838, minutes: 0, seconds: 1, micros: 500_000, decimals: 1 },
    ),
    (
        "timestamp(3)",
        0,
        "1970-01-02 00:00:01.250",
        Value::Timestamp { seconds: 86_401, micros: 250_000, decimals: 3 },
    ),
    ("timestamp", 0, "0000-00-00 00:00:00", Value::Timestamp { seconds: 0, micros: 0, decimals: 0 }),
    ("char(255)", 45, "a", Value::Bytes(b"a")),
    ("varchar(255) /*M!100301 COMPRESSED*/", 8, "a", Value::Bytes(b"\0a")),
    ("enum('a','unsigned')", 45, "2", Value::Enum(2)),
    ("inet4", 0, "10.0.0.1", Value::Bytes(&[10, 0, 0, 1])),
    ("json", 0, "true", Value::Bytes(&[4, 1])),
];

/// A table of these types, as a reader of its table map sees it.
fn read_back(types: &[(&str, u16)]) -> Result<TableVersion, Unpackable> {
    let described = |(at, (kind, collation)): (usize, &(&str, u16))| Column {
        column_type: Some((*kind).to_owned()),
        ..column(&format!("c{at}"), 0, 0, *collation)
    };
    let table = TableVersion {
        name: TableName::new("shop", "t"),
        columns: types.iter().enumerate().map(described).collect(),
        primary_key: vec![0],
        unique_keys: vec![],
        foreign_keys: vec![],
        exact: true,
    };
    let labels =
        |(kind, _): &(&str, u16)| SqlType::read(kind).labels().into_iter().map(String::into_bytes).collect();
    let head = MapHead { flavour: Flavour::MariaDb, server_id: 1, timestamp: 1, has_hidden_key: false };
    let event = table_map(&table, &types.iter().map(labels).collect::<Vec<_>>(), head)?;
    let map = TableMap::parse_of(&event, head.flavour).expect("it is sound");
    let read = map.to_table_version(Some(&TableShape::from(&table))).expect("it is sound");
    assert!(read.exact && read.images_fit(&table), "{read:#?}");
    Ok(read)
}

fn all_types() -> TableVersion {
    read_back(&CASES.map(|(kind, collation, ..)| (kind, collation))).expect("all are known")
}

#[test]
fn printed_values_are_read_from_their_image_as_they_were() {
    let table = all_types();
    let packed =
        image(&table.columns, &CASES.map(|(_, _, text, _)| Some(text.into())), |_| false).expect("they fit");
    let values: Result<Vec<_>, _> = Values::new(&table.columns, &packed).collect();
    assert_eq!(values, Ok(CASES.map(|(.., value)| value).to_vec()));
}

#[test]
fn what_has_no_image_is_refused_by_name_unless_it_may_be_omitted() {
    for kind in ["datetime /* mariadb-5.3 */", "year(2)", "xmltype"] {
        assert_eq!(
            read_back(&[(kind, 0)]),
            Err(Unpackable { column: "c0".into(), column_type: kind.into() })
        );
    }
    let (table, values) = (read_back(&[("date", 0)]).expect("it is known"), [Some(b"soon".to_vec())]);
    assert!(image(&table.columns, &values, |_| false).is_err());
    assert_eq!(image(&table.columns, &values, |_| true), Ok(vec![1]));
}

proptest! {
    /// Keys come from operators.
    #[test]
    fn no_text_panics(text in r#"[-0-9:. eé"\[\]{},]{0,24}|[0-9]{1,10}([-: .][0-9]{1,10}){2,6}"#) {
        let table = all_types();
        let _ = image(&table.columns, &CASES.map(|_| Some(text.clone().into_bytes())), |_| true);
    }
}
