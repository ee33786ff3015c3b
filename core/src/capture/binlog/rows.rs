//! Parses rows events, which hold the inserted, updated and deleted rows of one table.
//!
//! The body starts with a post-header: the table id (6 bytes) and flags (2). Version 2 adds the length of the
//! extra data (2 bytes, including themselves) and that data. Then come the number of columns (packed), a
//! bitmap of the columns in the images, and the images. An update has two bitmaps, and pairs of before and
//! after images. MariaDB's compressed rows events compress everything after the bitmaps.
//!
//! Source: MariaDB Knowledge Base, "Rows_event_v1", "Compressed row events".

use std::borrow::Cow;
use std::io::Read;
use std::ops::Range;

use super::event::{self, EventHeader, EventType, HEADER_BYTES, set_event_size};
use super::format::Format;
use super::image::image_len;
use crate::common::byte_cursor::Cursor;
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::Column;

/// Last rows event of its statement.
pub const STATEMENT_END: u16 = 0x1;
/// Foreign keys are not checked when it is applied.
pub const NO_FOREIGN_KEY_CHECKS: u16 = 0x2;
/// Images have all columns.
pub const COMPLETE_ROWS: u16 = 0x8;

/// Longest content that a compressed event is unpacked to: the greatest `max_allowed_packet`.
const UNPACKED_BYTES_MAX: u64 = 1 << 30;

/// Why a rows event cannot be read. Capture must stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RowsError {
    #[error(transparent)]
    Malformed(#[from] Malformed),
    #[error("a row image lacks columns, because binlog_row_image was not FULL")]
    NotFull,
    #[error("a rows event has {event} columns, but its table has {table}")]
    ColumnCount { event: usize, table: usize },
    #[error("a compressed event uses algorithm {0}, which this release of Weft does not know")]
    UnknownCompression(u8),
    #[error("a compressed event does not decompress to its declared size of {declared} bytes")]
    Unpack { declared: u64 },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RowsKind {
    Write,
    Update,
    Delete,
}

/// A rows event in canonical form.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RowsEvent<'a> {
    pub kind: RowsKind,
    pub table_id: u64,
    pub flags: u16,
    /// Number of columns.
    pub columns: usize,
    /// Where the first image starts, in bytes from the start of the event.
    pub rows_at: usize,
    event: &'a [u8],
}

/// Where the images of one row are, in bytes from the start of the event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowImages {
    pub before: Option<Range<usize>>,
    pub after: Option<Range<usize>>,
}

impl RowImages {
    /// The kind of change, or `None` if there is no image.
    pub const fn kind(&self) -> Option<RowsKind> {
        match (&self.before, &self.after) {
            (None, Some(_)) => Some(RowsKind::Write),
            (Some(_), Some(_)) => Some(RowsKind::Update),
            (Some(_), None) => Some(RowsKind::Delete),
            (None, None) => None,
        }
    }
}

/// What a rows event does, and how its post-header is laid out; None for other events.
fn layout(kind: EventType) -> Option<(RowsKind, bool)> {
    use EventType::*;
    Some(match kind {
        WriteRowsV1 | WriteRowsCompressedV1 => (RowsKind::Write, false),
        UpdateRowsV1 | UpdateRowsCompressedV1 => (RowsKind::Update, false),
        DeleteRowsV1 | DeleteRowsCompressedV1 => (RowsKind::Delete, false),
        WriteRowsV2 | WriteRowsCompressedV2 => (RowsKind::Write, true),
        UpdateRowsV2 | UpdateRowsCompressedV2 => (RowsKind::Update, true),
        DeleteRowsV2 | DeleteRowsCompressedV2 => (RowsKind::Delete, true),
        _ => return None,
    })
}

/// Whether events of this type delete rows.
pub(super) fn deletes(kind: EventType) -> bool {
    matches!(layout(kind), Some((RowsKind::Delete, _)))
}

