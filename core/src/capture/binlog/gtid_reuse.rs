//! Checks that a promoted server has the captured transactions themselves, and not others under their GTIDs.
//!
//! Without `sync_binlog = 1`, a server that crashes gives the GTIDs that it lost to new transactions, and its replicas receive
//! those. If one is promoted, it lists every captured GTID, and a dump that starts after them would skip the new transactions.
//! A crash loses the end of a binlog, so it is enough to read the last captured transaction again, and what followed it.

use super::assembler::{Assembled, Assembler, AssemblerConfig};
use super::event::{EventHeader, EventType};
use super::query::leading;
use super::table_map::TableMap;
use crate::common::gtid::{Gtid, GtidPosition};
use crate::common::stop::{Reason, StopCode};
use crate::common::tables::{TableName, WEFT_SCHEMA};
use crate::common::time::Micros;
use crate::common::transaction::{Body, Transaction};

/// The transactions that are read are not kept, so larger ones are looked at in pieces of this size.
const CHUNK_BYTES: usize = 1 << 20;
/// So many keys of a frame without rows are looked for.
const KEYS_MAX: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReuseFinding {
    /// Nothing suggests that a GTID was given twice.
    NotReused,
    /// The server has another transaction under this captured GTID.
    Reused(Gtid),
}

/// Why capture stops at the server with this address.
pub fn reuse_reason(address: &str, gtid: &Gtid) -> Reason {
    StopCode::TransactionsLost.because(format!(
        "{address} has another transaction under GTID {gtid} than the one that was captured. The previous \
         primary lost its last transactions in a crash, and used their GTIDs again. Set sync_binlog = 1, \
         and resynchronize"
    ))
}

/// Whether the frame has nothing to compare. A large transaction leaves such a frame if it has only marks and copied rows.
/// The check must then start at an earlier frame, because the transactions between the two may have been lost too.
pub fn is_blank(frame: &Transaction) -> bool {
    frame.rows().is_some_and(|rows| rows.rows.is_empty() && rows.silent.is_empty())
}

/// Reads the beginning of a dump from [`ReuseCheck::start`].
pub struct ReuseCheck {
    gtid: Gtid,
    commit_time: Micros,
    /// The last captured transaction has one of these byte strings in the binlog of any server; empty if none is known.
    content: Vec<Vec<u8>>,
    is_heartbeat: bool,
    is_blank: bool,
    has_found_content: bool,
    /// The tables of the pieces that were read of the current transaction.
    changed: Vec<TableName>,
    /// Tables whose every change leaves a frame.
    tables: Vec<TableName>,
    captured: GtidPosition,
    start: GtidPosition,
    read: GtidPosition,
    assembler: Assembler,
}

impl ReuseCheck {
    /// `last` is the last frame that is not [blank](is_blank), if there is one, or the first part of it. `captured` are the GTIDs
    /// after which capture would continue. None if no dump can start just before that frame.
    pub fn new(last: &Transaction, captured: &GtidPosition, tables: Vec<TableName>) -> Option<ReuseCheck> {
        let gtid = last.header.gtid.clone()?;
        let start = captured.rewound_to_before(&gtid)?;
        Some(ReuseCheck {
            gtid,
            commit_time: last.header.commit_time,
            content: content_of(last),
            is_heartbeat: matches!(last.header.body, Body::Heartbeat { .. }),
            is_blank: is_blank(last),
            has_found_content: false,
            changed: Vec::new(),
            tables,
            captured: captured.clone(),
            read: start.clone(),
            start,
            assembler: Assembler::new(AssemblerConfig { spill_bytes: CHUNK_BYTES }),
        })
    }

    /// The dump must start after these GTIDs.
    pub fn start(&self) -> &GtidPosition {
        &self.start
    }

    /// Accepts the next canonical event, and returns `None` if more are needed. An unreadable event ends the
    /// check, and is left to capture.
    pub fn push(&mut self, event: &[u8]) -> Option<ReuseFinding> {
        let mut assembled = Vec::new();
        let mut has_more = self.assembler.push(event, &mut assembled).map(|()| true);
        while has_more == Ok(true) {
            if let Some(finding) = assembled.drain(..).find_map(|one| self.take(one)) {
                return Some(finding);
            }
            has_more = self.assembler.unpack(&mut assembled);
        }
        has_more.err().map(|_| ReuseFinding::NotReused)
    }

