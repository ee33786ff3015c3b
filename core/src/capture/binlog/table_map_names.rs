//! Rewrites a table map event with other names, or with another primary key, for rows that are renamed or
//! relayed.
//!
//! The schema and table names are replaced, and with `binlog_row_metadata=FULL` also the column names or the
//! key. The types and all other metadata stay as they are. The layouts are described in
//! [`table_map`](super::table_map) and [`metadata`](super::metadata).

use super::event::{self, EventHeader, EventType, HEADER_BYTES, set_event_size};
use crate::common::byte_cursor::Cursor;
use crate::common::byte_cursor::Malformed;
use crate::common::tables::TableName;

/// Table id and flags.
const POST_HEADER_BYTES: usize = 8;
/// Field of the metadata that names the columns.
const COLUMN_NAMES: u8 = 4;
/// Field of the metadata that says which whole columns the primary key has.
const PRIMARY_KEY: u8 = 8;

/// The canonical event with these names of the table and, where it names its columns, of them.
///
/// # Errors
/// It is no table map event or ends early; a name is too long for one.
pub fn with_names(event: &[u8], table: &TableName, columns: &[&str]) -> Result<Vec<u8>, Malformed> {
    let (mut cursor, mut out) = begin(event)?;
    for new in [&table.schema, &table.table] {
        let old = cursor.u8()?;
        cursor.take(usize::from(old) + 1)?;
        let len = u8::try_from(new.len()).map_err(|_| cursor.invalid(new.len() as u64))?;
        out.push(len);
        out.extend_from_slice(new.as_bytes());
        out.push(0);
    }
    let count = copy_types(&mut cursor, &mut out)?;
    let mut names = Vec::new();
    columns.iter().for_each(|name| put_packed_bytes(&mut names, name.as_bytes()));
    end(cursor, out, (COLUMN_NAMES, Some(names).filter(|_| columns.len() == count)))
}

/// The canonical event with these columns as the primary key, if it names one at all.
///
/// # Errors
/// It is no table map event or ends early.
pub fn with_primary_key(event: &[u8], key: &[u16]) -> Result<Vec<u8>, Malformed> {
    let (mut cursor, mut out) = begin(event)?;
    let names = cursor.rest();
    for _ in 0..2 {
        let len = cursor.u8()?;
        cursor.take(usize::from(len) + 1)?;
    }
    out.extend_from_slice(&names[..names.len() - cursor.rest().len()]);
    copy_types(&mut cursor, &mut out)?;
    let mut columns = Vec::new();
    key.iter().for_each(|column| put_packed(&mut columns, usize::from(*column)));
    end(cursor, out, (PRIMARY_KEY, Some(columns)))
}

/// Returns a cursor after the post-header, and a copy of the event up to that point.
fn begin(event: &[u8]) -> Result<(Cursor<'_>, Vec<u8>), Malformed> {
    let mut cursor = Cursor::new(event::body(event), "table map event");
    let header = EventHeader::parse(event)?;
    if header.kind != EventType::TableMap {
        return Err(cursor.invalid(u64::from(header.kind.code())));
    }
    let mut out = event[..HEADER_BYTES].to_vec();
    out.extend_from_slice(cursor.take(POST_HEADER_BYTES)?);
    Ok((cursor, out))
}

/// Copies the bytes between the names and the metadata, and returns the number of columns.
fn copy_types(cursor: &mut Cursor<'_>, out: &mut Vec<u8>) -> Result<usize, Malformed> {
    let shape = cursor.rest();
    let count = cursor.packed()?;
    let count = usize::try_from(count).map_err(|_| cursor.invalid(count))?;
    cursor.take(count)?;
    cursor.packed_bytes()?;
    cursor.take(count.div_ceil(8))?;
    out.extend_from_slice(&shape[..shape.len() - cursor.rest().len()]);
    Ok(count)
}

/// Copies the metadata, with other content in one field.
fn end(
    mut cursor: Cursor<'_>,
    mut out: Vec<u8>,
    (replaced, new): (u8, Option<Vec<u8>>),
) -> Result<Vec<u8>, Malformed> {
    while !cursor.is_empty() {
        let field = cursor.u8()?;
        let content = cursor.packed_bytes()?;
        out.push(field);
        put_packed_bytes(&mut out, new.as_deref().filter(|_| field == replaced).unwrap_or(content));
    }
    set_event_size(&mut out);
    Ok(out)
}

/// A packed length and the bytes.
pub(super) fn put_packed_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_packed(out, bytes.len());
    out.extend_from_slice(bytes);
}

pub(super) fn put_packed(out: &mut Vec<u8>, number: usize) {
    match number {
        0..=250 => out.push(number as u8),
        251..=0xffff => {
            out.push(252);
            out.extend_from_slice(&(number as u16).to_le_bytes());
        }
        // Names of 4096 columns are far below 16 MiB; a field of the event itself is not longer than it.
        _ => {
            out.push(254);
            out.extend_from_slice(&(number as u64).to_le_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::format::tests::mariadb;
    use super::super::table_map::TableMap;
    use super::super::testing::{table_map, versioned_table_map};
    use super::*;

    #[test]
    fn names_are_replaced_and_all_else_stays() {
        let long = "c".repeat(64);
        let original = table_map(4, 9);
        let renamed =
            with_names(&original, &TableName::new("shop", "members"), &["id", &long]).expect("a table map");
        let format = mariadb();
        let before = TableMap::parse(&original, &format).expect("sound");
        let after = TableMap::parse(&renamed, &format).expect("sound");
        let mut expected = before.to_table_version(None).expect("it names its columns");
        expected.name = TableName::new("shop", "members");
        expected.columns[1].name = long;
        assert_eq!(after.to_table_version(None), Ok(expected));
        assert_eq!(EventHeader::parse(&renamed).expect("a header").event_size as usize, renamed.len());
    }

    #[test]
    fn the_primary_key_is_replaced_and_all_else_stays() {
        let format = mariadb();
        let original = versioned_table_map(9);
        let keyed = with_primary_key(&original, &[0]).expect("a table map");
        let version = |event: &[u8]| TableMap::parse(event, &format).expect("sound").to_table_version(None);
        let mut expected = version(&original).expect("it names its columns");
        assert_eq!(expected.primary_key, [0, 2]);
        expected.primary_key.pop();
        assert_eq!(version(&keyed), Ok(expected));
        assert_eq!(EventHeader::parse(&keyed).expect("a header").event_size as usize, keyed.len());
    }

    proptest! {
        #[test]
        fn no_bytes_panic(bytes in prop::collection::vec(any::<u8>(), 0..80)) {
            let mut event = table_map(4, 9)[..HEADER_BYTES].to_vec();
            event.extend(bytes);
            let _ = with_names(&event, &TableName::new("a", "b"), &["x"]);
            let _ = with_primary_key(&event, &[0]);
        }
    }
}
