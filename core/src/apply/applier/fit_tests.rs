//! Tests of the literals that are written to a column of another type, and of the values that are refused.

use super::*;
use crate::capture::binlog::image::{DATETIME2, ENUM, LONG, NEWDECIMAL, SET, STRING, VARCHAR};
use crate::capture::binlog::testing::column;

const UTF8MB4: u16 = 45;

fn source(column_type: &str, type_code: u8, collation: u16) -> Column {
    let labels = SqlType::read(column_type).labels();
    Column { column_type: Some(column_type.to_owned()), labels, ..column("v", type_code, 0, collation) }
}

/// The literal for a target's column of this type, or why there is none.
fn write(value: &Value<'_>, source: &Column, target: &str) -> Result<String, String> {
    let target = Column {
        column_type: Some(target.to_owned()),
        nullable: true,
        ..column("v", 0, 0, source.collation)
    };
    let mut text = String::new();
    match ColumnFit::new(source, &target).write(&mut text, value, source) {
        Ok(()) => Ok(text),
        Err(error) => Err(error.to_string()),
    }
}

/// 1.2345 as DECIMAL(12,4).
const DECIMAL: Value<'static> =
    Value::Decimal { packed: &[0x80, 0, 0, 1, 0x09, 0x29], precision: 12, scale: 4 };

#[test]
fn bytes_and_bits_become_what_an_alter_makes_of_them() {
    let bytes = source("varbinary(40)", VARCHAR, charset::BINARY);
    assert_eq!(
        write(&Value::Bytes(b"007"), &bytes, "int(11)"),
        Ok("_binary X'303037'".into()),
        "not 3158071"
    );
    assert_eq!(write(&Value::Bytes(b"7.5"), &bytes, "int(11)"), Err("a number with 1 decimal places".into()));
    assert!(write(&Value::Bytes(b"2020-01-02 03:04:05"), &bytes, "date").is_err());
    let (bits, of) = (Value::Bit(&[0, 55]), source("bit(16)", 16, 0));
    for (target, literal) in
        [("blob", "X'0037'"), ("tinytext", "X'0037'"), ("varbinary(9)", "55"), ("int(11)", "55")]
    {
        assert_eq!(write(&bits, &of, target), Ok(literal.into()), "{target}");
    }
}

#[test]
fn a_number_with_more_decimals_waits_for_a_column_that_keeps_them() {
    let finer = source("decimal(12,4)", NEWDECIMAL, 0);
    for target in ["decimal(10,2)", "int(11)", "bigint(20) unsigned", "double(8,2)"] {
        assert_eq!(write(&DECIMAL, &finer, target), Err("a number with 4 decimal places".into()), "{target}");
    }
    for target in ["decimal(12,4)", "decimal(20,5)", "double", "float", "varchar(20)"] {
        assert_eq!(write(&DECIMAL, &finer, target), Ok("1.2345".into()), "{target}");
    }
    let text = source("varchar(9)", VARCHAR, UTF8MB4);
    assert!(write(&Value::Bytes(b"1.50"), &text, "decimal(9,1)").is_ok(), "a zero says nothing");
    assert!(write(&Value::Bytes(b"1.25"), &text, "decimal(9,1)").is_err());
    assert!(write(&Value::Double(1.5), &source("double", 5, 0), "int(11)").is_err());
    assert!(write(&Value::Double(0.1), &source("double", 5, 0), "float").is_err());
    assert!(write(&Value::Int(16_777_217), &source("int(11)", LONG, 0), "float").is_err());
    assert!(write(&Value::Int(16_777_217), &source("int(11)", LONG, 0), "double").is_ok());
}

#[test]
fn an_error_value_stays_one_in_any_enum_and_is_an_empty_text_elsewhere() {
    let state = source("enum('open','done')", ENUM, UTF8MB4);
    for target in ["enum('open','done')", "enum('','open','done')"] {
        assert_eq!(write(&Value::Enum(0), &state, target), Ok(ERROR_VALUE.into()), "{target}");
    }
    assert_eq!(write(&Value::Enum(0), &state, "varchar(9)"), Ok("''".into()));
}

#[test]
fn labels_go_by_their_text_and_one_that_is_missing_waits() {
    let state = source("enum('open','done','2')", ENUM, UTF8MB4);
    let done = write(&Value::Enum(2), &state, "enum('new','open','done')");
    assert_eq!(done, Ok("_utf8mb4 X'646F6E65'".into()));
    // A server would take the text 2 for the second label.
    assert_eq!(write(&Value::Enum(3), &state, "enum('a','b','c')"), Err("the label '2'".into()));
    assert!(write(&Value::Bytes(b"2"), &source("varchar(9)", VARCHAR, UTF8MB4), "enum('a','b')").is_err());
    assert!(write(&Value::Int(2), &source("int(11)", LONG, 0), "enum('a','b')").is_err());
    assert_eq!(write(&Value::Enum(2), &state, "int(11)"), Ok("2".into()), "as an ALTER makes a number of it");

    let days = source("set('mo','tu','we')", SET, UTF8MB4);
    assert!(write(&Value::Set(0b101), &days, "set('su','mo','tu','we')").is_ok());
    assert_eq!(write(&Value::Set(0b101), &days, "set('su','mo','tu')"), Err("the label 'we'".into()));
    let unknown = Column { labels: Vec::new(), ..state };
    assert!(write(&Value::Enum(1), &unknown, "enum('a')").is_err());
}

#[test]
fn a_label_with_an_emoji_is_there_where_the_target_prints_a_question_mark() {
    let mood = source("enum('😀 yes','no')", ENUM, UTF8MB4);
    assert_eq!(write(&Value::Enum(1), &mood, "enum('? yes')"), Ok("_utf8mb4 X'F09F988020796573'".into()));
    assert!(write(&Value::Enum(1), &mood, "enum('? no')").is_err());
}

