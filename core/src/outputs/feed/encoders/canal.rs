//! Encodes changes as Canal's flat messages, with one row in each. Sources: Canal's classes `FlatMessage`, `MQMessageUtils`
//! and `LogEventConvert`.

use serde_json::{Map, Value as Json};

use super::common::{
    StatementVerb, bits_as_number, close_with_id, first_table, opening, statement_warnings, temporal,
};
use crate::capture::binlog::bytes_form::BytesForm;
use crate::capture::binlog::image::{self, real_type};
use crate::capture::binlog::value::Value;
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::Column;
use crate::common::catalog::system::is_shown;
use crate::common::time::Micros;
use crate::common::transaction::TransactionHeader;
use crate::outputs::feed::change::{ChangeEncoder, FeedTable, RowChange, RowOperation};
use crate::outputs::feed::json_row::{JsonColumns, JsonRows};
use crate::outputs::feed::output::{FeedOutput, LineKind, RowLine};
use crate::outputs::feed::position::{FeedPosition, padded};
use crate::outputs::feed::records::{TransactionRecords, table_hash};
use crate::outputs::feed::select::{FeedView, ShownStatement};
use crate::outputs::feed::value::{self, json, member, nearest_text, number, string, unpacked};

#[derive(Debug)]
pub struct CanalTable {
    columns: JsonColumns,
    /// The start of a line, with the members that describe the table.
    opening: Vec<u8>,
    hash: u64,
}

#[derive(Debug, Default)]
pub struct CanalMessages {
    records: TransactionRecords,
    /// The members that describe the transaction, and the name of `ts`.
    transaction: Vec<u8>,
    rows: JsonRows,
}

impl ChangeEncoder for CanalMessages {
    type Prepared = CanalTable;
    type Output = FeedOutput;

    fn prepare(_: &FeedView, table: &FeedTable) -> CanalTable {
        let version = &table.version;
        let (mut declared, mut jdbc) = (Map::new(), Map::new());
        for column in version.columns.iter().filter(|column| is_shown(column)) {
            let (name, code) = type_of(column);
            let unsigned = if column.unsigned && name.ends_with("int") { " unsigned" } else { "" };
            let known = column.column_type.clone();
            declared.insert(
                column.name.clone(),
                Json::from(known.unwrap_or_else(|| format!("{name}{unsigned}"))),
            );
            jdbc.insert(column.name.clone(), Json::from(code));
        }
        let key = version.primary_key.iter().map(|at| &version.columns[usize::from(*at)]);
        let key: Vec<&str> =
            key.filter(|column| is_shown(column)).map(|column| column.name.as_str()).collect();
        let mut opening = opening(&version.name.schema, &version.name.table);
        opening.extend_from_slice(b",\"isDdl\":false,\"sql\":\"\"");
        member(&mut opening, "pkNames", &Some(key).filter(|key| !key.is_empty()));
        member(&mut opening, "mysqlType", &declared);
        member(&mut opening, "sqlType", &jdbc);
        CanalTable { columns: JsonColumns::of(table), opening, hash: table_hash(table) }
    }

    fn is_full(out: &FeedOutput) -> bool {
        out.is_full()
    }

    fn is_midway(&self) -> bool {
        self.records.count > 0
    }

    fn begin(&mut self, header: &TransactionHeader, is_existing: bool) {
        self.records.begin(header, is_existing);
        let (out, records) = (&mut self.transaction, &self.records);
        out.clear();
        out.extend_from_slice(b",\"id\":");
        number(out, records.number());
        out.extend_from_slice(b",\"gtid\":");
        string(out, if records.has_gtid { &records.id } else { "" });
        out.extend_from_slice(b",\"es\":");
        number(out, header.commit_time.0 / 1_000);
        out.extend_from_slice(b",\"ts\":");
    }

    fn row(
        &mut self,
        _: &FeedView,
        table: &CanalTable,
        change: &RowChange<'_>,
        now: Micros,
        out: &mut FeedOutput,
    ) -> Result<(), Malformed> {
        for &operation in self.rows.fill(&table.columns, change, write_value)? {
            if !self.records.admit(change, operation, out) {
                continue;
            }
            let (bytes, row) = (&mut out.bytes, self.rows.subject(operation));
            // The key is not part of the line, so only a sink gets it.
            let key = out.lines.as_ref().and_then(|_| row.write_key(change.table, bytes));
            let began = bytes.len();
            bytes.extend_from_slice(&table.opening);
            bytes.extend_from_slice(&self.transaction);
            number(bytes, now.0 / 1_000);
            bytes.extend_from_slice(match operation {
                RowOperation::Insert => b",\"type\":\"INSERT\",\"data\":[",
                RowOperation::Update => b",\"type\":\"UPDATE\",\"data\":[",
                RowOperation::Delete => b",\"type\":\"DELETE\",\"data\":[",
            });
            bytes.extend_from_slice(&row.text);
            if operation == RowOperation::Update {
                bytes.extend_from_slice(b"],\"old\":[");
                self.rows.write_old_values(bytes);
                bytes.push(b']');
            } else {
                bytes.extend_from_slice(b"],\"old\":null");
            }
            if change.unlogged_cascade {
                member(bytes, "unlogged_cascade", &true);
            }
            let existing = self.records.existing_id(table.hash, &row.text);
            close_with_id(bytes, &self.records, existing.as_ref());
            out.end_line(began, || {
                let (id, table) =
                    (existing.unwrap_or_else(|| self.records.change_id()), change.table.version.clone());
                LineKind::Row(RowLine { id, table, key, deletes: operation == RowOperation::Delete })
            });
        }
        Ok(())
    }

