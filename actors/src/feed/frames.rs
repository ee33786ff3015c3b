//! Reads and decodes the [history](crate::history) for a feed. If the event buffer has dropped a frame, or captured it
//! without the feed's tables, the frame is read from the binlog again.

use std::sync::Arc;

use weft_core::capture::buffer::frame;
use weft_core::common::catalog::{CatalogEntry, CatalogId};
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableFilter;
use weft_core::common::transaction::Transaction;
use weft_core::outputs::feed::captured::captured_since;
use weft_core::outputs::feed::error::{FeedError, FeedErrorKind};
use weft_core::outputs::feed::position::FeedPosition;

use crate::binlog::args::ReplicatorArgs;
use crate::binlog::catalog_identity::CatalogIdentity;
use crate::binlog::refill::BinlogRefill;
use crate::history::{HistoryError, HistoryItem, HistoryReader};
use crate::ports::{BufferError, SourceError};

pub(crate) struct FeedFrames {
    pub args: Arc<ReplicatorArgs>,
    /// The feed's tables, as they are configured.
    tables: TableFilter,
    /// Contains every entry that the frames so far refer to.
    pub catalog: Vec<Arc<CatalogEntry>>,
    catalog_identity: CatalogIdentity,
    /// See [`FeedFrames::since`].
    since: Option<Scn>,
    history: HistoryReader,
}

impl FeedFrames {
    pub fn new(args: Arc<ReplicatorArgs>, tables: TableFilter) -> FeedFrames {
        let refill = Arc::new(BinlogRefill::new(args.clone()));
        let history = HistoryReader::new(args.buffer.clone(), refill, Scn::ZERO);
        FeedFrames {
            args,
            tables,
            catalog: Vec::new(),
            catalog_identity: CatalogIdentity::default(),
            since: None,
            history,
        }
    }

    fn read_catalog(&mut self) -> Result<(), FeedError> {
        if self.args.buffer.catalog_entry(CatalogId(self.catalog.len() as u32)).is_some() {
            self.catalog = self.args.buffer.catalog();
            self.since = captured_since(&self.catalog, &self.tables);
        }
        match self.catalog_identity.holds(&*self.args.buffer) {
            true => Ok(()),
            false => {
                Err(FeedErrorKind::Elsewhere
                    .error("this node's event buffer was replaced; repeat the request"))
            }
        }
    }

    /// The event buffer has all changes of the feed's tables after this SCN. `None` means that they are not captured.
    pub fn oldest(&mut self) -> Option<Scn> {
        self.read_catalog().ok()?;
        self.since.map(|since| since.max(self.args.buffer.oldest().unwrap_or(since)))
    }

    /// The feed's tables have been captured since this SCN (exclusive). `None` means that they are not captured.
    pub fn since(&self) -> Option<Scn> {
        self.since
    }

    /// The next frame is the first one after this SCN.
    pub fn seek(&mut self, after: Scn) {
        self.history.seek(after);
    }

    /// See [`HistoryReader::read_to`].
    pub fn read_to(&self) -> Scn {
        self.history.read_to()
    }

    pub fn at(&self, scn: Scn) -> FeedPosition {
        FeedPosition::new(self.args.id, scn, None)
    }

    pub fn not_captured(&self) -> FeedError {
        let instance = &self.args.instance;
        unavailable(format!("this node is not currently capturing the feed's tables of {instance}"))
    }

    pub fn too_old(&mut self, position: Scn) -> FeedError {
        let Some(oldest) = self.oldest() else { return self.not_captured() };
        let detail = format!(
            "the changes of {} after SCN {position} are no longer available. The feed's history starts at \
             SCN {oldest}, and the database has no older binlog",
            self.args.instance
        );
        FeedErrorKind::TooOld
            .error(detail)
            .with_reader_advice("Start again with after=copy")
            .resumable_at(self.at(oldest))
    }

    /// Only the capturing node may add to the schema history, and the other nodes may have fewer frames.
    pub fn require_capturing(&self) -> Result<(), FeedError> {
        match self.args.status_cell.get().captures {
            true => Ok(()),
            false => {
                Err(FeedErrorKind::Elsewhere.error(format!("another node serves {}", self.args.instance)))
            }
        }
    }

    /// Opens the event buffer if it has the feed's tables at the current position, and otherwise starts a refill.
    pub async fn open(&mut self) -> Result<(), FeedError> {
        self.read_catalog()?;
        let oldest = self.oldest().ok_or_else(|| self.not_captured())?;
        let opened = if self.read_to() >= oldest {
            self.history.open_buffer()
        } else {
            self.require_capturing()?;
            self.history.refill(oldest).await
        };
        opened.map_err(|error| self.of_history(error))
    }

    /// Returns `None` if there is no newer frame at the moment.
    pub async fn next(&mut self) -> Result<Option<Transaction>, FeedError> {
        let (after, bytes) = loop {
            let after = self.read_to();
            let next = self.history.next().await;
            match next.map_err(|error| self.of_history(error))? {
                HistoryItem::Frame(bytes) => break (after, bytes),
                HistoryItem::Skipped => {}
                HistoryItem::CaughtUp => return Ok(None),
                HistoryItem::NotOpen => self.open().await?,
            }
        };
        // Catalog entries are stored before the frames that they concern. That includes the note that the feed's tables are
        // no longer captured.
        self.read_catalog()?;
        if !self.history.is_refilling() && self.since.is_none_or(|since| since > after) {
            return Err(FeedError { kind: FeedErrorKind::Elsewhere, ..self.not_captured() });
        }
        frame::decode(&bytes).map(Some).map_err(|error| {
            unavailable(format!("a transaction in the event buffer cannot be decoded: {error}"))
        })
    }

    pub fn of_buffer(&self, error: &BufferError) -> FeedError {
        tracing::debug!(instance = self.args.instance, %error, "a feed reader fell behind the event buffer");
        let detail = "this node's event buffer no longer has the next transaction; repeat the request";
        FeedErrorKind::Elsewhere.error(detail)
    }

    fn of_history(&mut self, error: HistoryError) -> FeedError {
        match error {
            // No refill is started. The buffer may hold another history by now, in which the position must be found again.
            HistoryError::Buffer(error) => self.of_buffer(&error),
            HistoryError::RefillIncomplete { .. } => self.not_captured(),
            HistoryError::Refill { cause: SourceError::Purged(_), .. } => {
                self.too_old(self.history.read_to())
            }
            HistoryError::Refill { cause: error, .. } => {
                tracing::warn!(instance = self.args.instance, %error, "cannot read older changes for a feed");
                unavailable(format!(
                    "older changes of {} cannot be read at the moment (the node's log has the cause)",
                    self.args.instance
                ))
            }
        }
    }
}

pub(super) fn unavailable(what: String) -> FeedError {
    FeedErrorKind::Unavailable.error(format!("{what}; repeat the request, or send it to another node"))
}
