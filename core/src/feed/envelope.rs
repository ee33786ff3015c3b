//! The lines. `docs/reference/feeds.md` shows each kind.

use std::io::Write as _;
use std::ops::Range;
use std::sync::Arc;

use hashbrown::HashMap;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128_with_seed};

use super::error::FeedError;
use super::failover::notice::FailoverNotice;
use super::output::{FeedOutput, LineKind, RecordId, RowLine};
use super::position::{FeedPosition, padded, transaction_text};
use super::select::{FeedView, ShownStatement};
use super::value::{self, json, number};
use crate::binlog::bytes_form::BytesForm;
use crate::binlog::image::Values;
use crate::binlog::value::Value;
pub use crate::catalog::system::is_shown;
use crate::catalog::{Column, TableVersion};
use crate::cursor::Malformed;
use crate::instance::InstanceId;
use crate::tables::TableName;
use crate::time::Micros;
use crate::transaction::TransactionHeader;

/// What follows the id of a row or a statement in its line.
pub(super) const AFTER_ID: &[u8] = b"\"}";
const WRITTEN: &str = "writing to memory does not fail";

/// What all lines of one version of a table have in common.
#[derive(Debug)]
pub(super) struct TableEnvelope {
    table: Arc<TableVersion>,
    /// For each column `"name":`, and its form; None: it is not shown.
    fields: Vec<Option<(Vec<u8>, BytesForm)>>,
    /// From behind the row to the value of `origin`.
    source: Vec<u8>,
    /// Of its name, which all its versions have.
    hash: u64,
}

impl TableEnvelope {
    pub fn new(view: &FeedView, table: Arc<TableVersion>) -> TableEnvelope {
        let field = |column: &Column| {
            let mut name = Vec::new();
            json(&mut name, &column.name);
            name.push(b':');
            is_shown(column).then(|| (name, BytesForm::of(column)))
        };
        let (fields, source) = (table.columns.iter().map(field).collect(), source(view, Some(&table.name)));
        TableEnvelope { fields, source, hash: xxh3_64(table.name.quoted().as_bytes()), table }
    }

    /// Appends the row, and notes where the value of each column stands. The NULL of a generated column may only mean that
    /// the server `omits_generated` ones.
    fn row(
        &self,
        out: &mut Vec<u8>,
        image: &[u8],
        omits_generated: bool,
        places: &mut Vec<Range<usize>>,
    ) -> Result<(), Malformed> {
        let columns = &self.table.columns;
        places.clear();
        out.push(b'{');
        for ((value, column), field) in Values::new(columns, image).zip(columns).zip(&self.fields) {
            let (value, began) = (value?, out.len());
            let is_unknown = omits_generated && column.generated && value == Value::Null;
            if let Some((name, form)) = field.as_ref().filter(|_| !is_unknown) {
                out.extend_from_slice(name);
                value::write(out, &value, column, *form)?;
                out.push(b',');
            }
            places.push(began..out.len());
        }
        close(out);
        Ok(())
    }

    fn key_of<'a>(&'a self, places: &'a [Range<usize>]) -> impl Iterator<Item = Range<usize>> + 'a {
        self.table.primary_key.iter().map(|column| places[usize::from(*column)].clone())
    }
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

/// One row change.
pub(super) struct RowChange<'a> {
    pub before: Option<&'a [u8]>,
    pub after: Option<&'a [u8]>,
    pub origin: InstanceId,
    /// Its number in the transaction.
    pub row: u32,
    pub omits_generated: bool,
    /// Whether a copy has yet to send the row before the change, and the row after it. Such a side gets no line.
    pub withheld: [bool; 2],
    /// Foreign keys may have changed other rows, which the binlog does not have.
    pub unlogged_cascade: bool,
}

