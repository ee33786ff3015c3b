//! Encodes the [changes](super::change) of a feed as lines of JSON in Debezium's envelope. `docs/reference/feeds.md`
//! shows each kind of line.

use std::io::Write as _;
use std::sync::OnceLock;

use super::change::{ChangeEncoder, FeedTable, RowChange, RowOperation};
use super::error::FeedError;
use super::failover::notice::FailoverNotice;
use super::json_row::{JsonColumns, JsonRows};
use super::output::{FeedOutput, LineKind, RecordId, RowLine};
use super::position::{FeedPosition, padded, transaction_text};
use super::records::{TransactionRecords, close_with, table_hash};
use super::select::{FeedView, ShownStatement};
use super::value::{self, json, member, number};
use crate::capture::binlog::bytes_form::BytesForm;
use crate::capture::binlog::image::{self, real_type};
use crate::common::byte_cursor::Malformed;
pub use crate::common::catalog::system::is_shown;
use crate::common::tables::TableName;
use crate::common::time::Micros;
use crate::common::transaction::TransactionHeader;

/// What follows the id of a row or a statement in its line.
pub(super) const AFTER_ID: &[u8] = b"\"}";
const WRITTEN: &str = "writing to memory does not fail";

/// The parts that all lines of one version of a table have in common.
#[derive(Debug)]
pub struct TableEnvelope {
    columns: JsonColumns,
    /// The text between the row and the value of `origin`.
    source: Vec<u8>,
    hash: u64,
    /// The member `types`, if the reader has asked for it.
    types: OnceLock<Vec<u8>>,
}

/// Names the type of each column whose value a reader cannot understand from its JSON alone.
fn types_member(table: &FeedTable) -> Vec<u8> {
    let shown = table.version.columns.iter().filter(|column| is_shown(column));
    let types = shown.filter_map(|column| {
        let name = match (real_type(column.type_code, column.meta), BytesForm::of(column)) {
            (image::NEWDECIMAL, _) => "decimal",
            (image::DATE | image::NEWDATE, _) => "date",
            (image::TIME | image::TIME2, _) => "time",
            (image::DATETIME2, _) if column.meta > 3 => "datetime-us",
            (image::DATETIME | image::DATETIME2, _) => "datetime-ms",
            (image::TIMESTAMP | image::TIMESTAMP2, _) => "timestamp",
            (image::BIT, _) if column.meta != 1 => "bits",
            (_, BytesForm::Geometry | BytesForm::Point) => "geometry",
            (
                image::STRING
                | image::VARCHAR
                | image::VAR_STRING
                | image::TINY_BLOB..=image::BLOB
                | image::BLOB_COMPRESSED
                | image::VARCHAR_COMPRESSED,
                BytesForm::Binary(_),
            ) => "bytes",
            _ => return None,
        };
        Some((column.name.clone(), serde_json::Value::from(name)))
    });
    let mut out = Vec::new();
    member(&mut out, "types", &types.collect::<serde_json::Map<_, _>>());
    out
}

fn source(view: &FeedView, table: Option<&TableName>) -> Vec<u8> {
    let mut out = b",\"source\":{\"connector\":\"weft\"".to_vec();
    let (schema, table) = table.map(|name| (name.schema.as_str(), name.table.as_str())).unzip();
    for (name, text) in
        [("name", Some(&*view.name)), ("instance", Some(&*view.instance)), ("db", schema), ("table", table)]
    {
        member(&mut out, name, &text);
    }
    out.extend_from_slice(b",\"origin\":");
    out
}

/// The JSON encoder. It reuses its buffers from one transaction to the next.
#[derive(Debug, Default)]
pub struct Envelopes {
    /// The text between the value of `origin` and the row's number in `scn`.
    source: Vec<u8>,
    pub(super) records: TransactionRecords,
    rows: JsonRows,
    has_types: bool,
}

impl ChangeEncoder for Envelopes {
    type Prepared = TableEnvelope;
    type Output = FeedOutput;

