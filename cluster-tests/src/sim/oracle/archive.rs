//! Checks the binlog archive. A replica that reads a node's archive from its start must get all transactions
//! of the current primary, each once and in order, and none that a crash or a promotion has lost.

use std::sync::Arc;

use weft_actors::archive::reader::{ArchiveReader, ReadProgress};
use weft_actors::ports::archive::{Archive, WritableArchive};
use weft_core::capture::binlog::event::{EventHeader, EventType, HEADER_BYTES};
use weft_core::capture::binlog::event_batch::Events;
use weft_core::outputs::archive::listing::ReaderBound;
use weft_core::outputs::serve::options::{ClientGtids, DumpOptions};

use crate::sim::coverage::{Situation, saw_if};
use crate::sim::instance::ModelServer;
use crate::sim::services::archive_disk::{ArchiveDisk, ModelArchive};

/// Whether an archive can know which of its transactions the server has. It cannot if capture is stopped at a loss, or if
/// a promoted replica has other transactions under the GTIDs of lost ones.
pub fn can_follow(server: &ModelServer) -> bool {
    let binlog = &server.database.binlog;
    let are_gtids_reused =
        server.lost.iter().any(|lost| binlog.iter().any(|logged| logged.gtid == lost.gtid));
    !(server.is_set_back || (server.retired.is_some() && are_gtids_reused))
}

/// Describes how the archive differs from the events that the server has `logged`. It must have at least the first
/// `required` of them.
pub fn difference(disk: &ArchiveDisk, logged: &[Vec<u8>], required: usize) -> Option<String> {
    let archive = Arc::new(ModelArchive::new(disk.snapshot()));
    archive.load().expect("memory does not fail");
    let listing = archive.listing();
    let Some((first, _)) = listing.history().last() else { return Some("is empty".to_owned()) };
    let terms = DumpOptions::all(String::new(), first.start, ClientGtids::None);
    let mut reader = ArchiveReader::at(archive, terms, ReaderBound::All, first.clone(), first.start);
    let mut sent = Events::default();
    loop {
        match reader.read(&mut sent) {
            Ok(ReadProgress::More) => {}
            Ok(ReadProgress::CaughtUp | ReadProgress::Done) => break,
            Err(error) => return Some(format!("cannot be read: {error}")),
        }
    }
    let is_of_file =
        |kind| matches!(kind, EventType::Rotate | EventType::FormatDescription | EventType::GtidList);
    let read: Vec<_> = sent.iter().map(content).filter(|(kind, ..)| !is_of_file(*kind)).collect();
    if let Some(wrong) =
        (0..read.len()).find(|at| logged.get(*at).map(|event| content(event)) != Some(read[*at]))
    {
        return Some(format!("has {:?} as event {wrong}, which the server has not", read[wrong]));
    }
    if read.len() < required {
        return Some(format!("has only {} of {required} events", read.len()));
    }
    saw_if(listing.history().any(|(file, _)| file.had.is_some()), Situation::ArchiveSeamRead);
    None
}

/// Times and positions differ between servers.
fn content(event: &[u8]) -> (EventType, u32, &[u8]) {
    let header = EventHeader::parse(event).expect("an event has a header");
    (header.kind, header.server_id, &event[HEADER_BYTES..])
}
