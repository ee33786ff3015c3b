//! Encodes rows in Debezium's envelope, in Avro's binary encoding. Statements and END lines stay JSON.
//!
//! Values are written directly from the binlog's bytes, without a tree of values in between. The sink puts the id of the
//! schema in front of each key and value.
//!
//! | Module | Purpose |
//! |---|---|
//! | `schema` | The schemas of a table. |
//! | `datum` | The encoding of each type of column. |

pub(super) mod datum;
pub(super) mod schema;

use std::ops::Range;

use super::change::{ChangeEncoder, FeedTable, RowChange, RowImage, RowOperation};
use super::envelope::Envelopes;
use super::output::{FeedOutput, LineKind, RowLine};
use super::position::{FeedPosition, padded, transaction_text};
use super::records::table_hash;
use super::select::{FeedView, ShownStatement};
use crate::capture::binlog::bytes_form::BytesForm;
use crate::capture::binlog::value::Value;
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::Column;
use crate::common::catalog::system::is_shown;
use crate::common::time::Micros;
use crate::common::transaction::TransactionHeader;
use datum::{NULL, PRESENT, bytes, long, text_or_null};

#[derive(Debug)]
pub struct AvroTable {
    /// For each column that readers see, the form of its bytes and whether it is in the primary key.
    columns: Vec<Option<(BytesForm, bool)>>,
    /// The fields of `source` before `origin`.
    source: Vec<u8>,
    hash: u64,
}

/// One encoded row, with the range of each column.
#[derive(Debug, Default)]
struct AvroRow {
    bytes: Vec<u8>,
    places: Vec<Range<usize>>,
}

impl AvroRow {
    fn fill(&mut self, table: &AvroTable, image: Option<RowImage<'_>>) -> Result<(), Malformed> {
        self.bytes.clear();
        self.places.clear();
        let Some(image) = image else { return Ok(()) };
        for (decoded, shown) in image.values().zip(&table.columns) {
            let ((column, value), began) = (decoded?, self.bytes.len());
            if let Some((form, is_key)) = *shown {
                datum::write(&mut self.bytes, &value.unwrap_or(Value::Null), column, form, is_key)?;
            }
            self.places.push(began..self.bytes.len());
        }
        Ok(())
    }

    fn key_fields<'a>(&'a self, table: &'a FeedTable) -> impl Iterator<Item = &'a [u8]> {
        table.version.primary_key.iter().map(|at| &self.bytes[self.places[usize::from(*at)].clone()])
    }
}

#[derive(Debug, Default)]
pub struct AvroEnvelopes {
    /// Writes the statements, and numbers all records.
    json: Envelopes,
    /// The fields of `source` from `snapshot` to `ts_ms`.
    source: Vec<u8>,
    /// The text of the SCN without the row.
    scn: Vec<u8>,
    /// A buffer for the texts whose length must be written before them.
    text: Vec<u8>,
    before: AvroRow,
    after: AvroRow,
}

impl ChangeEncoder for AvroEnvelopes {
    type Prepared = AvroTable;
    type Output = FeedOutput;

    fn prepare(view: &FeedView, table: &FeedTable) -> AvroTable {
        let (version, mut source) = (&table.version, vec![PRESENT]);
        for text in ["weft", &view.name, &view.instance, &version.name.schema, &version.name.table] {
            bytes(&mut source, text.as_bytes());
        }
        let shown = |(column, at): (&Column, u16)| {
            is_shown(column).then(|| (BytesForm::of(column), version.primary_key.contains(&at)))
        };
        AvroTable {
            columns: version.columns.iter().zip(0..).map(shown).collect(),
            source,
            hash: table_hash(table),
        }
    }

    fn is_full(out: &FeedOutput) -> bool {
        out.is_full()
    }

    fn is_midway(&self) -> bool {
        self.json.is_midway()
    }

    fn begin(&mut self, header: &TransactionHeader, is_existing: bool) {
        self.json.begin(header, is_existing);
        let (out, records) = (&mut self.source, &self.json.records);
        out.clear();
        bytes(out, if is_existing { b"true" } else { b"false" });
        text_or_null(out, records.has_gtid.then_some(records.id.as_str()));
        long(out, header.server_id.into());
        long(out, millis(header.commit_time));
        self.scn.clear();
        transaction_text(&mut self.scn, header.scn);
        self.scn.push(b'-');
    }

    fn row(
        &mut self,
        view: &FeedView,
        table: &AvroTable,
        change: &RowChange<'_>,
        now: Micros,
        out: &mut FeedOutput,
    ) -> Result<(), Malformed> {
        self.before.fill(table, change.before)?;
        self.after.fill(table, change.after)?;
        let is_key_changed = || self.before.key_fields(change.table).ne(self.after.key_fields(change.table));
        for &operation in change.operations(is_key_changed) {
            if self.json.records.admit(change, operation, out) {
                self.write((view, table), change, operation, now, out);
            }
        }
        Ok(())
    }

    fn statement(&mut self, view: &FeedView, statement: &ShownStatement, now: Micros, out: &mut FeedOutput) {
        self.json.statement(view, statement, now, out);
    }

    fn end(&mut self, position: &FeedPosition, out: &mut FeedOutput) {
        self.json.end(position, out);
    }
}

impl AvroEnvelopes {
    /// Writes the key, and then the envelope as the line.
    fn write(
        &mut self,
        (view, table): (&FeedView, &AvroTable),
        change: &RowChange<'_>,
        operation: RowOperation,
        now: Micros,
        output: &mut FeedOutput,
    ) {
        let (out, records, text) = (&mut output.bytes, &mut self.json.records, &mut self.text);
        let (op, before, after) = match operation {
            RowOperation::Insert => (if records.is_existing { b"r" } else { b"c" }, None, Some(&self.after)),
            RowOperation::Update => (b"u", Some(&self.before), Some(&self.after)),
            RowOperation::Delete => (b"d", Some(&self.before), None),
        };
        let key_start = out.len();
        after.unwrap_or(&self.before).key_fields(change.table).for_each(|field| out.extend_from_slice(field));
        let began = out.len();
        for row in [before, after] {
            out.push(if row.is_some() { PRESENT } else { NULL });
            out.extend_from_slice(row.map_or(&[], |row| &row.bytes));
        }
        out.extend_from_slice(&table.source);
        text_or_null(out, view.origin(change.origin));
        out.extend_from_slice(&self.source);
        text.clone_from(&self.scn);
        padded(text, change.row, 10);
        bytes(out, text);
        bytes(out, op);
        long(out, millis(now));
        out.push(PRESENT);
        bytes(out, records.id.as_bytes());
        long(out, records.count.cast_signed());
        long(out, records.next_in_table(table.hash).cast_signed());
        out.extend_from_slice(if change.unlogged_cascade { &[PRESENT, 1] } else { &[NULL] });
        let existing = records.existing_id(table.hash, &self.after.bytes);
        text.clear();
        records.write_id(text, existing.as_ref());
        bytes(out, text);
        output.end_line(began, || {
            let (id, table) = (existing.unwrap_or_else(|| records.change_id()), change.table.version.clone());
            let key = (!table.primary_key.is_empty()).then_some(key_start..began);
            LineKind::Row(RowLine { id, table, key, deletes: operation == RowOperation::Delete })
        });
    }
}

fn millis(time: Micros) -> i64 {
    (time.0 / 1_000) as i64
}
