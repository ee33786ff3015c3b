//! Finds the boundaries of transactions (event groups) in a binlog file whose events still have their
//! checksums.

use crate::capture::binlog::control_events::{GtidEvent, gtid_list};
use crate::capture::binlog::event::{self, CHECKSUM_BYTES, EventHeader, EventType};
use crate::capture::binlog::format::{Checksum, EventError, Format};
use crate::capture::binlog::mysql_gtid::MySqlGtidEvent;
use crate::capture::binlog::query::statement_bytes;
use crate::common::byte_cursor::Malformed;
use crate::common::flavour::Flavour;
use crate::common::gtid::{Gtid, GtidPosition, GtidSet, GtidState};

/// The role of an event in its transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupPart {
    /// The event belongs to no transaction.
    Outside,
    /// The GTID event, which also ends any transaction that was still open. The GTID is `None` for an
    /// anonymous transaction of MySQL.
    First(Option<Gtid>),
    Inside,
    Last,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OpenGroup {
    None,
    /// The next statement ends the group. On MySQL, it may begin a transaction instead.
    Statement,
    Transaction,
}

/// Tracks the open transaction while the events of one file are read in order.
#[derive(Debug, Clone)]
pub struct GroupTracker {
    format: Format,
    open: OpenGroup,
}

impl GroupTracker {
    /// Starts between two transactions of a file with this format.
    pub fn new(format: Format) -> GroupTracker {
        GroupTracker { format, open: OpenGroup::None }
    }

    pub fn format(&self) -> &Format {
        &self.format
    }

    /// Whether no transaction is open.
    pub fn is_between(&self) -> bool {
        self.open == OpenGroup::None
    }

    /// Returns the event without its checksum. The size in the header still includes the checksum.
    pub fn content<'a>(&self, event: &'a [u8]) -> &'a [u8] {
        let behind = if self.format.checksum == Checksum::Crc32 { CHECKSUM_BYTES } else { 0 };
        &event[..event.len().saturating_sub(behind)]
    }

    /// # Errors
    /// The event cannot be read.
    pub fn take(&mut self, event: &[u8]) -> Result<GroupPart, EventError> {
        use EventType::*;
        let (kind, event) = (EventHeader::parse(event)?.kind, self.content(event));
        let (part, open) = match (kind, self.open) {
            (Gtid, _) => {
                let GtidEvent { gtid, standalone, .. } = GtidEvent::parse(event)?;
                (
                    GroupPart::First(Some(gtid)),
                    if standalone { OpenGroup::Statement } else { OpenGroup::Transaction },
                )
            }
            (MysqlGtid | MysqlAnonymousGtid | MysqlTaggedGtid, _) => {
                (GroupPart::First(MySqlGtidEvent::parse(event)?.gtid), OpenGroup::Statement)
            }
            (Rotate | Stop | BinlogCheckpoint, _) | (_, OpenGroup::None) => {
                (GroupPart::Outside, OpenGroup::None)
            }
            (Xid | XaPrepare | TransactionPayload, _) => (GroupPart::Last, OpenGroup::None),
            (Query, OpenGroup::Statement) if self.begins(event)? => {
                (GroupPart::Inside, OpenGroup::Transaction)
            }
            (Query | QueryCompressed | ExecuteLoadQuery | Incident, OpenGroup::Statement) => {
                (GroupPart::Last, OpenGroup::None)
            }
            (Query, OpenGroup::Transaction) if self.ends(event)? => (GroupPart::Last, OpenGroup::None),
            (_, open) => (GroupPart::Inside, open),
        };
        self.open = open;
        Ok(part)
    }

    /// Returns whether the statement begins a transaction. MySQL logs `CREATE TABLE … SELECT` with `START
    /// TRANSACTION` at the end.
    fn begins(&self, query: &[u8]) -> Result<bool, Malformed> {
        let text = statement_bytes(query, &self.format)?;
        let begins =
            text == b"BEGIN" || text.starts_with(b"XA START") || text.ends_with(b" START TRANSACTION");
        Ok(begins && self.format.flavour == Flavour::MySql)
    }

    fn ends(&self, query: &[u8]) -> Result<bool, Malformed> {
        let text = statement_bytes(query, &self.format)?;
        Ok(matches!(text, b"COMMIT" | b"ROLLBACK")
            || text.starts_with(b"XA COMMIT")
            || text.starts_with(b"XA ROLLBACK"))
    }

    /// Returns the GTIDs that precede this file, if the event is a `Gtid_list` or `Previous_gtids` event.
    ///
    /// # Errors
    /// The event cannot be read.
    pub fn listed(&self, event: &[u8]) -> Result<Option<GtidState>, Malformed> {
        Ok(match EventHeader::parse(event)?.kind {
            EventType::GtidList => Some(gtid_list(self.content(event))?.into_iter().collect()),
            EventType::PreviousGtids => {
                Some(GtidPosition::from(GtidSet::decode(event::body(self.content(event)))?).into())
            }
            _ => None,
        })
    }
}
