//! Encodes the model's writes to `weft.ddl`, `weft.line` and `weft.conflict` as binlog events.

use weft_core::capture::binlog::event::EventType;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::version::Version;
use weft_core::transport::filter::resolver::Ruling;

use super::{Head, LONGLONG, SHORT, VARCHAR, rows, table_map};

/// The number of columns of `weft.conflict`, and the indexes of those that capture reads.
const COLUMNS: usize = 22;
const KEY_HASH: usize = 7;
const RULING: usize = 15;
const STANDS_FOR: [usize; 2] = [20, 21];

/// Inserts a row into one of Weft's tables, with contents that capture has no use for.
pub(super) fn unread_row(head: Head) -> [Vec<u8>; 2] {
    let map = table_map(head, (102, "weft", "ddl"), &[SHORT], &[], 0);
    [map, rows(head, EventType::WriteRowsV1, 102, 1, &[0, 0, 0])]
}

/// Closes a conflict as overturned. Capture learns from this that the rule has written the transaction's row.
pub(super) fn overturned(head: Head, key: KeyHash, stands_for: Option<Version>) -> [Vec<u8>; 2] {
    let mut types = [LONGLONG; COLUMNS];
    (types[KEY_HASH], types[RULING]) = (VARCHAR, VARCHAR);
    let map = table_map(head, (103, "weft", "conflict"), &types, &[32, 0, 32, 0], 0xff);
    let images = [image(key, Ruling::Open, None), image(key, Ruling::Overturned, stands_for)].concat();
    [map, rows(head, EventType::UpdateRowsV1, 103, COLUMNS as u8, &images)]
}

/// All other columns are NULL.
fn image(key: KeyHash, ruling: Ruling, stands_for: Option<Version>) -> Vec<u8> {
    let text = |text: &str| [&[text.len() as u8][..], text.as_bytes()].concat();
    let mut values = vec![(KEY_HASH, text(&format!("{key:?}"))), (RULING, text(ruling.as_str()))];
    if let Some(version) = stands_for {
        let numbers = [version.time.0, u64::from(version.origin.0)];
        values.extend(STANDS_FOR.into_iter().zip(numbers.map(|number| number.to_le_bytes().to_vec())));
    }
    let nulls = values.iter().fold(u32::MAX, |nulls, (column, _)| nulls & !(1_u32 << *column));
    let mut image = nulls.to_le_bytes()[..COLUMNS.div_ceil(8)].to_vec();
    image.extend(values.into_iter().flat_map(|(_, value)| value));
    image
}