    fn prepare(view: &FeedView, table: &FeedTable) -> TableEnvelope {
        let source = source(view, Some(&table.version.name));
        TableEnvelope {
            columns: JsonColumns::of(table),
            source,
            hash: table_hash(table),
            types: OnceLock::new(),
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
        let out = &mut self.source;
        out.clear();
        out.extend_from_slice(if is_existing {
            b",\"snapshot\":\"true\""
        } else {
            b",\"snapshot\":\"false\""
        });
        out.extend_from_slice(b",\"server_id\":");
        number(out, header.server_id);
        out.extend_from_slice(b",\"gtid\":");
        json(out, &header.gtid.as_ref().map(|_| &self.records.id));
        out.extend_from_slice(b",\"ts_ms\":");
        number(out, header.commit_time.0 / 1_000);
        out.extend_from_slice(b",\"scn\":\"");
        transaction_text(out, header.scn);
        out.push(b'-');
    }

    fn row(
        &mut self,
        view: &FeedView,
        table: &TableEnvelope,
        change: &RowChange<'_>,
        now: Micros,
        out: &mut FeedOutput,
    ) -> Result<(), Malformed> {
        for &operation in self.rows.fill(&table.columns, change, value::write)? {
            if self.records.admit(change, operation, out) {
                self.row_line((view, table), change, operation, now, out);
            }
        }
        Ok(())
    }

    fn statement(&mut self, view: &FeedView, statement: &ShownStatement, now: Micros, out: &mut FeedOutput) {
        self.records.add(out);
        let (bytes, first) = (&mut out.bytes, statement.tables.first());
        let began = bytes.len();
        if statement.truncates {
            bytes.extend_from_slice(b"{\"key\":null,\"before\":null,\"after\":null");
        } else {
            bytes.extend_from_slice(b"{\"ddl\":");
            json(bytes, &statement.text);
            write!(bytes, ",\"destructive\":{},\"databaseName\":", statement.is_destructive).expect(WRITTEN);
            json(bytes, &statement.schema);
            bytes.extend_from_slice(b",\"tables\":");
            json(bytes, &statement.tables.iter().map(ToString::to_string).collect::<Vec<_>>());
            if !statement.reload.is_empty() {
                bytes.extend_from_slice(b",\"reload\":");
                json(bytes, &statement.reload.iter().map(ToString::to_string).collect::<Vec<_>>());
            }
            if let Some(cause) = statement.unverified {
                write!(bytes, ",\"unverified\":\"{}\"", cause.as_str()).expect(WRITTEN);
            }
        }
        bytes.extend_from_slice(&source(view, first));
        self.close_source(
            bytes,
            statement.origin.map_or(Some(&view.instance), |origin| view.origin(origin)),
            0,
        );
        self.close_record(bytes, statement.truncates.then_some((b't', 1)), now);
        self.close_with_id(bytes, None);
        out.end_line(began, || LineKind::Statement(self.records.change_id()));
    }

    fn end(&mut self, position: &FeedPosition, out: &mut FeedOutput) {
        self.records.end(position, out);
    }
}

impl Envelopes {
    /// An encoder that adds the member `types` to each row.
    pub(super) fn with_types() -> Envelopes {
        Envelopes { has_types: true, ..Envelopes::default() }
    }

