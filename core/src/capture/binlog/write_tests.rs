//! Tests of building `BINLOG` statements from row images.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::*;
use crate::capture::binlog::format::tests::mariadb;
use crate::capture::binlog::format::{Checksum, Format};
use crate::capture::binlog::rows::RowsEvent;
use crate::capture::binlog::testing::{columns, image, table_map};
use crate::common::catalog::TableVersion;
use crate::common::flavour::Flavour;
use crate::common::tables::TableName;

/// The events of a statement.
fn events_of(statement: &str) -> Vec<Vec<u8>> {
    let text = statement.strip_prefix("BINLOG '").and_then(|rest| rest.strip_suffix('\''));
    let bytes = STANDARD.decode(text.expect("a BINLOG statement")).expect("base64");
    split(&bytes)
}

fn split(mut bytes: &[u8]) -> Vec<Vec<u8>> {
    let mut events = Vec::new();
    while !bytes.is_empty() {
        let size = EventHeader::parse(bytes).expect("a header").event_size as usize;
        events.push(bytes[..size].to_vec());
        bytes = &bytes[size..];
    }
    events
}

/// Per event: `map`, or the kind, the number of rows and whether it ends the statement.
fn outline(events: &[Vec<u8>]) -> Vec<String> {
    let columns = columns();
    let line = |event: &Vec<u8>| match RowsEvent::parse(event, &mariadb()) {
        Err(_) => "map".to_owned(),
        Ok(rows) => {
            assert_ne!(rows.flags & NO_FOREIGN_KEY_CHECKS, 0);
            let count = rows.images(&columns).expect("its columns").filter(Result::is_ok).count();
            format!("{:?} {count}{}", rows.kind, if rows.ends_statement() { " end" } else { "" })
        }
    };
    events.iter().map(line).collect()
}

fn add(builder: &mut ReplayBuilder, kind: RowsKind, map: &[u8], ids: std::ops::Range<u32>) {
    let images: Vec<Vec<u8>> = ids.map(|id| image(id, Some("some text"))).collect();
    builder.rows(kind, map, None, images.iter().map(Vec::as_slice)).expect("a table map");
}

#[test]
fn rows_of_one_table_share_its_map_whatever_transaction_they_come_from() {
    let mut builder = ReplayBuilder::new(1 << 20, Flavour::MariaDb);
    add(&mut builder, RowsKind::Write, &table_map(100, 9), 0..3);
    add(&mut builder, RowsKind::Write, &table_map(900, 4), 3..5);
    add(&mut builder, RowsKind::Update, &table_map(950, 9), 0..4);
    let statements = builder.statements();
    assert_eq!(statements.len(), 1);
    assert_eq!(outline(&events_of(&statements[0])), ["map", "Write 5", "Update 2 end"]);
}

/// The target takes it for the time of the rows, where it has a column that the source does not.
#[test]
fn rows_after_the_end_have_a_time_of_their_own() {
    let mut builder = ReplayBuilder::new(1 << 20, Flavour::MariaDb);
    for time in [100_u32, 900] {
        let mut map = table_map(0, 9);
        map[..4].copy_from_slice(&time.to_le_bytes());
        add(&mut builder, RowsKind::Write, &map, 0..3);
        builder.end();
        let statement = builder.next_statement().expect("the last one is whole");
        let events = events_of(&statement);
        let times = events.iter().map(|event| EventHeader::parse(event).expect("a header").timestamp);
        assert_eq!(times.collect::<Vec<_>>(), [time, time]);
        assert_eq!(builder.next_statement(), None);
        builder.give_back(statement);
    }
}

#[test]
fn the_maps_of_all_tables_come_first_and_each_row_is_of_its_own() {
    let mut other = table_map(0, 9);
    let name = other.windows(3).position(|window| window == b"\x01t\0").expect("its name") + 1;
    other[name] = b'u';
    let mut builder = ReplayBuilder::new(1 << 20, Flavour::MariaDb);
    add(&mut builder, RowsKind::Write, &table_map(0, 9), 0..1);
    add(&mut builder, RowsKind::Delete, &other, 0..2);
    add(&mut builder, RowsKind::Delete, &table_map(0, 9), 0..1);
    let statements = builder.statements();
    let events = events_of(&statements[0]);
    assert_eq!(outline(&events), ["map", "map", "Write 1", "Delete 2", "Delete 1 end"]);
    let names = events[..2].iter().map(|map| TableMap::parse(map, &mariadb()).expect("a table map"));
    let named: HashMap<u64, String> = names.map(|map| (map.table_id, map.name().table.to_string())).collect();
    let of = |event: &Vec<u8>| named[&RowsEvent::parse(event, &mariadb()).expect("rows").table_id].clone();
    assert_eq!(events[2..].iter().map(of).collect::<Vec<_>>(), ["t", "u", "t"]);
}

#[test]
fn a_statement_has_few_tables_and_goes_back_to_those_it_has() {
    let map = table_map(0, 9);
    let name = map.windows(3).position(|window| window == b"\x01t\0").expect("its name") + 1;
    let of = |table: u8| [&map[..name], &[b'0' + table], &map[name + 1..]].concat();
    let mut builder = ReplayBuilder::new(1 << 20, Flavour::MariaDb);
    for table in (0..TABLES_MAX as u8).chain([0, TABLES_MAX as u8, 1]) {
        add(&mut builder, RowsKind::Write, &of(table), 0..2);
    }
    let statements: Vec<Vec<String>> =
        builder.statements().iter().map(|statement| outline(&events_of(statement))).collect();
    let (maps, rows) = (vec!["map"; TABLES_MAX], vec!["Write 2"; TABLES_MAX]);
    assert_eq!(statements[0], [&maps[..], &rows, &["Write 2 end"]].concat());
    assert_eq!(statements[1..], [["map", "map", "Write 2", "Write 2 end"]]);
}

