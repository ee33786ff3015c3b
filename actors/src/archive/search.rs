//! Searches that scan the transactions of an archived binlog file: for the GTIDs at a position, and for the
//! position at which a server's history diverges from the archive.

use weft_core::capture::binlog::primary::Candidate;
use weft_core::common::gtid::{Gtid, GtidPosition, GtidState};
use weft_core::outputs::archive::file::{ArchiveFile, ArchivePosition};
use weft_core::outputs::archive::scan::{CompleteEnd, FileScanner, ScannedTransaction};

use super::pieces::FilePieces;
use crate::ports::StoreError;
use crate::ports::archive::Archive;

/// Scans a file up to `end`, or up to the first transaction for which `passes` is false. Returns where the
/// last complete transaction before that ends.
///
/// # Errors
/// This function and the others fail if the file cannot be read.
pub async fn scan(
    archive: &dyn Archive,
    file: &ArchiveFile,
    end: u64,
    mut passes: impl FnMut(&ScannedTransaction) -> bool,
) -> Result<CompleteEnd, StoreError> {
    let (mut pieces, mut scanner) = (FilePieces::open(archive, file.number)?, FileScanner::new(file));
    let damaged = |error: weft_core::capture::binlog::format::EventError| StoreError {
        path: file.name(),
        cause: error.to_string(),
    };
    while scanner.fed() < end
        && scanner.feed_while(pieces.read(scanner.fed(), end)?, &mut passes).map_err(damaged)?
    {
        tokio::task::yield_now().await;
    }
    Ok(scanner.whole().clone())
}

/// Returns the GTIDs before a position, or `None` if the archive does not have that position.
pub async fn gtids_at(
    archive: &dyn Archive,
    name: &str,
    position: u64,
) -> Result<Option<GtidPosition>, StoreError> {
    let found = archive.listing().named(name, position).ok().map(|(file, _)| file.clone());
    let Some(file) = found.filter(|file| position >= file.start) else { return Ok(None) };
    Ok(Some(scan(archive, &file, position, |_| true).await?.gtids.position().clone()))
}

/// Returns the position up to which the server has the archive's history, and the GTIDs there. Returns `None`
/// if the server lacks even the start.
pub async fn divergence_point(
    archive: &dyn Archive,
    server: &Candidate,
) -> Result<Option<(ArchivePosition, GtidState)>, StoreError> {
    let holds = |gtids: &GtidState| gtids.position().is_empty() || server.holds(gtids.position());
    let last = {
        let listing = archive.listing();
        if holds(&listing.gtids) {
            return Ok(listing.end().map(|end| (end, listing.gtids.clone())));
        }
        listing.history().find(|(file, _)| holds(&file.before)).map(|(file, end)| (file.clone(), end))
    };
    let Some((file, end)) = last else { return Ok(None) };
    let has = |gtid: &Gtid| {
        let mut alone = GtidPosition::default();
        alone.advance(gtid);
        server.holds(&alone)
    };
    let whole = scan(archive, &file, end, |transaction| transaction.gtid.as_ref().is_some_and(has)).await?;
    Ok(Some((ArchivePosition { number: file.number, position: whole.position }, whole.gtids)))
}