/// The uncompressed type of a compressed event; None for other events.
pub const fn unpacked_type(kind: EventType) -> Option<EventType> {
    Some(match kind {
        EventType::WriteRowsCompressedV1 => EventType::WriteRowsV1,
        EventType::UpdateRowsCompressedV1 => EventType::UpdateRowsV1,
        EventType::DeleteRowsCompressedV1 => EventType::DeleteRowsV1,
        EventType::WriteRowsCompressedV2 => EventType::WriteRowsV2,
        EventType::UpdateRowsCompressedV2 => EventType::UpdateRowsV2,
        EventType::DeleteRowsCompressedV2 => EventType::DeleteRowsV2,
        EventType::QueryCompressed => EventType::Query,
        _ => return None,
    })
}

/// The fields that can be read from a rows event of any type, whatever columns its images have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct StatementPart {
    pub(super) table_id: u64,
    pub(super) ends_statement: bool,
}

impl StatementPart {
    pub(super) fn of(event: &[u8]) -> Result<StatementPart, Malformed> {
        let mut cursor = Cursor::new(event::body(event), "rows event");
        Ok(StatementPart { table_id: cursor.u48()?, ends_statement: cursor.u16()? & STATEMENT_END != 0 })
    }
}

impl<'a> RowsEvent<'a> {
    /// Reads a canonical, unpacked rows event.
    ///
    /// # Errors
    /// It ends early, is another event, or its images lack columns.
    pub fn parse(event: &'a [u8], format: &Format) -> Result<RowsEvent<'a>, RowsError> {
        let (rows, present) = RowsEvent::parse_any(event, format)?;
        present.iter().try_for_each(|bitmap| all_present(bitmap, rows.columns))?;
        Ok(rows)
    }

    /// Parses an event whose images may lack columns. It also returns the column bitmaps of each row's first
    /// and second image, which are equal if rows have only one image.
    ///
    /// # Errors
    /// The event is truncated, or is of another type.
    pub(super) fn parse_any(
        event: &'a [u8],
        format: &Format,
    ) -> Result<(RowsEvent<'a>, [&'a [u8]; 2]), RowsError> {
        let header = EventHeader::parse(event)?;
        let mut cursor = Cursor::new(event::body(event), "rows event");
        let known = layout(header.kind).filter(|_| unpacked_type(header.kind).is_none());
        let (kind, v2) = known.ok_or(cursor.invalid(u64::from(header.kind.code())))?;
        let table_id = match format.post_header_len(header.kind) {
            Some(6) => u64::from(cursor.u32()?),
            _ => cursor.u48()?,
        };
        let flags = cursor.u16()?;
        if v2 {
            skip_extra(&mut cursor)?;
        }
        let columns = cursor.packed()?;
        let columns = usize::try_from(columns).map_err(|_| cursor.invalid(columns))?;
        let first = cursor.take(columns.div_ceil(8))?;
        let second = if bitmaps(kind) == 2 { cursor.take(columns.div_ceil(8))? } else { first };
        let rows_at = event.len() - cursor.rest().len();
        Ok((RowsEvent { kind, table_id, flags, columns, rows_at, event }, [first, second]))
    }

    /// Whether this is the last rows event of its statement: its table maps are used up.
    pub const fn ends_statement(&self) -> bool {
        self.flags & STATEMENT_END != 0
    }

    /// The places of the row images, in binlog order. Ends after the first error.
    ///
    /// # Errors
    /// The event has another number of columns than `columns`.
    pub fn images<'c>(&self, columns: &'c [Column]) -> Result<Images<'a, 'c>, RowsError> {
        if self.columns != columns.len() {
            return Err(RowsError::ColumnCount { event: self.columns, table: columns.len() });
        }
        Ok(Images { event: self.event, kind: self.kind, columns, at: self.rows_at })
    }
}

/// The bitmap of images that have all columns.
pub fn all_columns(columns: usize) -> impl Iterator<Item = u8> + Clone {
    (0..columns.div_ceil(8)).map(move |byte| (0xffu16 >> (8 - (columns - byte * 8).min(8))) as u8)
}

/// How many bitmaps of columns an event has.
pub(super) const fn bitmaps(kind: RowsKind) -> usize {
    match kind {
        RowsKind::Update => 2,
        RowsKind::Write | RowsKind::Delete => 1,
    }
}

fn skip_extra(cursor: &mut Cursor<'_>) -> Result<(), Malformed> {
    let len = cursor.u16()?;
    let extra = len.checked_sub(2).ok_or(cursor.invalid(u64::from(len)))?;
    cursor.take(usize::from(extra)).map(|_| ())
}