/// Writes the lines of one transaction after the other, and keeps its memory.
#[derive(Debug, Default)]
pub(super) struct Envelopes {
    /// From behind the value of `origin` to the row's number in `scn`.
    source: Vec<u8>,
    id: String,
    /// The same, made when it is asked for.
    shared_id: Option<Arc<str>>,
    is_existing: bool,
    /// Lines so far, of all tables and by table.
    pub count: u64,
    /// Lines that were withheld so far. They use up their ids, so that an id does not depend on how far a copy is.
    withheld: u64,
    of_tables: HashMap<u64, u64>,
    /// Before and after, as JSON; and where the columns stand in each.
    sides: [(Vec<u8>, Vec<Range<usize>>); 2],
}

impl Envelopes {
    /// `is_existing`: it stands for a chunk of existing rows.
    pub fn begin(&mut self, header: &TransactionHeader, is_existing: bool) {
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

    /// One line; two where the key changed, as readers and queues know a row by that.
    pub fn change(
        &mut self,
        (view, table): (&FeedView, &TableEnvelope),
        change: &RowChange<'_>,
        now: Micros,
        out: &mut FeedOutput,
    ) -> Result<(), Malformed> {
        let omits = change.omits_generated && (change.before.is_some() || self.is_existing);
        for (image, (text, places)) in [change.before, change.after].into_iter().zip(&mut self.sides) {
            text.clear();
            image.map_or(Ok(()), |image| table.row(text, image, omits, places))?;
        }
        let [(before, old), (after, new)] = &self.sides;
        let has = [change.before.is_some(), change.after.is_some()];
        let moved = has == [true; 2]
            && table.key_of(old).zip(table.key_of(new)).any(|(old, new)| before[old] != after[new]);
        for sides in if moved { &[[true, false], [false, true]][..] } else { std::slice::from_ref(&has) } {
            if change.withheld[usize::from(sides[1])] {
                self.withheld += 1;
            } else {
                self.row_line((view, table), change, *sides, now, out);
            }
        }
        Ok(())
    }

    fn row_line(
        &mut self,
        (view, table): (&FeedView, &TableEnvelope),
        change: &RowChange<'_>,
        has: [bool; 2],
        now: Micros,
        out: &mut FeedOutput,
    ) {
        let (bytes, (text, places)) = (&mut out.bytes, &self.sides[usize::from(has[1])]);
        let began = bytes.len();
        bytes.extend_from_slice(b"{\"key\":");
        let key = if table.table.primary_key.is_empty() {
            bytes.extend_from_slice(b"null");
            None
        } else {
            let from = bytes.len();
            bytes.push(b'{');
            // The last member of the row ends with its brace.
            for (_, member) in table.key_of(places).filter_map(|place| text[place].split_last()) {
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
        let op = match has {
            [true, true] => b'u',
            [true, false] => b'd',
            _ if self.is_existing => b'r',
            _ => b'c',
        };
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
            LineKind::Row(RowLine { id, table: table.table.clone(), key, deletes: op == b'd' })
        });
    }

    pub fn statement(
        &mut self,
        view: &FeedView,
        statement: &ShownStatement,
        now: Micros,
        out: &mut FeedOutput,
    ) {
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

    /// With what is done, and the place among the lines of its table.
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

    /// The [`RecordId`] is the last member of a line. That of a change is written without being made, which is faster.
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

    /// A transaction of which the feed has nothing has no end either.
    pub fn end(&mut self, position: &FeedPosition, out: &mut FeedOutput) {
        let (count, began) = (std::mem::take(&mut self.count), out.bytes.len());
        if count > 0 {
            write!(out.bytes, "{{\"status\":\"END\",\"id\":\"{}\",\"event_count\":{count}", self.id)
                .expect(WRITTEN);
            close_with(&mut out.bytes, position);
            out.end_line(began, || LineKind::End(position.clone()));
        }
    }
}

fn close_with(out: &mut Vec<u8>, position: &FeedPosition) {
    out.extend_from_slice(b",\"position\":\"");
    position.write(out).expect(WRITTEN);
    out.extend_from_slice(if position.copy.is_some() { b"\",\"copying\":true}" } else { b"\"}" });
}

/// Between two transactions.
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

/// The last one of an answer that cannot go on; `code` is the status that it would have had.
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