    fn row_line(
        &mut self,
        (view, table): (&FeedView, &TableEnvelope),
        change: &RowChange<'_>,
        operation: RowOperation,
        now: Micros,
        out: &mut FeedOutput,
    ) {
        let JsonRows { before, after } = &self.rows;
        let (op, before, after) = match operation {
            RowOperation::Insert => {
                (if self.records.is_existing { b'r' } else { b'c' }, None, change.after.map(|_| after))
            }
            RowOperation::Update => (b'u', Some(before), Some(after)),
            RowOperation::Delete => (b'd', Some(before), None),
        };
        let bytes = &mut out.bytes;
        let began = bytes.len();
        bytes.extend_from_slice(b"{\"key\":");
        let key = self.rows.subject(operation).write_key(change.table, bytes);
        if key.is_none() {
            bytes.extend_from_slice(b"null");
        }
        for (name, row) in [(",\"before\":", before), (",\"after\":", after)] {
            bytes.extend_from_slice(name.as_bytes());
            bytes.extend_from_slice(row.map_or(&b"null"[..], |row| &row.text));
        }
        bytes.extend_from_slice(&table.source);
        let order = self.records.next_in_table(table.hash);
        self.close_source(bytes, view.origin(change.origin), change.row);
        self.close_record(bytes, Some((op, order)), now);
        if change.unlogged_cascade {
            member(bytes, "unlogged_cascade", &true);
        }
        if self.has_types {
            bytes.extend_from_slice(table.types.get_or_init(|| types_member(change.table)));
        }
        let existing = self.records.existing_id(table.hash, &self.rows.after.text);
        self.close_with_id(bytes, existing.as_ref());
        out.end_line(began, || {
            let id = existing.unwrap_or_else(|| self.records.change_id());
            LineKind::Row(RowLine { id, table: change.table.version.clone(), key, deletes: op == b'd' })
        });
    }

    fn close_source(&self, out: &mut Vec<u8>, origin: Option<&str>, row: u32) {
        json(out, &origin);
        out.extend_from_slice(&self.source);
        padded(out, row, 10);
        out.extend_from_slice(b"\"}");
    }

    /// `op` is the operation's letter, and the line's number among the transaction's lines of the same table.
    fn close_record(&self, out: &mut Vec<u8>, op: Option<(u8, u64)>, now: Micros) {
        if let Some((op, order)) = op {
            for part in
                [&b",\"op\":\""[..], &[op], b"\",\"transaction\":{\"id\":\"", self.records.id.as_bytes()]
            {
                out.extend_from_slice(part);
            }
            out.extend_from_slice(b"\",\"total_order\":");
            number(out, self.records.count);
            out.extend_from_slice(b",\"data_collection_order\":");
            number(out, order);
            out.push(b'}');
        }
        out.extend_from_slice(b",\"ts_ms\":");
        number(out, now.0 / 1_000);
    }

    /// The [`RecordId`] is the last member of a line.
    fn close_with_id(&self, out: &mut Vec<u8>, existing: Option<&RecordId>) {
        out.extend_from_slice(b",\"id\":\"");
        self.records.write_id(out, existing);
        out.extend_from_slice(AFTER_ID);
    }
}

/// Writes the reader's position. Call it only between transactions.
pub fn position_line(position: &FeedPosition, out: &mut FeedOutput) {
    position_line_with(None, position, out);
}

/// The notice is in the same line as the first position, so that no reader can store the one without seeing the other.
pub fn position_line_with(notice: Option<&FailoverNotice>, position: &FeedPosition, out: &mut FeedOutput) {
    let began = out.bytes.len();
    out.bytes.extend_from_slice(b"{\"status\":\"POSITION\"");
    if let Some(notice) = notice {
        out.bytes.extend_from_slice(b",\"failover\":");
        json(&mut out.bytes, notice);
    }
    close_with(&mut out.bytes, position);
    out.end_line(began, || LineKind::Position(position.clone()));
}

/// The last line of a response that cannot continue. `code` is the HTTP status that the response would have had.
pub fn error_line(code: u16, detail: &str, position: Option<&FeedPosition>) -> Vec<u8> {
    let mut out = format!("{{\"status\":\"ERROR\",\"code\":{code},\"detail\":").into_bytes();
    json(&mut out, detail);
    position.into_iter().for_each(|position| write!(out, ",\"position\":\"{position}\"").expect(WRITTEN));
    out.extend_from_slice(b"}\n");
    out
}

impl FeedError {
    pub fn line(&self) -> Vec<u8> {
        error_line(self.kind.code(), &self.detail, self.position.as_deref())
    }
}
