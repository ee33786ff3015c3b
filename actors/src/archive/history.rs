//! Presents the binlog archive as a binlog dump of one server. Capture and refills use it when that server
//! has purged the files that they need, or is gone.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_core::capture::binlog::event_batch::Events;
use weft_core::capture::binlog::format::{Checksum, Checksums};
use weft_core::common::flavour::Flavour;
use weft_core::common::scn::LogPosition;
use weft_core::common::stop::StopCode;
use weft_core::outputs::archive::file::{ArchiveFile, ArchivePosition};
use weft_core::outputs::archive::listing::{Listing, ReaderBound};
use weft_core::outputs::serve::options::{ClientGtids, DumpOptions, MariaDbState};

use super::reader::{ArchiveReadError, ArchiveReader, ReadProgress};
use crate::ports::archive::Archive;
use crate::ports::{ArchivedChangeRange, EventStream, SourceError, StreamFrom};

/// The archived events of one server, as that server would send them. The stream ends with `Unreachable`
/// after the last one, and the caller must then ask the server for the rest.
struct ArchivedHistory {
    reader: ArchiveReader,
    server_id: u32,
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
    let events = Box::new(ArchivedHistory {
        reader: ArchiveReader::at(archive.clone(), terms, ReaderBound::Primary, file, position),
        server_id,
        checksums: Checksums::new(Checksum::None),
        sent: Events::default(),
        canonical: Events::default(),
    });
    Some(ArchivedChangeRange { events, end: end?, gtids: gtids.position().clone() })
}

impl ArchivedHistory {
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
                Ok(ReadProgress::CaughtUp | ReadProgress::Done) if self.sent.is_empty() => {
                    return Err(ended());
                }
                Ok(_) => {}
                Err(error @ ArchiveReadError::Dump(_)) => {
                    return Err(SourceError::Purged(StopCode::ArchiveUnusable.because(error.to_string())));
                }
                Err(error) => return Err(SourceError::Unreachable(error.to_string())),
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
    let all = |gtids| DumpOptions::all(String::new(), 0, gtids);
    let (terms, file, position) = match from {
        StreamFrom::Position { file: name, position } => {
            let (file, _) = listing.history().find(|(file, end)| {
                file.server.server_id == server_id && file.log_name == *name && position <= end
            })?;
            let place = ArchivePosition { number: file.number, position: *position };
            (Some(place) < listing.end()).then_some((all(ClientGtids::None), file, *position))?
        }
        StreamFrom::Gtid(gtids) if gtids.contains(listing.gtids.position()) => return None,
        StreamFrom::Gtid(gtids) => {
            let terms = all(match listing.newest()?.server.flavour {
                Flavour::MariaDb => {
                    ClientGtids::MariaDb(MariaDbState { position: gtids.clone(), ..MariaDbState::default() })
                }
                Flavour::MySql => ClientGtids::MySql(gtids.set().clone()),
            });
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