#[test]
fn moments_keep_their_fraction_their_day_and_their_zone() {
    let moment = |micros| Value::DateTime {
        year: 2026,
        month: 12,
        day: 24,
        hour: 1,
        minute: 2,
        second: 3,
        micros,
        decimals: 6,
    };
    let fine = source("datetime(6)", DATETIME2, 0);
    assert!(write(&moment(500_000), &fine, "datetime(1)").is_ok());
    assert!(write(&moment(520_000), &fine, "datetime(1)").is_err());
    assert!(write(&moment(0), &fine, "date").is_err());
    assert!(write(&moment(0), &fine, "time").is_err());
    assert!(write(&Value::Date { year: 2026, month: 1, day: 2 }, &source("date", 10, 0), "datetime").is_ok());
    let zoned = write(&moment(0), &fine, "timestamp").expect("it fits");
    assert_eq!(zoned, "CONVERT_TZ('2026-12-24 01:02:03.000000',@@global.time_zone,'+00:00')");
    let stamp = Value::Timestamp { seconds: 86_400, micros: 0, decimals: 0 };
    let local = write(&stamp, &source("timestamp", 17, 0), "datetime").expect("it fits");
    assert_eq!(local, "CONVERT_TZ('1970-01-02 00:00:00','+00:00',@@global.time_zone)");
    let alone = Value::Time { negative: false, hours: 10, minutes: 11, seconds: 12, micros: 0, decimals: 0 };
    // A server would read the year 2010 in it.
    assert!(write(&alone, &source("time", 19, 0), "datetime").is_err());
}

#[test]
fn spaces_beyond_the_column_are_not_cut() {
    let text = source("varchar(20)", VARCHAR, UTF8MB4);
    assert_eq!(
        write(&Value::Bytes("é  ".as_bytes()), &text, "varchar(2)"),
        Err("a string of 3 characters".into())
    );
    assert!(write(&Value::Bytes("é  ".as_bytes()), &text, "varchar(3)").is_ok());
    // The server itself refuses what is more than spaces.
    assert!(write(&Value::Bytes(b"abc"), &text, "varchar(2)").is_ok());
}

#[test]
fn a_column_of_the_same_type_takes_everything_as_it_is() {
    let char9 = source("char(9)", STRING, UTF8MB4);
    assert_eq!(write(&Value::Bytes(b"a"), &char9, "char(9)"), Ok("_utf8mb4 X'61'".into()));
    assert_eq!(write(&Value::Null, &char9, "int(11)"), Ok("NULL".into()));
}

#[test]
fn addresses_become_the_texts_that_an_alter_makes_of_them() {
    let of_bytes = |column_type, bytes| Column {
        meta: u16::from_le_bytes([STRING, bytes]),
        ..source(column_type, STRING, 63)
    };
    let value = write(&Value::Bytes(&[127, 0, 0, 1]), &of_bytes("inet4", 4), "varchar(20)");
    assert_eq!(value, Ok("CAST(CAST(X'7F000001' AS inet4) AS CHAR)".into()));
    let bytes = write(&Value::Bytes(b"abc"), &of_bytes("binary(3)", 3), "varchar(20)");
    assert_eq!(bytes, Ok("X'616263'".into()));
}

/// A UUID column was altered before its rows were read, and no statement says what it had been.
#[test]
fn bytes_that_may_be_an_address_wait_where_texts_are_kept() {
    let binary = column("v", STRING, u16::from_le_bytes([STRING, 16]), 63);
    let value = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1];
    // The binlog leaves out zeros at the end, so the nil UUID has no bytes.
    for bytes in [&value[..], b"sixteen letters!", b""] {
        let refused = write(&Value::Bytes(bytes), &binary, "char(36)");
        assert_eq!(refused, Err("bytes that may be a UUID or an IP address".into()));
    }
    let known = Column { column_type: Some("binary(16)".into()), ..binary.clone() };
    let text = write(&Value::Bytes(b"sixteen letters!"), &known, "char(36)");
    assert_eq!(text, Ok("X'7369787465656E206C65747465727321'".into()));
    let kept = write(&Value::Bytes(&value), &binary, "binary(16)");
    assert_eq!(kept, Ok("X'00000000000000000000000000000001'".into()));
}

#[test]
fn a_string_that_would_be_spelled_otherwise_waits_only_where_the_target_may_get_its_type() {
    let text = source("varchar(40)", VARCHAR, UTF8MB4);
    let retyped_to = |name: &str| {
        let mut column = text.clone();
        ColumnHistory { retyped_to: Some(name.to_owned()), ..ColumnHistory::default() }.tell(&mut column);
        column
    };
    let retyped = retyped_to("varchar");
    for (target, kept, other) in [
        ("int(11)", "-70", "007"),
        ("decimal(5,2)", "-0.50", "0.5"),
        ("date", "2020-01-02", "2020-1-2"),
        ("datetime(1)", "2020-01-02 03:04:05.0", "2020-01-02 03:04:05"),
        ("char(5)", " a", "a "),
        ("binary(2)", "ab", "a"),
        ("enum('a')", "a", "A"),
        ("set('a','b')", "a,b", "b,a"),
        ("inet6", "::1", "0::1"),
    ] {
        // The row is from a site that has not yet run the `ALTER` which the source and the target have both
        // run.
        let carried = retyped_to(SqlType::read(target).name);
        let flows =
            |value: &str, source: &Column| write(&Value::Bytes(value.as_bytes()), source, target).is_ok();
        assert_eq!(
            [flows(kept, &retyped), flows(other, &retyped), flows(other, &text), flows(other, &carried)],
            [true, false, true, true],
            "{target}"
        );
    }
}