fn all_present(bitmap: &[u8], columns: usize) -> Result<(), RowsError> {
    let whole = bitmap[..columns / 8].iter().all(|&byte| byte == 0xff);
    let mask = (1u8 << (columns % 8)) - 1;
    let rest = bitmap.get(columns / 8).is_none_or(|&byte| byte & mask == mask);
    if whole && rest { Ok(()) } else { Err(RowsError::NotFull) }
}

/// Walks over the images of a rows event.
#[derive(Debug, Clone)]
pub struct Images<'a, 'c> {
    event: &'a [u8],
    kind: RowsKind,
    columns: &'c [Column],
    at: usize,
}

impl Images<'_, '_> {
    fn image(&mut self) -> Result<Range<usize>, Malformed> {
        let start = self.at;
        let len = image_len(self.columns, &self.event[start..])?;
        if len == 0 {
            return Err(Malformed::Short { what: "row image" });
        }
        self.at += len;
        Ok(start..self.at)
    }

    fn row(&mut self) -> Result<RowImages, Malformed> {
        Ok(match self.kind {
            RowsKind::Write => RowImages { before: None, after: Some(self.image()?) },
            RowsKind::Update => RowImages { before: Some(self.image()?), after: Some(self.image()?) },
            RowsKind::Delete => RowImages { before: Some(self.image()?), after: None },
        })
    }
}

impl Iterator for Images<'_, '_> {
    type Item = Result<RowImages, Malformed>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.at >= self.event.len() {
            return None;
        }
        let row = self.row();
        if row.is_err() {
            self.at = self.event.len();
        }
        Some(row)
    }
}

/// The event with its compressed rows unpacked; other events as they are.
///
/// # Errors
/// The compressed bytes are damaged, or declare more than a server can have written.
pub fn unpack<'a>(event: &'a [u8]) -> Result<Cow<'a, [u8]>, RowsError> {
    let header = EventHeader::parse(event)?;
    let (Some(plain), Some((kind, v2))) = (unpacked_type(header.kind), layout(header.kind)) else {
        return Ok(Cow::Borrowed(event));
    };
    let mut cursor = Cursor::new(event::body(event), "compressed rows event");
    cursor.take(8)?;
    if v2 {
        skip_extra(&mut cursor)?;
    }
    let columns = cursor.packed()?;
    let columns = usize::try_from(columns).map_err(|_| cursor.invalid(columns))?;
    for _ in 0..bitmaps(kind) {
        cursor.take(columns.div_ceil(8))?;
    }
    let kept = event.len() - cursor.rest().len();
    Ok(Cow::Owned(unpacked(event, plain, kept)?))
}

/// The event as `plain`, with everything from `kept` on unpacked.
///
/// The packed part is a byte (0x80, algorithm in bits 4 to 6: 0 is zlib, number of length bytes in
/// bits 0 to 2), the unpacked length big-endian, and the compressed bytes.
pub(super) fn unpacked(event: &[u8], plain: EventType, kept: usize) -> Result<Vec<u8>, RowsError> {
    let mut cursor = Cursor::new(event.get(kept..).unwrap_or_default(), "compressed content");
    let head = cursor.u8()?;
    let algorithm = head >> 4 & 7;
    if head & 0x80 == 0 || algorithm != 0 {
        return Err(RowsError::UnknownCompression(algorithm));
    }
    let declared = cursor.take(usize::from(head & 7))?;
    let declared = declared.iter().fold(0u64, |len, &byte| len << 8 | u64::from(byte));
    if declared > UNPACKED_BYTES_MAX {
        return Err(RowsError::Unpack { declared });
    }
    let mut out = event[..kept].to_vec();
    let packed = flate2::read::ZlibDecoder::new(cursor.rest());
    // Read one byte more than was declared, to detect excess data.
    let read = packed.take(declared + 1).read_to_end(&mut out);
    if read.map_err(|_| RowsError::Unpack { declared })? as u64 != declared {
        return Err(RowsError::Unpack { declared });
    }
    debug_assert!(kept >= HEADER_BYTES);
    out[4] = plain.code();
    set_event_size(&mut out);
    Ok(out)
}

#[cfg(test)]
#[path = "rows_tests.rs"]
mod tests;
