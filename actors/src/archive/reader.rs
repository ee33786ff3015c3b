//! Produces the events of one binlog dump from the archive. It continues from file to file, and can wait for
//! the archive to grow.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use weft_core::capture::binlog::event_batch::Events;
use weft_core::common::byte_cursor::Malformed;
use weft_core::outputs::archive::file::ArchiveFile;
use weft_core::outputs::archive::listing::{ReaderBound, ReaderStep};
use weft_core::outputs::archive::splitter::EventSplitter;
use weft_core::outputs::serve::dump::ServedDump;
use weft_core::outputs::serve::find::NotFound;
use weft_core::outputs::serve::options::{DumpError, DumpOptions};

use super::pieces::FilePieces;
use crate::ports::StoreError;
use crate::ports::archive::{Archive, ListingWatch};

/// Why a dump ends or cannot start.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum ArchiveReadError {
    /// A permanent error.
    #[error(transparent)]
    Dump(#[from] DumpError),
    /// A temporary error at this node. The client should try again.
    #[error("the client requested a binlog position that this node's archive has not reached yet")]
    Ahead,
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The result of one read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadProgress {
    More,
    /// There is no more until the archive has [changed](ArchiveReader::changed).
    CaughtUp,
    /// The client has received everything that it requested.
    Done,
}

pub struct ArchiveReader {
    archive: Arc<dyn Archive>,
    listing: ListingWatch,
    bound: ReaderBound,
    dump: ServedDump,
    /// The next file and position, unless reading continues in the open file.
    next: Option<(ArchiveFile, u64)>,
    open: Option<(FilePieces, EventSplitter)>,
    /// The readable length of the open file when the listing was last checked.
    readable: u64,
}

impl ArchiveReader {
    /// Opens a dump, and waits up to `patience` for the archive to reach the client's position.
    ///
    /// # Errors
    /// The archive does not reach that position in time, or does not have it.
    pub async fn open(
        archive: Arc<dyn Archive>,
        terms: DumpOptions,
        bound: ReaderBound,
        patience: Duration,
    ) -> Result<ArchiveReader, ArchiveReadError> {
        let (mut listing, until) = (archive.watch(), Instant::now() + patience);
        loop {
            let found = listing.look().find(&terms).map(|(file, position)| (file.clone(), position));
            let error = match found {
                Ok((file, position)) => return Ok(ArchiveReader::at(archive, terms, bound, file, position)),
                Err(NotFound::Never(error)) => return Err(error.into()),
                Err(NotFound::Doubtful(error)) => error.into(),
                Err(NotFound::Ahead) => ArchiveReadError::Ahead,
            };
            if Instant::now() >= until || timeout_at(until, listing.changed()).await.is_err() {
                return Err(error);
            }
        }
    }

    /// Opens a dump at a position that has already been found.
    pub fn at(
        archive: Arc<dyn Archive>,
        terms: DumpOptions,
        bound: ReaderBound,
        file: ArchiveFile,
        position: u64,
    ) -> ArchiveReader {
        let mut listing = archive.watch();
        let dump = ServedDump::new(terms, &file, position, &listing.look().gtids);
        ArchiveReader { archive, listing, bound, dump, next: Some((file, position)), open: None, readable: 0 }
    }

    pub fn dump(&self) -> &ServedDump {
        &self.dump
    }

    /// Whether the next read may give events.
    pub fn has_more(&self) -> bool {
        self.archive.listing().next_step(self.dump.place(), self.bound) != ReaderStep::Wait
            || self.next.is_some()
    }

    /// Waits until the archive changes. Cancel-safe.
    pub async fn changed(&mut self) {
        self.listing.changed().await;
    }

    /// Reads the next piece and appends its events to `out`. There may be none.
    ///
    /// # Errors
    /// The dump ends after the events in `out`.
    pub fn read(&mut self, out: &mut Events) -> Result<ReadProgress, ArchiveReadError> {
        self.step(out).map_err(|error| match error {
            ArchiveReadError::Dump(DumpError::Event(cause)) => {
                let (file, position) = (self.dump.file().name(), self.dump.place().position);
                DumpError::Unreadable { file, position, cause }.into()
            }
            other => other,
        })
    }

    fn step(&mut self, out: &mut Events) -> Result<ReadProgress, ArchiveReadError> {
        if let Some((file, position)) = self.next.take() {
            let mut pieces = FilePieces::open(&*self.archive, file.number)?;
            let position = self.dump.enter(&file, position, pieces.format()?, out)?;
            (self.open, self.readable) = (Some((pieces, EventSplitter::at(position))), position);
        }
        if self.dump.is_done() {
            return Ok(ReadProgress::Done);
        }
        let (place, file) = (self.dump.place(), || self.dump.file().name());
        let listing = self.listing.look();
        match listing.next_step(place, self.bound) {
            ReaderStep::Read(end) => self.readable = end,
            // The file was deleted while it was being read, but the open handle still works.
            ReaderStep::Missing if place.position < self.readable => {}
            ReaderStep::Missing if self.dump.could_begin_in(&listing) => return Err(ArchiveReadError::Ahead),
            ReaderStep::Missing => return Err(DumpError::Missing { file: file() }.into()),
            ReaderStep::Astray => return Err(DumpError::Astray { file: file() }.into()),
            ReaderStep::Enter(next) => {
                self.next = Some((next.clone(), next.start));
                return Ok(ReadProgress::More);
            }
            ReaderStep::Wait => {
                self.dump.caught_up(out);
                return Ok(ReadProgress::CaughtUp);
            }
        }
        let (pieces, splitter) = self.open.as_mut().expect("a file was entered");
        match pieces.read(splitter.fed(), self.readable)? {
            [] => Err(DumpError::from(Malformed::Short { what: "a binlog event" }))?,
            piece => splitter.feed(piece, |_, event| self.dump.event(event, out))?,
        }
        Ok(ReadProgress::More)
    }
}