#[test]
fn statements_stay_below_the_limit_and_lose_no_row() {
    let limit = 600;
    let mut builder = ReplayBuilder::new(limit, Flavour::MariaDb);
    add(&mut builder, RowsKind::Write, &table_map(0, 9), 0..200);
    let statements = builder.statements();
    assert!(statements.len() > 1);
    let mut rows = 0;
    for statement in &statements {
        assert!(statement.len() <= limit, "{} bytes", statement.len());
        let lines = outline(&events_of(statement));
        let [map, write] = &lines[..] else { panic!("{lines:?}") };
        assert!(map == "map" && write.ends_with(" end"), "{lines:?}");
        rows += write.split(' ').nth(1).and_then(|count| count.parse::<u32>().ok()).expect("a number");
    }
    assert_eq!(rows, 200);
}

#[test]
fn a_row_beyond_the_limit_goes_alone_and_no_rows_make_no_statement() {
    let mut builder = ReplayBuilder::new(10, Flavour::MariaDb);
    add(&mut builder, RowsKind::Write, &table_map(0, 9), 0..2);
    assert_eq!(builder.statements().len(), 2);
    let mut builder = ReplayBuilder::new(10, Flavour::MariaDb);
    add(&mut builder, RowsKind::Write, &table_map(0, 9), 0..0);
    assert_eq!(builder.statements(), Vec::<String>::new());
}

#[test]
fn an_update_without_after_image_is_refused() {
    let mut builder = ReplayBuilder::new(1 << 20, Flavour::MariaDb);
    let image = image(1, None);
    assert!(builder.rows(RowsKind::Update, &table_map(0, 9), None, [&image[..]]).is_err());
    assert!(builder.rows(RowsKind::Write, b"nonsense", None, [&image[..]]).is_err());
}

#[test]
fn the_events_that_delete_a_row_are_a_map_and_a_delete() {
    let image = image(7, None);
    let events =
        split(&row_event(RowsKind::Delete, &table_map(0, 9), &image, Flavour::MariaDb).expect("a table map"));
    assert_eq!(outline(&events), ["map", "Delete 1 end"]);
    assert!(events[1].ends_with(&image));
    for flavour in [Flavour::MariaDb, Flavour::MySql] {
        let events = row_event(RowsKind::Write, &table_map(0, 9), &image, flavour).expect("a table map");
        assert_eq!(row_event_flavour(&events), Ok(flavour));
        assert!(row_event_flavour(&events[..events.len() - 1]).is_ok() && row_event_flavour(&[]).is_err());
    }
}

#[test]
fn mysql_gets_version_2_rows_events() {
    let mut builder = ReplayBuilder::new(1 << 20, Flavour::MySql);
    add(&mut builder, RowsKind::Write, &table_map(0, 9), 0..3);
    let statements = builder.statements();
    let events = events_of(&statements[0]);
    assert_eq!(EventHeader::parse(&events[1]).map(|header| header.kind), Ok(EventType::WriteRowsV2));
    assert_eq!(outline(&events), ["map", "Write 3 end"]);
}

#[test]
fn the_format_for_mysql_is_one_of_mysql_without_checksums() {
    let format = Format::parse(&mysql_format()).expect("a format description event");
    assert_eq!((format.flavour, format.checksum), (Flavour::MySql, Checksum::None));
    for (kind, length) in
        [(EventType::TableMap, 8), (EventType::WriteRowsV2, 10), (EventType::DeleteRowsV1, 8)]
    {
        assert_eq!(format.post_header_len(kind), Some(length), "{kind:?}");
    }
}

/// The table of [`table_map`] with a key over its second column, which stands behind one that is left out.
#[test]
fn rows_are_found_by_their_key_alone_where_that_is_asked() {
    let mut table = TableVersion {
        name: TableName::new("d", "t"),
        columns: columns(),
        primary_key: vec![1],
        unique_keys: Vec::new(),
        foreign_keys: Vec::new(),
        exact: true,
    };
    let key = KeyImage::of(&table, false).expect("it has a key");
    let (before, after) = (image(7, Some("old")), image(7, Some("new")));
    let rows = |kind, key, images: &[&[u8]]| {
        let mut builder = ReplayBuilder::new(1 << 20, Flavour::MariaDb);
        builder.rows(kind, &table_map(0, 9), key, images.iter().copied()).expect("sound images");
        let events = events_of(&builder.statements()[0]);
        // Behind the post-header of 8 bytes.
        events[1][HEADER_BYTES + 8..].to_vec()
    };
    let cut = b"\0\x03old";
    let update = rows(RowsKind::Update, Some(&key), &[&before, &after]);
    assert_eq!(update, [&[2, 0b10, 0b11], &cut[..], &after].concat(), "the row after it is whole");
    assert_eq!(rows(RowsKind::Delete, Some(&key), &[&before]), [&[2, 0b10], &cut[..]].concat());
    assert_eq!(rows(RowsKind::Write, Some(&key), &[&after]), [&[2, 0b11], &after[..]].concat());
    let short = key.cut(&before[..4], &mut Vec::new());
    assert!(short.is_err() && key.cut(&image(7, None), &mut Vec::new()).is_err(), "no key is NULL");
    assert!(KeyImage::of(&table, true).is_none(), "generated values would be lost");
    table.primary_key.clear();
    assert!(KeyImage::of(&table, false).is_none());
}
