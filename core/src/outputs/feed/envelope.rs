//! Encodes the [changes](super::change) of a feed as lines of JSON in Debezium's envelope. `docs/reference/feeds.md`
//! shows each kind of line.

use std::io::Write as _;
use std::ops::Range;
use std::sync::Arc;

use hashbrown::HashMap;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128_with_seed};

use super::change::{ChangeEncoder, FeedTable, RowChange, RowImage, RowOperation};
use super::error::FeedError;
use super::failover::notice::FailoverNotice;
use super::output::{FeedOutput, LineKind, RecordId, RowLine};
use super::position::{FeedPosition, padded, transaction_text};
use super::select::{FeedView, ShownStatement};
use super::value::{self, json, number};
use crate::capture::binlog::bytes_form::BytesForm;
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::Column;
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
    /// For each column, the text `"name":` and the form of its bytes.
    fields: Vec<(Vec<u8>, BytesForm)>,
    /// The text between the row and the value of `origin`.
    source: Vec<u8>,
    /// The hash of the table's name, which is the same for all its versions.
    hash: u64,
}

impl TableEnvelope {
    /// Appends the row as an object, and stores the range of each column's member in `places`.
    fn row(
        &self,
        out: &mut Vec<u8>,
        image: RowImage<'_>,
        places: &mut Vec<Range<usize>>,
    ) -> Result<(), Malformed> {
        places.clear();
        out.push(b'{');
        for (decoded, (name, form)) in image.values().zip(&self.fields) {
            let ((column, value), began) = (decoded?, out.len());
            if let Some(value) = value {
                out.extend_from_slice(name);
                value::write(out, &value, column, *form)?;
                out.push(b',');
            }
            places.push(began..out.len());
        }
        close(out);
        Ok(())
    }
}

/// The ranges of the primary key's members, in key order.
fn key_places<'a>(
    table: &'a FeedTable,
    places: &'a [Range<usize>],
) -> impl Iterator<Item = Range<usize>> + 'a {
    table.version.primary_key.iter().map(|column| places[usize::from(*column)].clone())
}

/// Ends an object whose members each end with a comma.
fn close(out: &mut Vec<u8>) {
    out.pop_if(|last| *last == b',');
    out.push(b'}');
}

fn source(view: &FeedView, table: Option<&TableName>) -> Vec<u8> {
    let mut out = b",\"source\":{\"connector\":\"weft\"".to_vec();
    let (schema, table) = table.map(|name| (name.schema.as_str(), name.table.as_str())).unzip();
    for (name, text) in
        [("name", Some(&*view.name)), ("instance", Some(&*view.instance)), ("db", schema), ("table", table)]
    {
        write!(out, ",\"{name}\":").expect(WRITTEN);
        json(&mut out, &text);
    }
    out.extend_from_slice(b",\"origin\":");
    out
}

/// The JSON encoder. It reuses its buffers from one transaction to the next.
#[derive(Debug, Default)]
pub struct Envelopes {
    /// The text between the value of `origin` and the row's number in `scn`.
    source: Vec<u8>,
    /// The transaction's id.
    id: String,
    /// A shared copy of `id`, which is made when it is first needed.
    shared_id: Option<Arc<str>>,
    is_existing: bool,
    /// The number of the transaction's lines so far.
    count: u64,
    /// The number of withheld lines. They use up their ids, so that an id does not depend on the progress of a copy.
    withheld: u64,
    /// The number of lines so far by the hash of their table.
    of_tables: HashMap<u64, u64>,
    /// The row before and after the current change as JSON, each with the ranges of its members.
    sides: [(Vec<u8>, Vec<Range<usize>>); 2],
}

impl ChangeEncoder for Envelopes {
    type Prepared = TableEnvelope;
    type Output = FeedOutput;

    fn prepare(view: &FeedView, table: &FeedTable) -> TableEnvelope {
        let field = |column: &Column| {
            let mut name = Vec::new();
            json(&mut name, &column.name);
            name.push(b':');
            (name, BytesForm::of(column))
        };
        let name = &table.version.name;
        TableEnvelope {
            fields: table.version.columns.iter().map(field).collect(),
            source: source(view, Some(name)),
            hash: xxh3_64(name.quoted().as_bytes()),
        }
    }

    fn is_full(out: &FeedOutput) -> bool {
        out.is_full()
    }

    fn is_midway(&self) -> bool {
        self.count > 0
    }

    fn begin(&mut self, header: &TransactionHeader, is_existing: bool) {
        use std::fmt::Write as _;
        (self.count, self.withheld, self.is_existing, self.shared_id) = (0, 0, is_existing, None);
        self.of_tables.clear();
        self.id.clear();
        match &header.gtid {
            // Each read of a chunk is a transaction of its own.
            _ if is_existing => write!(self.id, "copy-{}", header.commit_time.0),
            Some(gtid) => write!(self.id, "{gtid}"),
            None => write!(self.id, "{}", header.scn.transaction()),
        }
        .expect(WRITTEN);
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
        json(out, &header.gtid.as_ref().map(|_| &self.id));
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
        for (image, (text, places)) in [change.before, change.after].into_iter().zip(&mut self.sides) {
            text.clear();
            image.map_or(Ok(()), |image| table.row(text, image, places))?;
        }
        let [(before, old), (after, new)] = &self.sides;
        let operations = change.operations(|| {
            let mut keys = key_places(change.table, old).zip(key_places(change.table, new));
            keys.any(|(old, new)| before[old] != after[new])
        });
        for operation in operations {
            if change.withholds(*operation) {
                self.withheld += 1;
            } else {
                self.row_line((view, table), change, *operation, now, out);
            }
        }
        Ok(())
    }

