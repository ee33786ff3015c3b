//! Numbers the rows and statements of a transaction. All formats use this, so that a change has the same id in each.

use std::fmt::Write as _;
use std::io::Write as _;
use std::sync::Arc;

use hashbrown::HashMap;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128_with_seed};

use super::change::{FeedTable, RowChange, RowOperation};
use super::output::{FeedOutput, LineKind, RecordId};
use super::position::FeedPosition;
use super::value::number;
use crate::common::transaction::TransactionHeader;

const WRITTEN: &str = "writing to memory does not fail";

/// The hash of a table's name, which is the same for all its versions.
pub(super) fn table_hash(table: &FeedTable) -> u64 {
    xxh3_64(table.version.name.quoted().as_bytes())
}

/// The records of the current transaction so far.
#[derive(Debug, Default)]
pub(super) struct TransactionRecords {
    /// The transaction's id. It needs no escaping in JSON.
    pub id: String,
    /// A shared copy of `id`, which is made when it is first needed.
    shared_id: Option<Arc<str>>,
    /// The id is a GTID.
    pub has_gtid: bool,
    pub is_existing: bool,
    pub count: u64,
    /// The number of withheld records. They use up their ids, so that an id does not depend on the progress of a copy.
    withheld: u64,
    /// The number of records by the hash of their table.
    of_tables: HashMap<u64, u64>,
}

impl TransactionRecords {
    pub fn begin(&mut self, header: &TransactionHeader, is_existing: bool) {
        (self.count, self.withheld, self.is_existing, self.shared_id) = (0, 0, is_existing, None);
        self.has_gtid = header.gtid.is_some();
        self.of_tables.clear();
        self.id.clear();
        match &header.gtid {
            // Each read of a chunk is a transaction of its own.
            _ if is_existing => write!(self.id, "copy-{}", header.commit_time.0),
            Some(gtid) => write!(self.id, "{gtid}"),
            None => write!(self.id, "{}", header.scn.transaction()),
        }
        .expect(WRITTEN);
    }

    /// Counts an operation on a row, and returns whether it is to be written.
    pub fn admit(&mut self, change: &RowChange<'_>, operation: RowOperation, out: &mut FeedOutput) -> bool {
        let is_withheld = change.withholds(operation);
        if is_withheld {
            self.withheld += 1;
        } else {
            self.add(out);
        }
        !is_withheld
    }

    pub fn add(&mut self, out: &mut FeedOutput) {
        (self.count, out.records) = (self.count + 1, out.records + 1);
    }

    /// Counts a record of the table, and returns its number among those of the table.
    pub fn next_in_table(&mut self, table_hash: u64) -> u64 {
        let order = self.of_tables.entry(table_hash).or_default();
        *order += 1;
        *order
    }

    /// The id of an existing row with this encoding, or `None` if the transaction consists of changes.
    pub fn existing_id(&self, table_hash: u64, row: &[u8]) -> Option<RecordId> {
        self.is_existing.then(|| RecordId::Existing(xxh3_128_with_seed(row, table_hash)))
    }

    /// The id of the last record, if that is a change or a statement.
    pub fn change_id(&mut self) -> RecordId {
        let transaction = self.shared_id.get_or_insert_with(|| self.id.as_str().into()).clone();
        RecordId::Change(transaction, self.count + self.withheld)
    }

    /// Writes the id of the last record. For a change, this is faster than building the id.
    pub fn write_id(&self, out: &mut Vec<u8>, existing: Option<&RecordId>) {
        if let Some(id) = existing {
            write!(out, "{id}").expect(WRITTEN);
        } else {
            out.extend_from_slice(self.id.as_bytes());
            out.push(b'/');
            number(out, self.count + self.withheld);
        }
    }

    /// A number for the transaction, where a format has no room for its id. It is exact in a double.
    pub fn number(&self) -> u64 {
        xxh3_64(self.id.as_bytes()) >> 11
    }

    /// Writes the END line. A transaction without records gets none.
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

/// Ends a line with the position.
pub(super) fn close_with(out: &mut Vec<u8>, position: &FeedPosition) {
    out.extend_from_slice(b",\"position\":\"");
    position.write(out).expect(WRITTEN);
    out.extend_from_slice(if position.copy.is_some() { b"\",\"copying\":true}" } else { b"\"}" });
}
