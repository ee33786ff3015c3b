//! The receiving side of a pull, the stream of frames from a source's node to a direction.
//!
//! It validates the frames, attaches the table definitions that they refer to, and tracks the SCN at which to
//! resume after a lost connection. It performs no I/O.

use std::sync::Arc;

use bytes::Bytes;
use hashbrown::HashMap;

use crate::capture::buffer::frame::{self, FrameError};
use crate::capture::ddl::column_history::as_received;
use crate::common::catalog::{CatalogEntry, CatalogId, CatalogItem, TableVersion};
use crate::common::scn::Scn;
use crate::common::transaction::Transaction;
use crate::transport::delivery::Delivery;
use crate::transport::delivery::TableVersions;

/// The limit on the catalog entries of one connection.
pub const CATALOG_ENTRIES_MAX: usize = 1 << 18;

/// The sender has violated the protocol, and the caller should reconnect.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum IncomingError {
    #[error("a damaged transaction arrived: {0}")]
    Frame(#[from] FrameError),
    #[error("the source's node sent transactions before it reported their starting position")]
    NotBegun,
    #[error("changes after SCN {wanted} were requested, but the source's node started after SCN {offered}")]
    WrongBeginning { wanted: Scn, offered: Scn },
    #[error("SCN {scn} arrived out of order, after SCN {last}")]
    NotRising { scn: Scn, last: Scn },
    #[error(
        "the transaction at SCN {scn} refers to catalog entry {id}, which is missing or of the wrong kind"
    )]
    UnknownEntry { scn: Scn, id: u32 },
    #[error("the source's node sent more than {CATALOG_ENTRIES_MAX} catalog entries")]
    TooManyEntries,
    #[error("catalog entry {id} defines a key on columns that its table does not have")]
    UnsoundEntry { id: u32 },
    #[error("the part of a large transaction at SCN {scn} does not match the parts before it")]
    TornTransaction { scn: Scn },
}

/// What the pull has received, across connections.
#[derive(Debug, Default)]
pub struct IncomingPull {
    /// Everything up to this SCN was received in whole transactions. It is `None` until the starting point is
    /// known.
    position: Option<Scn>,
    /// The SCN of the last frame, which may be part of a large transaction.
    last: Option<Scn>,
    begun: bool,
    /// How many parts of the current large transaction have been received.
    parts: u32,
    tables: HashMap<CatalogId, Arc<TableVersion>>,
    formats: HashMap<CatalogId, Arc<[u8]>>,
}

impl IncomingPull {
    /// Creates a pull that resumes after `after` (exclusive). With `None`, the source's node chooses the
    /// start.
    pub fn new(after: Option<Scn>) -> IncomingPull {
        IncomingPull { position: after, ..IncomingPull::default() }
    }

    /// Everything up to here (inclusive) was received, in whole transactions.
    pub fn position(&self) -> Option<Scn> {
        self.position
    }

    /// Resets the state of a lost connection, because the next one sends the catalog entries again. Returns
    /// the position if a large transaction was incomplete, which will be sent again from its start.
    pub fn disconnected(&mut self) -> Option<Scn> {
        self.tables.clear();
        self.formats.clear();
        self.begun = false;
        let midway = std::mem::take(&mut self.parts) > 0;
        self.position.filter(|_| midway)
    }

    /// Records the starting point that the sender reports.
    ///
    /// # Errors
    /// It is not the position that was requested.
    pub fn begins(&mut self, after: Scn) -> Result<(), IncomingError> {
        if let Some(wanted) = self.position
            && wanted != after
        {
            return Err(IncomingError::WrongBeginning { wanted, offered: after });
        }
        self.position = Some(after);
        self.last = Some(after);
        self.begun = true;
        Ok(())
    }

