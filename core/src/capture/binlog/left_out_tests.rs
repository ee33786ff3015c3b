//! Tests of filling row images that lack columns.

use super::super::event::EventType;
use super::super::format::tests::mariadb;
use super::super::image::Values;
use super::super::testing::{columns, event, image, rows};
use super::super::value::Value;
use super::*;

/// A row of `(id, v)` that has its id alone.
fn id_alone(id: u32) -> Vec<u8> {
    [&[0][..], &id.to_le_bytes()].concat()
}

/// The images behind bitmaps that say which columns are there.
fn rows_with(kind: EventType, present: &[u8], images: &[Vec<u8>]) -> Vec<u8> {
    let body = [&[9, 0, 0, 0, 0, 0, 1, 0, 2][..], present, &images.concat()].concat();
    event(kind, 0, &body)
}

#[test]
fn images_are_filled_up_with_null() {
    let update = rows_with(
        EventType::UpdateRowsV1,
        &[0b01, 0b01],
        &[id_alone(1), id_alone(2), id_alone(3), id_alone(4)],
    );
    let filled = fill(&update, &columns(), &mariadb()).expect("sound");
    assert_eq!(filled.left_out, BTreeSet::from([1]));
    let read = RowsEvent::parse(&filled.event, &mariadb()).expect("it has all columns");
    let columns = columns();
    let images = read.images(&columns).expect("as many columns").map(|row| row.expect("whole"));
    let ids = images.flat_map(|row| [row.before, row.after]).flatten().map(|span| {
        let values: Vec<_> =
            Values::new(&columns, &filled.event[span]).collect::<Result<_, _>>().expect("whole");
        assert_eq!(values[1], Value::Null);
        values[0]
    });
    assert_eq!(ids.collect::<Vec<_>>(), (1..=4).map(Value::UInt).collect::<Vec<_>>());
}

/// As `binlog_row_image = MINIMAL` has it.
#[test]
fn the_images_of_a_row_may_lack_different_columns() {
    let text = vec![0, 1, b'x'];
    let update = rows_with(EventType::UpdateRowsV1, &[0b01, 0b10], &[id_alone(7), text]);
    let filled = fill(&update, &columns(), &mariadb()).expect("sound");
    assert_eq!(filled.left_out, BTreeSet::from([0, 1]));
    let after = &filled.event[filled.event.len() - 3..];
    assert_eq!(after[1..], [1, b'x']);
    assert_eq!(after[0] & 0b11, 0b01);
}

#[test]
fn damaged_rows_are_errors() {
    let refused = |event: &[u8]| fill(event, &columns(), &mariadb()).map(|_| ()).expect_err("damaged");
    let short = rows_with(EventType::WriteRowsV1, &[0b01], &[id_alone(1)[..3].to_vec()]);
    assert!(matches!(refused(&short), RowsError::Malformed(_)));
    let empty = rows_with(EventType::DeleteRowsV1, &[0], &[id_alone(1)]);
    assert!(matches!(refused(&empty), RowsError::Malformed(_)), "rows without any column have no end");
    let whole = rows(EventType::WriteRowsV1, 0, 0, &[image(1, None)]);
    let one = fill(&whole, &columns()[..1], &mariadb());
    assert_eq!(one, Err(RowsError::ColumnCount { event: 2, table: 1 }));
}