    fn take(&mut self, assembled: Assembled) -> Option<ReuseFinding> {
        let (gtid, is_other) = match assembled {
            Assembled::Chunk(chunk) => {
                self.has_found_content |=
                    chunk.gtid.as_ref() == Some(&self.gtid) && self.has_content(&chunk.events);
                self.note_tables(&chunk.events);
                return None;
            }
            Assembled::Transaction(raw) => {
                self.note_tables(&raw.events);
                let gtid = raw.gtid?;
                let is_other = match gtid == self.gtid && !self.is_blank {
                    true => self.is_other_than_last(raw.commit_time, &raw.events),
                    false => self.was_not_passed(&gtid, raw.commit_time),
                };
                (gtid, is_other)
            }
            Assembled::Ddl(raw) => {
                let gtid = raw.gtid?;
                let is_other = gtid == self.gtid && self.is_other_than_last(raw.commit_time, &raw.event);
                (gtid, is_other)
            }
            // The rows of an XA transaction are under another GTID than its frame.
            Assembled::Prepared { transaction, .. } | Assembled::Decided { transaction, .. } => {
                (transaction.gtid?, false)
            }
            Assembled::Abandoned { gtid } => (gtid?, false),
            Assembled::Moved { .. } | Assembled::FileName(_) | Assembled::Format(_) => return None,
        };
        if is_other {
            return Some(ReuseFinding::Reused(gtid));
        }
        self.changed.clear();
        self.read.advance(&gtid);
        self.read.contains(&self.captured).then_some(ReuseFinding::NotReused)
    }

    /// A replica may log its own, later time, or a table with other columns, so neither alone proves anything. A heartbeat has
    /// the same microseconds everywhere.
    fn is_other_than_last(&self, commit_time: Micros, events: &[u8]) -> bool {
        let has_other_content = !self.has_found_content && !self.has_content(events);
        has_other_content && (self.is_heartbeat || commit_time > self.commit_time)
    }

    fn has_content(&self, events: &[u8]) -> bool {
        let has = |content: &Vec<u8>| events.windows(content.len()).any(|bytes| bytes == content);
        self.content.is_empty() || self.content.iter().any(has)
    }

    /// Whether the transaction would have left rows in a frame, although capture passed its GTID without any. Rows that Weft
    /// copied, which follow a mark, leave none.
    fn was_not_passed(&self, gtid: &Gtid, commit_time: Micros) -> bool {
        self.captured.has(gtid)
            && commit_time > self.commit_time
            && self.changed.iter().any(|table| self.tables.contains(table))
            && !self.changed.iter().any(|table| table.schema == WEFT_SCHEMA)
    }

    fn note_tables(&mut self, mut events: &[u8]) {
        while let Ok(header) = EventHeader::parse(events)
            && let Some((event, rest)) = events.split_at_checked((header.event_size as usize).max(1))
        {
            let format = self.assembler.format().filter(|_| header.kind == EventType::TableMap);
            let table = format.and_then(|format| TableMap::parse(event, format).ok()).map(|map| map.name());
            if let Some(table) = table.filter(|table| !self.changed.contains(table)) {
                self.changed.push(table);
            }
            events = rest;
        }
    }
}

fn content_of(frame: &Transaction) -> Vec<Vec<u8>> {
    let mut content = match &frame.header.body {
        Body::Heartbeat { written } => vec![written.0.to_le_bytes().to_vec()],
        Body::Rows(rows) => match rows.rows.first() {
            Some(row) => vec![frame.bytes(if row.after.len > 0 { row.after } else { row.before }).to_vec()],
            // Its mark names some of these keys, and the others were derived from those.
            None => {
                rows.silent.iter().take(KEYS_MAX).map(|silent| silent.key.0.to_be_bytes().to_vec()).collect()
            }
        },
        // This statement replaces rows that the binlog lacks, and its text is Weft's own.
        Body::Ddl(_) if leading(&frame.raw).is_none() => Vec::new(),
        Body::Ddl(ddl) => vec![ddl.statement.clone().into_bytes()],
    };
    content.retain(|bytes| !bytes.is_empty());
    content
}

#[cfg(test)]
mod tests {
    use super::super::format::tests::mariadb_fde;
    use super::super::rows::STATEMENT_END;
    use super::super::testing::{gtid, image, rows, table_map, xid};
    use super::*;
    use crate::common::catalog::CatalogId;
    use crate::common::instance::InstanceId;
    use crate::common::key_hash::KeyHash;
    use crate::common::scn::Scn;
    use crate::common::transaction::{RowKind, RowStamp, Rows, Span, TransactionHeader};
    use crate::common::version::Version;

    /// The second at which the hand-made events are logged.
    const LOGGED: u64 = 1_000;

