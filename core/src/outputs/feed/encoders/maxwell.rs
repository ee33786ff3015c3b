//! Encodes changes as Maxwell's messages. Sources: the page "Data Format" of Maxwell's manual, and its classes `RowMap` and
//! `RowIdentity`.

use super::common::{
    StatementVerb, bits_as_number, close_with_id, first_table, opening, statement_warnings, temporal,
};
use super::wkt;
use crate::capture::binlog::bytes_form::BytesForm;
use crate::capture::binlog::value::Value;
use crate::capture::binlog::{self, decimal};
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::Column;
use crate::common::time::Micros;
use crate::common::transaction::TransactionHeader;
use crate::outputs::feed::change::{ChangeEncoder, FeedTable, RowChange, RowOperation};
use crate::outputs::feed::json_row::{JsonColumns, JsonRow, JsonRows};
use crate::outputs::feed::output::{FeedOutput, LineKind, RowLine};
use crate::outputs::feed::position::FeedPosition;
use crate::outputs::feed::records::{TransactionRecords, table_hash};
use crate::outputs::feed::select::{FeedView, ShownStatement};
use crate::outputs::feed::value::{self, json, member, nearest_text, number, string, unpacked};

#[derive(Debug)]
pub struct MaxwellTable {
    columns: JsonColumns,
    /// The start of a line and of a key.
    opening: Vec<u8>,
    /// The index of each column of the primary key, and the text `,"pk.name":`.
    key: Vec<(usize, Vec<u8>)>,
    hash: u64,
}

#[derive(Debug, Default)]
pub struct MaxwellMessages {
    records: TransactionRecords,
    commit_time: Micros,
    /// The members that describe the transaction.
    transaction: Vec<u8>,
    rows: JsonRows,
    last: LastRow,
}

/// The newest row of the transaction. It is held back until it is known whether it is the one with `"commit":true`.
#[derive(Debug, Default)]
struct LastRow {
    /// The key, if a sink needs it, and then the line without the mark of the commit. It is empty if no row is held.
    bytes: Vec<u8>,
    line_start: usize,
    /// Where the mark belongs.
    mark_at: usize,
    /// The row's number in the transaction, starting at 0.
    offset: u64,
    /// The description for a sink. The range of the key is relative to `bytes`.
    line: Option<RowLine>,
}

impl LastRow {
    fn release(&mut self, is_last: bool, out: &mut FeedOutput) {
        if self.bytes.is_empty() {
            return;
        }
        let (base, (head, tail)) = (out.bytes.len(), self.bytes.split_at(self.mark_at));
        out.bytes.extend_from_slice(head);
        if is_last {
            out.bytes.extend_from_slice(b",\"commit\":true");
        } else {
            out.bytes.extend_from_slice(b",\"xoffset\":");
            number(&mut out.bytes, self.offset);
        }
        out.bytes.extend_from_slice(tail);
        out.end_line(base + self.line_start, || {
            let line = self.line.take().expect("all outputs of a reader are described, or none");
            LineKind::Row(RowLine { key: line.key.map(|key| base + key.start..base + key.end), ..line })
        });
        self.bytes.clear();
    }
}

impl MaxwellTable {
    fn write_key(&self, row: &JsonRow, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.opening);
        for (index, name) in &self.key {
            if let Some(value) = row.member(*index).get(self.columns.name_len(*index)..) {
                out.extend_from_slice(name);
                out.extend_from_slice(value);
            }
        }
        out.push(b'}');
    }
}

impl ChangeEncoder for MaxwellMessages {
    type Prepared = MaxwellTable;
    type Output = FeedOutput;

    fn prepare(_: &FeedView, table: &FeedTable) -> MaxwellTable {
        let version = &table.version;
        let key = version.primary_key.iter().map(|index| {
            let (index, mut name) = (usize::from(*index), vec![b',']);
            json(&mut name, &format!("pk.{}", version.columns[index].name.to_lowercase()));
            name.push(b':');
            (index, name)
        });
        MaxwellTable {
            columns: JsonColumns::of(table),
            opening: opening(&version.name.schema, &version.name.table),
            key: key.collect(),
            hash: table_hash(table),
        }
    }

    fn is_full(out: &FeedOutput) -> bool {
        out.is_full()
    }

    fn is_midway(&self) -> bool {
        self.records.count > 0
    }

    fn begin(&mut self, header: &TransactionHeader, is_existing: bool) {
        self.records.begin(header, is_existing);
        self.commit_time = header.commit_time;
        let out = &mut self.transaction;
        out.clear();
        out.extend_from_slice(b",\"ts\":");
        number(out, header.commit_time.0 / 1_000_000);
        out.extend_from_slice(b",\"xid\":");
        number(out, self.records.number());
    }

