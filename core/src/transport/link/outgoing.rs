//! The sending side of a pull, the stream of frames from a source's node to a direction.
//!
//! It filters each frame of the event buffer down to the rows that the direction wants, and lists the catalog
//! entries that must be sent first. It performs no I/O.

use std::collections::HashSet;

use bytes::Bytes;

use super::floor::AnnouncedFloor;
use crate::capture::buffer::frame::{self, FrameError};
use crate::capture::buffer::prefilter::{FrameMatch, TableRuleCache};
use crate::capture::buffer::row_filter::RowFilter;
use crate::capture::buffer::select::{Selection, select_unless};
use crate::capture::ddl::lineage::movement::moves_data;
use crate::common::catalog::CatalogId;
use crate::common::scn::Scn;
use crate::common::time::Micros;
use crate::common::transaction::{ArchivedBody, Body, Part, RowStamp, Rows, Transaction};

/// What to do with one frame of the buffer.
#[derive(Debug, Clone, PartialEq)]
pub struct FilteredFrame {
    /// The frame to send, or `None` if none of it is wanted.
    pub frame: Option<Bytes>,
    /// The catalog entries to send first, because the frame refers to them and this connection has not had
    /// them.
    pub catalog: Vec<CatalogId>,
    /// The frame was the instance's heartbeat.
    pub heartbeat: bool,
    /// How many rows the filter removed.
    pub rows_filtered: u64,
}

/// The state of one connection.
#[derive(Debug)]
pub struct OutgoingPull {
    filter: RowFilter,
    known: HashSet<CatalogId>,
    tables: TableRuleCache,
    completed: Scn,
    /// The transaction of the last processed frame.
    passing: Scn,
    source_time: Micros,
    /// The floor of the changes that the source relays. None is announced if it relays nothing.
    pub floor: AnnouncedFloor,
    /// How many parts of the current large transaction have been sent.
    parts_sent: u32,
}

impl OutgoingPull {
    /// A connection that begins after `after` (exclusive).
    pub fn new(filter: RowFilter, after: Scn) -> OutgoingPull {
        OutgoingPull {
            filter,
            known: HashSet::new(),
            tables: TableRuleCache::default(),
            completed: after,
            passing: after,
            source_time: Micros::ZERO,
            floor: AnnouncedFloor::default(),
            parts_sent: 0,
        }
    }

    /// Returns the SCN up to which (inclusive) everything has been processed.
    pub fn completed(&self) -> Scn {
        self.completed
    }

    /// Returns the SCN of the last processed frame's transaction, even if more parts of it follow.
    pub fn passing(&self) -> Scn {
        self.passing
    }

    /// Returns the source's time at [`OutgoingPull::completed`], which is when the heartbeat was written or the
    /// transaction committed. Returns [`Micros::ZERO`] until a frame has been processed.
    pub fn source_time(&self) -> Micros {
        self.source_time
    }

    /// Returns whether a large transaction is partly sent. Such a transaction cannot be read again on this
    /// connection.
    pub fn is_midway(&self) -> bool {
        self.parts_sent > 0
    }

    /// Records that everything up to `scn` (inclusive) has been processed.
    pub fn passed_up_to(&mut self, scn: Scn) {
        self.completed = self.completed.max(scn);
    }

    /// Processes one frame. Frames must come in SCN order. Nothing is sent twice, although a reader that
    /// starts after a large transaction still sees its later parts, whose SCNs are greater than the
    /// transaction's own.
    ///
    /// The sent parts of a large transaction are renumbered without gaps. Its last part is sent, even if
    /// empty, exactly when any other part was. The receiver relies on both.
    ///
    /// # Errors
    /// The frame is damaged.
    pub fn pass(&mut self, frame: &Bytes) -> Result<FilteredFrame, FrameError> {
        match self.pass_without_decoding(frame)? {
            Some(passed) => Ok(passed),
            None => self.pass_unless(frame, |_, _| false),
        }
    }

    /// The fast path for a whole transaction of which all rows or none are wanted. Returns `None` if the
    /// frame must be decoded.
    fn pass_without_decoding(&mut self, frame: &Bytes) -> Result<Option<FilteredFrame>, FrameError> {
        let Some((prefix, header)) = frame::view(frame)? else { return Ok(None) };
        let scn = prefix.scn.transaction();
        if scn <= self.completed {
            return Ok(None);
        }
        let ArchivedBody::Rows(rows) = &header.body else { return Ok(None) };
        let mut passed =
            FilteredFrame { frame: None, catalog: Vec::new(), heartbeat: false, rows_filtered: 0 };
        match self.tables.match_frame(header, &self.filter) {
            FrameMatch::NeedsDecoding => return Ok(None),
            FrameMatch::Nothing => passed.rows_filtered = rows.rows.slots().len() as u64,
            FrameMatch::All => {
                let versions = rows.tables.iter().map(|table| CatalogId(table.version.0.to_native()));
                passed.catalog = self.unknown_ids(CatalogId(header.format.0.to_native()), versions);
                passed.frame = Some(frame.clone());
            }
        }
        (self.completed, self.passing) = (scn, scn);
        self.parts_sent = 0;
        self.source_time = Micros(header.commit_time.0.to_native());
        Ok(Some(passed))
    }

