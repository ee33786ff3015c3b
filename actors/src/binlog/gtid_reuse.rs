//! Before capture continues on another server, this module [checks](weft_core::capture::binlog::gtid_reuse) that the server
//! has not used a captured GTID for a different transaction.

use std::time::Duration;

use weft_core::capture::binlog::gtid_reuse::{ReuseCheck, ReuseFinding, is_blank, reuse_reason};
use weft_core::capture::binlog::primary::Candidate;
use weft_core::common::catalog::CatalogItem;
use weft_core::common::gtid::GtidPosition;
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableName;
use weft_core::common::transaction::Transaction;
use weft_core::common::unverified::{Doubt, DoubtCause};

use super::args::ReplicatorArgs;
use super::buffer_search::{first_from, last_before};
use super::error::CaptureError;
use crate::ports::{EventBuffer, SourceError, StreamFrom};

/// The server has the transactions, and needs only to scan one binlog file for them.
const READ_MAX: Duration = Duration::from_secs(60);
/// The most blank frames that are skipped. Heartbeats come between them, so there are far fewer in a row.
const BLANK_FRAMES_MAX: usize = 256;

/// `captured` are the GTIDs after which capture would continue, in this `epoch`. If a promoted server cannot be checked,
/// all tables of the instance are marked as unverified.
///
/// # Errors
/// The server has another transaction under one of them, or cannot be reached.
pub(super) async fn refuse_reused_gtids(
    args: &ReplicatorArgs,
    server: &Candidate,
    captured: &GtidPosition,
    epoch: u32,
) -> Result<(), CaptureError> {
    let newest = args.buffer.newest().filter(|newest| newest.epoch < epoch);
    let last = newest.and_then(|newest| frame_to_compare(args.buffer.as_ref(), newest));
    let is_promoted = last.as_ref().is_some_and(|last| last.header.server_id != server.server_id);
    let Some(check) = last.and_then(|last| ReuseCheck::new(&last, captured, captured_tables(args))) else {
        return Ok(());
    };
    let unchecked = match tokio::time::timeout(READ_MAX, read(args, server.server_id, check)).await {
        Ok(Ok(ReuseFinding::NotReused)) => return Ok(()),
        Ok(Ok(ReuseFinding::Reused(gtid))) => {
            return Err(CaptureError::Stopped(reuse_reason(&server.address, &gtid)));
        }
        Ok(Err(error @ SourceError::Unreachable(_))) => return Err(error.into()),
        // A replica that was set up from a recent dump has no binlog of the transaction.
        Ok(Err(SourceError::Purged(_) | SourceError::Refused(_))) => "its binlog does not go back that far",
        Err(_) => "the server did not send it in time",
    };
    tracing::info!(
        instance = args.instance,
        address = server.address,
        "the last captured transaction was not compared with the promoted server's, because {unchecked}"
    );
    if is_promoted {
        args.source.writer.mark_unverified(&Doubt::of_all(DoubtCause::HistoryUncertain)).await?;
    }
    Ok(())
}

/// The last frame that is not blank, or else the earliest one that was looked at.
fn frame_to_compare(buffer: &dyn EventBuffer, newest: Scn) -> Option<Transaction> {
    let previous = |frame: &Transaction| {
        let scn = Some(frame).filter(|frame| is_blank(frame))?.header.scn.transaction();
        let previous = last_before(buffer, |other| other.header.scn >= scn).ok()??;
        first_from(buffer, previous).filter(|_| previous.epoch == scn.epoch)
    };
    std::iter::successors(first_from(buffer, newest), previous).take(BLANK_FRAMES_MAX).last()
}

async fn read(
    args: &ReplicatorArgs,
    server_id: u32,
    mut check: ReuseCheck,
) -> Result<ReuseFinding, SourceError> {
    let mut stream = args.source.reader.stream(StreamFrom::Gtid(check.start().clone()), server_id).await?;
    loop {
        if let Some(finding) = stream.next().await?.iter().find_map(|event| check.push(event)) {
            return Ok(finding);
        }
    }
}

/// The tables that a channel replicates now, and that were captured before.
fn captured_tables(args: &ReplicatorArgs) -> Vec<TableName> {
    let catalog = args.buffer.catalog();
    let names = catalog.iter().filter_map(|entry| match &entry.what {
        CatalogItem::Table(table) => Some(&table.name),
        _ => None,
    });
    names.filter(|name| args.wanted.iter().any(|tables| tables.chooses(name))).cloned().collect()
}
