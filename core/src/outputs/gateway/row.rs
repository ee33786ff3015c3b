//! One image of a row, as the window keeps it and all clients share it.

use std::sync::{Arc, OnceLock};

use compact_str::CompactString;
use smallvec::SmallVec;

use super::layout::TableLayout;
use super::value::{ShapeRowHash, row_hash, write_text};
use crate::capture::binlog::image::{ValueRanges, Values};
use crate::capture::binlog::value::Value;
use crate::common::byte_cursor::Malformed;

/// A row with the columns of its [`TableLayout`]. Its texts are made when the first client needs them, so a change that
/// nobody reads costs little.
#[derive(Debug)]
pub struct ShapeRow {
    layout: Arc<TableLayout>,
    /// In the binlog's format.
    image: Box<[u8]>,
    key: CompactString,
    texts: OnceLock<RowTexts>,
    memo: OnceLock<Box<str>>,
}

#[derive(Debug)]
struct RowTexts {
    joined: Box<str>,
    /// Where each column's text starts and ends, or `None` for NULL.
    spans: Box<[Option<(u32, u32)>]>,
    hash: ShapeRowHash,
}

impl ShapeRow {
    /// Takes an image that has the layout's columns.
    ///
    /// # Errors
    /// A value cannot be decoded.
    pub fn new(layout: &Arc<TableLayout>, image: Box<[u8]>) -> Result<ShapeRow, Malformed> {
        let (columns, mut key, mut text) = (&layout.version.columns, CompactString::default(), String::new());
        let values = Values::new(columns, &image).collect::<Result<SmallVec<[Value<'_>; 16]>, _>>()?;
        for at in layout.key() {
            text.clear();
            write_text(&mut text, &values[at], &columns[at], layout.types[at]);
            key.push_str(if key.is_empty() { "\"" } else { "/\"" });
            match text.contains('"') {
                true => key.push_str(&text.replace('"', "\"\"")),
                false => key.push_str(&text),
            }
            key.push('"');
        }
        drop(values);
        Ok(ShapeRow { layout: layout.clone(), image, key, texts: OnceLock::new(), memo: OnceLock::new() })
    }

    /// Takes the layout's columns out of an image of the whole table, which has the columns of `whole`.
    pub(super) fn of_whole(
        layout: &Arc<TableLayout>,
        whole: ValueRanges<'_>,
        bytes: &[u8],
    ) -> Result<ShapeRow, Malformed> {
        let ranges = whole.collect::<Result<SmallVec<[_; 32]>, _>>()?;
        let kept = || layout.sources.iter().map(|source| ranges[*source].clone());
        let bitmap_bytes = layout.sources.len().div_ceil(8);
        let mut image =
            Vec::with_capacity(bitmap_bytes + kept().flatten().map(|range| range.len()).sum::<usize>());
        image.resize(bitmap_bytes, 0);
        for (at, range) in kept().enumerate() {
            match range {
                Some(range) => image.extend_from_slice(&bytes[range]),
                None => image[at / 8] |= 1 << (at % 8),
            }
        }
        ShapeRow::new(layout, image.into())
    }

    /// The exact texts of the primary key, each in double quotes, joined by slashes.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// The texts of the primary key's columns, in key order.
    pub fn key_parts(&self) -> Vec<String> {
        let (mut parts, mut rest) = (Vec::new(), self.key.chars().peekable());
        while rest.find(|c| *c == '"').is_some() {
            let mut part = String::new();
            while let Some(c) = rest.next() {
                if c == '"' && rest.next_if_eq(&'"').is_none() {
                    break;
                }
                part.push(c);
            }
            parts.push(part);
        }
        parts
    }

    /// The text of an exposed column. It is `None` for NULL, and for any other column.
    pub fn value(&self, at: usize) -> Option<&str> {
        self.text(at).filter(|_| at < self.layout.exposed)
    }

    /// The text of any column, even a hidden one.
    pub(super) fn text(&self, at: usize) -> Option<&str> {
        let texts = self.texts();
        let (start, end) = (*texts.spans.get(at)?)?;
        Some(&texts.joined[start as usize..end as usize])
    }

    pub fn hash(&self) -> ShapeRowHash {
        self.texts().hash
    }

    /// Returns what the first caller made of the row. The tree keeps a row's JSON here, for all of its sockets.
    pub fn memo(&self, make: impl FnOnce() -> String) -> &str {
        self.memo.get_or_init(|| make().into())
    }

    pub(super) fn layout(&self) -> &TableLayout {
        &self.layout
    }

    pub(super) fn image(&self) -> &[u8] {
        &self.image
    }

    pub(super) fn values(&self) -> impl Iterator<Item = Value<'_>> {
        // They were all decoded when the row was made.
        Values::new(&self.layout.version.columns, &self.image).flatten()
    }

    /// An estimate of its memory, including the texts that may be made later.
    pub(super) fn bytes(&self) -> usize {
        size_of::<ShapeRow>() + 64 + 2 * self.image.len() + 16 * self.layout.types.len()
    }

    fn texts(&self) -> &RowTexts {
        self.texts.get_or_init(|| {
            let TableLayout { version, types, exposed, .. } = &*self.layout;
            let mut joined = String::with_capacity(self.image.len() + 8 * types.len());
            let mut spans = Vec::with_capacity(types.len());
            for ((value, column), wire) in self.values().zip(&version.columns).zip(types) {
                let start = joined.len() as u32;
                write_text(&mut joined, &value, column, *wire);
                spans.push((!matches!(value, Value::Null)).then_some((start, joined.len() as u32)));
            }
            let text =
                |span: &Option<(u32, u32)>| span.map(|(start, end)| &joined[start as usize..end as usize]);
            let hash = row_hash(spans.iter().take(*exposed).map(text));
            RowTexts { joined: joined.into(), spans: spans.into(), hash }
        })
    }
}