    /// Like [`OutgoingPull::pass`], but omits the rows for which `replaced` is true. That function gets the SCN
    /// of the row's transaction.
    ///
    /// # Errors
    /// The frame is damaged.
    pub fn pass_unless(
        &mut self,
        frame: &Bytes,
        replaced: impl Fn(Scn, &RowStamp) -> bool,
    ) -> Result<FilteredFrame, FrameError> {
        let transaction = frame::decode(frame)?;
        if transaction.header.scn.transaction() <= self.completed {
            return Ok(FilteredFrame {
                frame: None,
                catalog: Vec::new(),
                heartbeat: false,
                rows_filtered: 0,
            });
        }
        let (transaction_scn, completes) = (transaction.header.scn, transaction.completes());
        self.passing = transaction_scn.transaction();
        // After a swap, tables keep their catalog ids but hold other data, so their provenance is sent again.
        if matches!(&transaction.header.body, Body::Ddl(ddl) if moves_data(ddl)) {
            self.known.clear();
        }
        let source_time = match transaction.header.body {
            Body::Heartbeat { written } => written,
            Body::Rows(_) | Body::Ddl(_) => transaction.header.commit_time,
        };
        let mut passed = FilteredFrame {
            frame: None,
            catalog: Vec::new(),
            heartbeat: matches!(transaction.header.body, Body::Heartbeat { .. }),
            rows_filtered: row_count(&transaction),
        };
        let (wanted, cut) =
            match select_unless(&transaction, &self.filter, |row| replaced(transaction_scn, row)) {
                Selection::All => (Some(transaction), false),
                Selection::Some(cut) if self.ends_nothing(&cut) => (None, true),
                Selection::Some(cut) => (Some(*cut), true),
                Selection::None => (None, true),
            };
        if let Some(mut out) = wanted {
            let renumbered = self.number_part(&mut out);
            let versions = out.rows().into_iter().flat_map(|rows| &rows.tables).map(|table| table.version);
            passed.catalog = self.unknown_ids(out.header.format, versions);
            passed.rows_filtered = passed.rows_filtered.saturating_sub(row_count(&out));
            passed.frame = Some(if cut || renumbered { frame::encode(&out)?.into() } else { frame.clone() });
        }
        if passed.heartbeat {
            self.floor.heartbeat(transaction_scn, source_time);
        }
        if let Some(scn) = completes {
            self.completed = scn;
            self.parts_sent = 0;
            self.source_time = source_time;
        }
        Ok(passed)
    }

    /// Returns whether this is the empty last part of a large transaction of which nothing was sent.
    fn ends_nothing(&self, cut: &Transaction) -> bool {
        self.parts_sent == 0
            && cut.rows().is_some_and(|rows| rows.rows.is_empty() && rows.part.is_some_and(|part| part.last))
    }

    /// Gives the part its number among the sent parts, and returns whether that changed its number.
    fn number_part(&mut self, transaction: &mut Transaction) -> bool {
        let Body::Rows(Rows { part: Some(part), .. }) = &mut transaction.header.body else {
            return false;
        };
        let number = Part { index: self.parts_sent, last: part.last };
        self.parts_sent += 1;
        std::mem::replace(part, number) != number
    }

    fn unknown_ids(
        &mut self,
        format: CatalogId,
        versions: impl Iterator<Item = CatalogId>,
    ) -> Vec<CatalogId> {
        let mut ids = Vec::new();
        for id in std::iter::once(format).chain(versions) {
            if self.known.insert(id) {
                ids.push(id);
            }
        }
        ids
    }
}

/// Estimates the bytes of binlog between two SCNs of a source. The result is exact within one file. Across
/// files, each counts as large as the newest, up to `held`, the size of the event buffer's contents.
pub fn bytes_behind(at: Scn, newest: Scn, held: u64) -> u64 {
    if newest <= at {
        0
    } else if (newest.epoch, newest.log_index) == (at.epoch, at.log_index) {
        newest.log_pos - at.log_pos
    } else {
        let files = u64::from(newest.log_index.saturating_sub(at.log_index).max(1));
        newest.log_pos.saturating_mul(files).min(held.max(newest.log_pos))
    }
}

fn row_count(transaction: &Transaction) -> u64 {
    transaction.rows().map_or(0, |rows| rows.rows.len() as u64)
}
