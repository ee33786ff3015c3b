//! Presents the binlog archive as a binlog dump of one server. Capture and refills use it when that server
//! has purged the files that they need, or is gone. A global binlog is always read this way.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_core::capture::binlog::event_batch::Events;
use weft_core::capture::binlog::format::{Checksum, Checksums};
use weft_core::common::flavour::Flavour;
use weft_core::common::gtid::GtidPosition;
use weft_core::common::scn::LogPosition;
use weft_core::common::stop::StopCode;
use weft_core::outputs::archive::file::{ArchiveFile, ArchivePosition};
use weft_core::outputs::archive::listing::{Listing, ReaderBound};
use weft_core::outputs::serve::options::{ClientGtids, DumpOptions, MariaDbState};

use super::reader::{ArchiveReadError, ArchiveReader, ReadProgress};
use crate::ports::archive::Archive;
use crate::ports::{ArchivedChangeRange, EventStream, SourceError, StreamFrom};

/// The archived events of one server, as that server would send them.
struct ArchivedHistory {
    reader: ArchiveReader,
    server_id: u32,
    /// After the last event, the stream waits for more. Otherwise it ends with `Unreachable`, and the caller must ask
    /// the server for the rest.
    follows: bool,
    checksums: Checksums,
    sent: Events,
    canonical: Events,
}

/// Returns `None` if the archive has none, or only some, of that server's events after this position.
pub fn open(archive: &Arc<dyn Archive>, from: &StreamFrom, server_id: u32) -> Option<ArchivedChangeRange> {
    let listing = archive.listing();
    let (terms, file, position) = find(&listing, from, server_id)?;
    let (mut end, mut gtids) = (None, &listing.gtids);
    for (later, length) in listing.history().take_while(|(later, _)| later.number >= file.number) {
        match later.server.server_id == server_id {
            true => {
                _ = end
                    .get_or_insert(LogPosition { log_index: later.number - later.shift(), log_pos: length })
            }
            false => (end, gtids) = (None, &later.before),
        }
    }
    let terms = DumpOptions { as_at_server: true, annotations: false, ..terms };
    let reader = ArchiveReader::at(archive.clone(), terms, ReaderBound::Primary, file, position);
    let events = ArchivedHistory::stream(reader, false);
    Some(ArchivedChangeRange { events, end: end?, gtids: gtids.position().clone() })
}

/// Opens a stream that follows the archive as it grows. It waits up to `patience` for the archive to reach the position.
///
/// # Errors
/// The archive does not have that position, or not yet.
pub async fn follow(
    archive: &Arc<dyn Archive>,
    from: &StreamFrom,
    patience: Duration,
) -> Result<Box<dyn EventStream>, SourceError> {
    let flavour = archive.listing().newest().map(|file| file.server.flavour);
    let terms = match from {
        StreamFrom::Position { file, position } => {
            DumpOptions::all(file.clone(), *position, ClientGtids::None)
        }
        StreamFrom::Gtid(gtids) => {
            after_gtids(gtids, flavour.ok_or_else(|| failed(ArchiveReadError::Ahead))?)
        }
    };
    let terms = DumpOptions { annotations: false, ..terms };
    let reader = ArchiveReader::open(archive.clone(), terms, ReaderBound::Shared, patience).await;
    Ok(ArchivedHistory::stream(reader.map_err(failed)?, true))
}

fn failed(error: ArchiveReadError) -> SourceError {
    match error {
        ArchiveReadError::Dump(_) => {
            SourceError::Purged(StopCode::ArchiveUnusable.because(error.to_string()))
        }
        ArchiveReadError::Ahead | ArchiveReadError::Store(_) => SourceError::Unreachable(error.to_string()),
    }
}

fn after_gtids(gtids: &GtidPosition, flavour: Flavour) -> DumpOptions {
    let gtids = match flavour {
        Flavour::MariaDb => {
            ClientGtids::MariaDb(MariaDbState { position: gtids.clone(), ..MariaDbState::default() })
        }
        Flavour::MySql => ClientGtids::MySql(gtids.set().clone()),
    };
    DumpOptions::all(String::new(), 0, gtids)
}

impl ArchivedHistory {
    fn stream(reader: ArchiveReader, follows: bool) -> Box<dyn EventStream> {
        let (server_id, checksums) = (reader.dump().file().server.server_id, Checksums::new(Checksum::None));
        let (sent, canonical) = Default::default();
        Box::new(ArchivedHistory { reader, server_id, follows, checksums, sent, canonical })
    }

    async fn batch(&mut self) -> Result<&Events, SourceError> {
        let ended = || {
            SourceError::Unreachable(
                "reached the end of the binlog archive; the remaining changes are read from the server"
                    .to_owned(),
            )
        };
        self.sent.clear();
        while self.sent.is_empty() {
            // The caller can cancel at this await without losing events.
            tokio::task::yield_now().await;
            match self.reader.read(&mut self.sent) {
                Ok(_) if self.reader.dump().file().server.server_id != self.server_id => return Err(ended()),
                Ok(ReadProgress::CaughtUp) if self.sent.is_empty() && self.follows => {
                    self.reader.changed().await
                }
                Ok(ReadProgress::CaughtUp | ReadProgress::Done) if self.sent.is_empty() => {
                    return Err(ended());
                }
                Ok(_) => {}
                Err(error) => return Err(failed(error)),
            }
        }
        self.canonical.clear();
        let mut event = Vec::new();
        for sent in self.sent.iter() {
            sent.clone_into(&mut event);
            let damaged = |error| {
                SourceError::Refused(StopCode::ArchiveUnusable.because(format!(
                    "the file {} of the binlog archive is damaged: {error}",
                    self.reader.dump().file().name()
                )))
            };
            self.canonical.push(self.checksums.strip(&mut event).map_err(damaged)?);
        }
        Ok(&self.canonical)
    }
}

fn find(listing: &Listing, from: &StreamFrom, server_id: u32) -> Option<(DumpOptions, ArchiveFile, u64)> {
    let (terms, file, position) = match from {
        StreamFrom::Position { file: name, position } => {
            let (file, _) = listing.history().find(|(file, end)| {
                file.server.server_id == server_id && file.log_name == *name && position <= end
            })?;
            let place = ArchivePosition { number: file.number, position: *position };
            (Some(place) < listing.end()).then_some((
                DumpOptions::all(String::new(), 0, ClientGtids::None),
                file,
                *position,
            ))?
        }
        StreamFrom::Gtid(gtids) if gtids.contains(listing.gtids.position()) => return None,
        StreamFrom::Gtid(gtids) => {
            let terms = after_gtids(gtids, listing.newest()?.server.flavour);
            let (file, position) = listing.find(&terms).ok()?;
            (terms, file, position)
        }
    };
    (file.server.server_id == server_id).then(|| (terms, file.clone(), position))
}

impl EventStream for ArchivedHistory {
    fn next(&mut self) -> BoxFuture<'_, Result<&Events, SourceError>> {
        self.batch().boxed()
    }
}