    fn statement(&mut self, view: &FeedView, statement: &ShownStatement, now: Micros, out: &mut FeedOutput) {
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
        self.close_record(out, statement.truncates.then_some((b't', 1)), now);
        self.close_with_id(&mut out.bytes, None);
        out.end_line(began, || LineKind::Statement(self.record_id()));
    }

    /// A transaction without lines gets no END line either.
    fn end(&mut self, position: &FeedPosition, out: &mut FeedOutput) {
        let (count, began) = (std::mem::take(&mut self.count), out.bytes.len());
        if count > 0 {
            write!(out.bytes, "{{\"status\":\"END\",\"id\":\"{}\",\"event_count\":{count}", self.id)
                .expect(WRITTEN);
            close_with(&mut out.bytes, position);
            out.end_line(began, || LineKind::End(position.clone()));
        }
    }
}

impl Envelopes {
    fn row_line(
        &mut self,
        (view, table): (&FeedView, &TableEnvelope),
        change: &RowChange<'_>,
        operation: RowOperation,
        now: Micros,
        out: &mut FeedOutput,
    ) {
        // Whether the line has the row before the change, and the row after it.
        let (op, has) = match operation {
            RowOperation::Insert => {
                (if self.is_existing { b'r' } else { b'c' }, [false, change.after.is_some()])
            }
            RowOperation::Update => (b'u', [true, true]),
            RowOperation::Delete => (b'd', [true, false]),
        };
        let (bytes, (text, places)) = (&mut out.bytes, &self.sides[usize::from(has[1])]);
        let began = bytes.len();
        bytes.extend_from_slice(b"{\"key\":");
        let key = if change.table.version.primary_key.is_empty() {
            bytes.extend_from_slice(b"null");
            None
        } else {
            let from = bytes.len();
            bytes.push(b'{');
            // Each member ends with a comma or, if it is the row's last, with the closing brace.
            for (_, member) in key_places(change.table, places).filter_map(|place| text[place].split_last()) {
                bytes.extend_from_slice(member);
                bytes.push(b',');
            }
            close(bytes);
            Some(from..bytes.len())
        };
        for ((name, has), (text, _)) in [",\"before\":", ",\"after\":"].into_iter().zip(has).zip(&self.sides)
        {
            bytes.extend_from_slice(name.as_bytes());
            bytes.extend_from_slice(if has { text } else { b"null" });
        }
        bytes.extend_from_slice(&table.source);
        let order = self.of_tables.entry(table.hash).or_default();
        *order += 1;
        let order = *order;
        self.close_source(bytes, view.origin(change.origin), change.row);
        self.close_record(out, Some((op, order)), now);
        if change.unlogged_cascade {
            out.bytes.extend_from_slice(b",\"unlogged_cascade\":true");
        }
        let existing =
            self.is_existing.then(|| RecordId::Existing(xxh3_128_with_seed(&self.sides[1].0, table.hash)));
        self.close_with_id(&mut out.bytes, existing.as_ref());
        out.end_line(began, || {
            let id = existing.unwrap_or_else(|| self.record_id());
            LineKind::Row(RowLine { id, table: change.table.version.clone(), key, deletes: op == b'd' })
        });
    }

    fn record_id(&mut self) -> RecordId {
        let transaction = self.shared_id.get_or_insert_with(|| self.id.as_str().into()).clone();
        RecordId::Change(transaction, self.count + self.withheld)
    }

    fn close_source(&self, out: &mut Vec<u8>, origin: Option<&str>, row: u32) {
        json(out, &origin);
        out.extend_from_slice(&self.source);
        padded(out, row, 10);
        out.extend_from_slice(b"\"}");
    }

    /// `op` is the operation's letter, and the line's number among the transaction's lines of the same table.
    fn close_record(&mut self, out: &mut FeedOutput, op: Option<(u8, u64)>, now: Micros) {
        (self.count, out.records) = (self.count + 1, out.records + 1);
        let out = &mut out.bytes;
        if let Some((op, order)) = op {
            for part in [&b",\"op\":\""[..], &[op], b"\",\"transaction\":{\"id\":\"", self.id.as_bytes()] {
                out.extend_from_slice(part);
            }
            out.extend_from_slice(b"\",\"total_order\":");
            number(out, self.count);
            out.extend_from_slice(b",\"data_collection_order\":");
            number(out, order);
            out.push(b'}');
        }
        out.extend_from_slice(b",\"ts_ms\":");
        number(out, now.0 / 1_000);
    }

    /// The [`RecordId`] is the last member of a line. For a change it is written directly, which is faster than building it.
    fn close_with_id(&self, out: &mut Vec<u8>, existing: Option<&RecordId>) {
        out.extend_from_slice(b",\"id\":\"");
        if let Some(id) = existing {
            write!(out, "{id}").expect(WRITTEN);
        } else {
            out.extend_from_slice(self.id.as_bytes());
            out.push(b'/');
            number(out, self.count + self.withheld);
        }
        out.extend_from_slice(AFTER_ID);
    }
}

fn close_with(out: &mut Vec<u8>, position: &FeedPosition) {
    out.extend_from_slice(b",\"position\":\"");
    position.write(out).expect(WRITTEN);
    out.extend_from_slice(if position.copy.is_some() { b"\",\"copying\":true}" } else { b"\"}" });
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