    fn statement(&mut self, _: &FeedView, statement: &ShownStatement, now: Micros, out: &mut FeedOutput) {
        let kind = match StatementVerb::of(statement) {
            StatementVerb::CreateTable => "CREATE",
            StatementVerb::AlterTable => "ALTER",
            StatementVerb::RenameTable => "RENAME",
            StatementVerb::DropTable => "ERASE",
            StatementVerb::Truncate => "TRUNCATE",
            StatementVerb::CreateIndex => "CINDEX",
            StatementVerb::DropIndex => "DINDEX",
            _ => "QUERY",
        };
        self.records.add(out);
        let ((schema, table), bytes) = (first_table(statement), &mut out.bytes);
        let began = bytes.len();
        bytes.extend_from_slice(&opening(schema, table));
        member(bytes, "isDdl", &true);
        member(bytes, "sql", statement.text.as_deref().unwrap_or_default());
        bytes.extend_from_slice(b",\"pkNames\":null,\"mysqlType\":null,\"sqlType\":null");
        bytes.extend_from_slice(&self.transaction);
        number(bytes, now.0 / 1_000);
        member(bytes, "type", kind);
        bytes.extend_from_slice(b",\"data\":null,\"old\":null");
        statement_warnings(bytes, statement);
        close_with_id(bytes, &self.records, None);
        out.end_line(began, || LineKind::Statement(self.records.change_id()));
    }

    fn end(&mut self, position: &FeedPosition, out: &mut FeedOutput) {
        self.records.end(position, out);
    }
}

/// Every value but NULL is a string.
fn write_value(
    out: &mut Vec<u8>,
    value: &Value<'_>,
    column: &Column,
    form: BytesForm,
) -> Result<(), Malformed> {
    let quoted = |out: &mut Vec<u8>, write: &dyn Fn(&mut Vec<u8>)| {
        out.push(b'"');
        write(out);
        out.push(b'"');
    };
    match *value {
        Value::Int(int) => quoted(out, &|out| number(out, int)),
        Value::UInt(int) | Value::Set(int) => quoted(out, &|out| number(out, int)),
        Value::Enum(index) => quoted(out, &|out| number(out, index)),
        Value::Year(year) => quoted(out, &|out| padded(out, year, 4)),
        Value::Bit(bits) => quoted(out, &|out| number(out, bits_as_number(bits))),
        Value::Float(float) => quoted(out, &|out| json(out, &float)),
        Value::Double(double) => quoted(out, &|out| json(out, &double)),
        Value::Date { .. } | Value::Time { .. } | Value::DateTime { .. } | Value::Timestamp { .. } => {
            temporal(out, value);
        }
        Value::Null | Value::Decimal { .. } => value::write(out, value, column, form)?,
        Value::Bytes(stored) => match form {
            BytesForm::Text(collation) => string(out, &nearest_text(collation, &unpacked(stored, column)?)),
            BytesForm::Document | BytesForm::Address(_) => value::write(out, value, column, form)?,
            BytesForm::Binary(length) => latin1(out, &unpacked(stored, column)?, length),
            BytesForm::Geometry | BytesForm::Point | BytesForm::Vector => latin1(out, stored, 0),
        },
    }
    Ok(())
}

/// Appends a string with one character of ISO 8859-1 for each byte, padded with zeros to `length`.
fn latin1(out: &mut Vec<u8>, bytes: &[u8], length: usize) {
    let zeros = std::iter::repeat_n('\0', length.saturating_sub(bytes.len()));
    json(out, &bytes.iter().map(|byte| char::from(*byte)).chain(zeros).collect::<String>());
}

/// The name of the column's type as far as the binlog shows it, and its number in `java.sql.Types`. An unsigned integer has
/// the number of the next larger type.
fn type_of(column: &Column) -> (&'static str, i16) {
    let by_sign = |signed, unsigned| if column.unsigned { unsigned } else { signed };
    match (real_type(column.type_code, column.meta), BytesForm::of(column)) {
        (image::TINY, _) => ("tinyint", by_sign(-6, 5)),
        (image::SHORT, _) => ("smallint", by_sign(5, 4)),
        (image::INT24, _) => ("mediumint", 4),
        (image::LONG, _) => ("int", by_sign(4, -5)),
        (image::LONGLONG, _) => ("bigint", by_sign(-5, 3)),
        (image::FLOAT, _) => ("float", 7),
        (image::DOUBLE, _) => ("double", 8),
        (image::NEWDECIMAL, _) => ("decimal", 3),
        (image::BIT, _) => ("bit", -7),
        (image::SET, _) => ("set", -7),
        (image::ENUM, _) => ("enum", 4),
        (image::YEAR, _) => ("year", 12),
        (image::DATE | image::NEWDATE, _) => ("date", 91),
        (image::TIME | image::TIME2, _) => ("time", 92),
        (image::DATETIME | image::DATETIME2, _) => ("datetime", 93),
        (image::TIMESTAMP | image::TIMESTAMP2, _) => ("timestamp", 93),
        (_, BytesForm::Document) => ("json", 12),
        (_, BytesForm::Address(name)) => (name, 1),
        (image::STRING, BytesForm::Text(_)) => ("char", 1),
        (image::VARCHAR | image::VAR_STRING | image::VARCHAR_COMPRESSED, BytesForm::Text(_)) => {
            ("varchar", 12)
        }
        (_, BytesForm::Text(_)) => ("text", 2005),
        (_, BytesForm::Geometry | BytesForm::Point) => ("geometry", 2004),
        (_, BytesForm::Vector) => ("vector", 2004),
        (_, BytesForm::Binary(_)) => ("blob", 2004),
    }
}