    /// The frame of transaction 5, committed at this second.
    fn frame(second: u64, body: Body, raw: Vec<u8>) -> Transaction {
        let header = TransactionHeader {
            scn: Scn::of_transaction(1, 1, 400),
            server_id: 7,
            gtid: Some(Gtid::mariadb(0, 7, 5)),
            commit_time: Micros::from_secs(second),
            format: CatalogId(0),
            body,
        };
        Transaction { header, raw: raw.into() }
    }

    fn captured_insert(second: u64, id: u32) -> Transaction {
        let raw = image(id, Some("x"));
        let row = RowStamp {
            row: 1,
            table: 0,
            kind: RowKind::Insert,
            key: KeyHash(9),
            moved: None,
            version: Version::new(Micros::from_secs(second), InstanceId(1)),
            base: None,
            before: Span::NONE,
            after: Span { at: 0, len: raw.len() as u32 },
        };
        frame(second, Body::Rows(Rows { rows: [row].into(), ..Rows::default() }), raw)
    }

    /// The promoted server has an insert of each of these ids into `d.t`, from GTID 0-7-5 on.
    fn finding(last: &Transaction, captured: &str, table: &str, ids: &[u32]) -> Option<ReuseFinding> {
        let tables = vec![TableName::new("d", table)];
        let mut check =
            ReuseCheck::new(last, &captured.parse().expect("GTIDs"), tables).expect("it has a GTID");
        assert_eq!(check.start().to_string(), "0-7-4");
        let insert = |(id, number): (&u32, u64)| {
            let row = rows(EventType::WriteRowsV1, 0, STATEMENT_END, &[image(*id, Some("x"))]);
            [gtid(0, number, 0), table_map(0, 9), row, xid(0)]
        };
        let mut events = [mariadb_fde(1, false)].into_iter().chain(ids.iter().zip(5..).flat_map(insert));
        events.find_map(|event| check.push(&event))
    }

    fn reused(number: u64) -> Option<ReuseFinding> {
        Some(ReuseFinding::Reused(Gtid::mariadb(0, 7, number)))
    }

    #[test]
    fn a_later_transaction_with_other_rows_under_the_last_gtid_is_found() {
        assert_eq!(finding(&captured_insert(LOGGED - 5, 1), "0-7-5", "t", &[2]), reused(5));
        let heartbeat = frame(LOGGED, Body::Heartbeat { written: Micros(123_456_789) }, Vec::new());
        assert_eq!(finding(&heartbeat, "0-7-5", "t", &[2]), reused(5));
    }

    #[test]
    fn a_replica_that_logs_its_own_times_or_other_columns_has_reused_nothing() {
        for (second, id) in [(LOGGED, 1), (LOGGED - 5, 1), (LOGGED, 2)] {
            assert_eq!(
                finding(&captured_insert(second, 1), "0-7-5", "t", &[id]),
                Some(ReuseFinding::NotReused)
            );
        }
    }

    #[test]
    fn a_replicated_change_under_a_gtid_that_passed_without_a_frame_is_found() {
        let last = captured_insert(LOGGED - 5, 1);
        assert_eq!(finding(&last, "0-7-7", "t", &[1, 2, 3]), reused(6));
        assert_eq!(finding(&last, "0-7-7", "other", &[1, 2]), None);
        assert_eq!(finding(&last, "0-7-7", "other", &[1, 2, 3]), Some(ReuseFinding::NotReused));
    }

    #[test]
    fn a_replicated_change_under_the_gtid_of_a_blank_frame_is_found() {
        let blank = frame(LOGGED - 5, Body::Rows(Rows::default()), Vec::new());
        assert!(is_blank(&blank) && !is_blank(&captured_insert(LOGGED, 1)));
        assert_eq!(finding(&blank, "0-7-5", "t", &[2]), reused(5));
        assert_eq!(finding(&blank, "0-7-5", "other", &[2]), Some(ReuseFinding::NotReused));
    }

    #[test]
    fn a_mysql_dump_starts_before_the_last_frame_and_keeps_the_other_intervals() {
        let set = |numbers| format!("3e11fa47-71ca-11e1-9e33-c80aa9429562:{numbers}").parse::<GtidPosition>();
        let captured = set("1-9:100-120").expect("a set");
        let source = captured.set().sources().next().expect("one source").0.clone();
        let last = Gtid::MySql(Box::new(crate::common::gtid::MySqlGtid { source, number: 7 }));
        assert_eq!(captured.rewound_to_before(&last), set("1-6:100-120").ok());
    }
}
