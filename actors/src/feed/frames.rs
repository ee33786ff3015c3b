//! The frames behind a position. What the event buffer has dropped, or captured without the feed's tables, is read from
//! the database again.

use std::sync::Arc;

use weft_core::buffer::frame;
use weft_core::catalog::{CatalogEntry, CatalogId};
use weft_core::feed::captured::captured_since;
use weft_core::feed::error::{FeedError, FeedErrorKind};
use weft_core::feed::position::FeedPosition;
use weft_core::scn::Scn;
use weft_core::tables::TableFilter;
use weft_core::transaction::Transaction;

use crate::binlog::args::ReplicatorArgs;
use crate::binlog::numbering::Numbering;
use crate::binlog::refill::FromSource;
use crate::ports::{BufferError, FrameReader, FrameStream, Refill, SourceError};

pub(super) struct FeedFrames {
    pub args: Arc<ReplicatorArgs>,
    /// As the configuration has them.
    tables: TableFilter,
    /// Has all that the frames so far name.
    pub catalog: Vec<Arc<CatalogEntry>>,
    numbering: Numbering,
    /// The event buffer has the tables behind this; None: not yet, or no more.
    since: Option<Scn>,
    /// All up to here was given, in whole transactions.
    pub read_to: Scn,
    is_in_parts: bool,
    from: Option<FramesFrom>,
}

enum FramesFrom {
    Buffer(Box<dyn FrameReader>),
    /// Up to this SCN.
    Database(Box<dyn FrameStream>, Scn),
}

impl FeedFrames {
    pub fn new(args: Arc<ReplicatorArgs>, tables: TableFilter) -> FeedFrames {
        let (catalog, numbering, read_to) = (Vec::new(), Numbering::default(), Scn::ZERO);
        FeedFrames { args, tables, catalog, numbering, since: None, read_to, is_in_parts: false, from: None }
    }

    fn read_catalog(&mut self) -> Result<(), FeedError> {
        if self.args.buffer.catalog_entry(CatalogId(self.catalog.len() as u32)).is_some() {
            self.catalog = self.args.buffer.catalog();
            self.since = captured_since(&self.catalog, &self.tables);
        }
        match self.numbering.holds(&*self.args.buffer) {
            true => Ok(()),
            false => {
                Err(FeedErrorKind::Elsewhere
                    .error("this node's event buffer was replaced; repeat the request"))
            }
        }
    }

    /// All behind this is in the event buffer, with the feed's tables; None: they are not captured.
    pub fn oldest(&mut self) -> Option<Scn> {
        self.read_catalog().ok()?;
        self.since.map(|since| since.max(self.args.buffer.oldest().unwrap_or(since)))
    }

    /// The feed's tables were captured after this SCN; None: they are not captured.
    pub fn since(&self) -> Option<Scn> {
        self.since
    }

    /// The next frame is the first one after this SCN.
    pub fn seek(&mut self, after: Scn) {
        (self.read_to, self.is_in_parts, self.from) = (after, false, None);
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
            .going_on_at(self.at(oldest))
    }

    /// Only the node that captures may add to the schema history, and the others may have less of the frames.
    pub fn require_capturing(&self) -> Result<(), FeedError> {
        match self.args.board.get().captures {
            true => Ok(()),
            false => {
                Err(FeedErrorKind::Elsewhere.error(format!("another node serves {}", self.args.instance)))
            }
        }
    }

    /// Finds what follows `read_to`.
    pub async fn open(&mut self) -> Result<(), FeedError> {
        self.read_catalog()?;
        let (after, oldest) = (self.read_to, self.oldest().ok_or_else(|| self.not_captured())?);
        self.from = Some(if after >= oldest {
            FramesFrom::Buffer(self.args.buffer.reader(after).map_err(|error| self.of_buffer(&error))?)
        } else {
            self.require_capturing()?;
            let refilled = FromSource::new(self.args.clone()).refill(after, oldest).await;
            FramesFrom::Database(refilled.map_err(|error| self.of_source(&error))?, oldest)
        });
        Ok(())
    }

    /// None: there is no newer one now.
    pub async fn next(&mut self) -> Result<Option<Transaction>, FeedError> {
        loop {
            let (bytes, is_of_buffer) = match &mut self.from {
                None => {
                    self.open().await?;
                    continue;
                }
                Some(FramesFrom::Buffer(reader)) => match reader.next() {
                    Ok(Some(bytes)) => (bytes, true),
                    Ok(None) => return Ok(None),
                    // It may hold another history by now, in which the position is to be looked for.
                    Err(error) => return Err(self.of_buffer(&error)),
                },
                Some(FramesFrom::Database(stream, until)) => match (*until, stream.next().await) {
                    (_, Ok(Some(bytes))) => (bytes, false),
                    (until, Ok(None)) if !self.is_in_parts => {
                        (self.read_to, self.from) = (until, None);
                        continue;
                    }
                    (_, Ok(None)) => return Err(self.not_captured()),
                    (_, Err(error)) => return Err(self.of_source(&error)),
                },
            };
            // Entries come before the frames that they are about: also the note that the tables are captured no more.
            self.read_catalog()?;
            if is_of_buffer && self.since.is_none_or(|since| since > self.read_to) {
                return Err(FeedError { kind: FeedErrorKind::Elsewhere, ..self.not_captured() });
            }
            let frame = frame::decode(&bytes).map_err(|error| {
                unavailable(format!("a transaction in the event buffer cannot be decoded: {error}"))
            })?;
            if frame.header.scn.transaction() > self.read_to {
                self.is_in_parts = frame.completes().is_none();
                self.read_to = frame.completes().unwrap_or(self.read_to);
                return Ok(Some(frame));
            }
        }
    }

    pub fn of_buffer(&self, error: &BufferError) -> FeedError {
        tracing::debug!(instance = self.args.instance, %error, "a feed reader fell behind the event buffer");
        let detail = "this node's event buffer no longer has the next transaction; repeat the request";
        FeedErrorKind::Elsewhere.error(detail)
    }

    fn of_source(&mut self, error: &SourceError) -> FeedError {
        if let SourceError::Purged(_) = error {
            return self.too_old(self.read_to);
        }
        tracing::warn!(instance = self.args.instance, %error, "cannot read older changes for a feed");
        unavailable(format!(
            "older changes of {} cannot be read at the moment (the node's log has the cause)",
            self.args.instance
        ))
    }
}

pub(super) fn unavailable(what: String) -> FeedError {
    FeedErrorKind::Unavailable.error(format!("{what}; repeat the request, or send it to another node"))
}