    fn row(
        &mut self,
        _: &FeedView,
        table: &MaxwellTable,
        change: &RowChange<'_>,
        _: Micros,
        out: &mut FeedOutput,
    ) -> Result<(), Malformed> {
        for &operation in self.rows.fill(&table.columns, change, write_value)? {
            if !self.records.admit(change, operation, out) {
                continue;
            }
            let (last, row) = (&mut self.last, self.rows.subject(operation));
            last.release(false, out);
            let bytes = &mut last.bytes;
            if out.lines.is_some() && !table.key.is_empty() {
                table.write_key(row, bytes);
            }
            last.line_start = bytes.len();
            bytes.extend_from_slice(&table.opening);
            bytes.extend_from_slice(match operation {
                RowOperation::Insert => b",\"type\":\"insert\"",
                RowOperation::Update => b",\"type\":\"update\"",
                RowOperation::Delete => b",\"type\":\"delete\"",
            });
            bytes.extend_from_slice(&self.transaction);
            (last.mark_at, last.offset) = (bytes.len(), self.records.count - 1);
            bytes.extend_from_slice(b",\"data\":");
            bytes.extend_from_slice(&row.text);
            if operation == RowOperation::Update {
                bytes.extend_from_slice(b",\"old\":");
                self.rows.write_old_values(bytes);
            }
            if change.unlogged_cascade {
                member(bytes, "unlogged_cascade", &true);
            }
            let existing = self.records.existing_id(table.hash, &row.text);
            close_with_id(bytes, &self.records, existing.as_ref());
            let key = Some(0..last.line_start).filter(|key| !key.is_empty());
            last.line = out.lines.is_some().then(|| RowLine {
                id: existing.unwrap_or_else(|| self.records.change_id()),
                table: change.table.version.clone(),
                key,
                deletes: operation == RowOperation::Delete,
            });
        }
        Ok(())
    }

    fn statement(&mut self, _: &FeedView, statement: &ShownStatement, _: Micros, out: &mut FeedOutput) {
        let kind = match StatementVerb::of(statement) {
            StatementVerb::CreateTable => "table-create",
            StatementVerb::DropTable => "table-drop",
            StatementVerb::Truncate => "table-truncate",
            StatementVerb::CreateSchema => "database-create",
            StatementVerb::AlterSchema => "database-alter",
            StatementVerb::DropSchema => "database-drop",
            StatementVerb::Other if statement.unverified.is_some() => "notice",
            _ => "table-alter",
        };
        // Only a notice follows rows, and it ends its transaction.
        self.last.release(true, out);
        self.records.add(out);
        let ((schema, table), bytes) = (first_table(statement), &mut out.bytes);
        let began = bytes.len();
        bytes.extend_from_slice(&opening(schema, table));
        member(bytes, "type", kind);
        // Maxwell's statements have milliseconds, unlike its rows.
        member(bytes, "ts", &(self.commit_time.0 / 1_000));
        member(bytes, "sql", &statement.text);
        statement_warnings(bytes, statement);
        close_with_id(bytes, &self.records, None);
        out.end_line(began, || LineKind::Statement(self.records.change_id()));
    }

    fn end(&mut self, position: &FeedPosition, out: &mut FeedOutput) {
        self.last.release(true, out);
        self.records.end(position, out);
    }
}

fn write_value(
    out: &mut Vec<u8>,
    value: &Value<'_>,
    column: &Column,
    form: BytesForm,
) -> Result<(), Malformed> {
    match (*value, form) {
        (Value::Decimal { packed, precision, scale }, _) => {
            let mut digits = String::new();
            decimal::write_text(&mut digits, packed, precision, scale)?;
            out.extend_from_slice(digits.as_bytes());
        }
        (Value::Date { .. } | Value::Time { .. } | Value::DateTime { .. } | Value::Timestamp { .. }, _) => {
            temporal(out, value);
        }
        (Value::Bit(bits), _) => number(out, bits_as_number(bits)),
        (Value::Set(bits), _) => {
            let labels = column.labels.iter().zip(0..64).filter(|(_, bit)| bits >> bit & 1 == 1);
            json(out, &labels.map(|(label, _)| label).collect::<Vec<_>>());
        }
        (Value::Bytes(stored), BytesForm::Text(collation)) => {
            string(out, &nearest_text(collation, &unpacked(stored, column)?));
        }
        (Value::Bytes(document), BytesForm::Document) => {
            out.extend_from_slice(binlog::json::text(document)?.as_bytes())
        }
        (Value::Bytes(stored), BytesForm::Geometry | BytesForm::Point) => {
            let began = out.len();
            out.push(b'"');
            // The SRID comes first. Servers allow an empty value in a NOT NULL column that was added later.
            if stored.get(4..).and_then(|wkb| wkt::write(out, wkb)).is_some() {
                out.push(b'"');
            } else {
                out.truncate(began);
                out.extend_from_slice(b"null");
            }
        }
        _ => value::write(out, value, column, form)?,
    }
    Ok(())
}