    /// Stores received catalog entries.
    ///
    /// # Errors
    /// The connection has sent more than [`CATALOG_ENTRIES_MAX`] entries, or a table's key refers to missing
    /// columns. Code that finds rows by their key relies on those columns.
    pub fn catalog(&mut self, entries: Vec<CatalogEntry>) -> Result<(), IncomingError> {
        for entry in entries {
            match entry.what {
                CatalogItem::Table(version) if !version.is_valid() => {
                    return Err(IncomingError::UnsoundEntry { id: entry.id.0 });
                }
                CatalogItem::Table(version) => {
                    self.tables.insert(entry.id, Arc::new(as_received(version)));
                }
                CatalogItem::Format(event) => {
                    self.formats.insert(entry.id, event.into());
                }
                CatalogItem::Ddl { .. } | CatalogItem::Server { .. } | CatalogItem::Note { .. } => {}
            }
            if self.tables.len() + self.formats.len() > CATALOG_ENTRIES_MAX {
                return Err(IncomingError::TooManyEntries);
            }
        }
        Ok(())
    }

    /// Decodes a received frame.
    ///
    /// # Errors
    /// The frame is damaged or out of order, or refers to a catalog entry that was not sent.
    pub fn frame(&mut self, bytes: Bytes) -> Result<Delivery, IncomingError> {
        let last = self.last.filter(|_| self.begun).ok_or(IncomingError::NotBegun)?;
        let mut transaction = frame::decode(&bytes)?;
        // A slice would keep the whole frame alive while the delivery waits. The decoded header is most of
        // the frame, so waiting deliveries would use twice the memory that their credit accounts for.
        transaction.raw = Bytes::copy_from_slice(&transaction.raw);
        let scn = transaction.header.scn;
        if scn <= last {
            return Err(IncomingError::NotRising { scn, last });
        }
        self.check_part(&transaction, last)?;
        let delivery = self.resolve(transaction)?;
        self.last = Some(scn);
        match delivery.transaction.completes() {
            Some(completed) => {
                // Rows are numbered within their transaction, so the SCNs of the parts are above the
                // transaction's own. The next transaction's SCN is above both.
                self.position = Some(completed);
                self.parts = 0;
            }
            None => self.parts += 1,
        }
        Ok(delivery)
    }

    /// Records that the sender has read up to `scn`.
    ///
    /// # Errors
    /// The SCN is before data that was already received.
    pub fn progress(&mut self, scn: Scn) -> Result<(), IncomingError> {
        let position = self.position.filter(|_| self.begun).ok_or(IncomingError::NotBegun)?;
        // While a large transaction is incomplete, the sender can only have finished what precedes it.
        let bound = self.last.filter(|_| self.parts > 0).map(Scn::transaction);
        if scn < position || bound.is_some_and(|bound| scn >= bound) {
            return Err(IncomingError::NotRising { scn, last: bound.unwrap_or(position) });
        }
        if scn > position {
            self.position = Some(scn);
            self.last = self.last.max(self.position);
        }
        Ok(())
    }

    fn check_part(&self, transaction: &Transaction, last: Scn) -> Result<(), IncomingError> {
        let scn = transaction.header.scn;
        let index = transaction.rows().and_then(|rows| rows.part).map_or(0, |part| part.index);
        let goes_on = self.parts > 0;
        if index != self.parts || (goes_on && scn.transaction() != last.transaction()) {
            return Err(IncomingError::TornTransaction { scn });
        }
        Ok(())
    }

    fn resolve(&self, transaction: Transaction) -> Result<Delivery, IncomingError> {
        let unknown = |id: CatalogId| IncomingError::UnknownEntry { scn: transaction.header.scn, id: id.0 };
        let format_id = transaction.header.format;
        let format = self.formats.get(&format_id).cloned().ok_or_else(|| unknown(format_id))?;
        let uses = transaction.rows().map_or(&[][..], |rows| &rows.tables[..]);
        let tables = uses
            .iter()
            .map(|table| self.tables.get(&table.version).cloned().ok_or_else(|| unknown(table.version)))
            .collect::<Result<TableVersions, _>>()?;
        Ok(Delivery { transaction, tables, format, refused: None, merged: false })
    }
}
