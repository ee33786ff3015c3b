//! Prepares each start of capture. It restores the ledger, identifies the instance's current primary, and
//! finds the binlog position at which to resume. After a failover it starts a new epoch. The decision itself
//! is made in `weft-core`.

use std::sync::Arc;
use std::time::Duration;

use weft_core::capture::binlog::primary::{Candidate, LastCaptured};
use weft_core::capture::binlog::resume::{
    BufferedHistory, CaptureProgress, CapturedServer, ConnectedServer, NewestEpoch, Resume, captured_flavour,
    horizon_without_frames, resume, split_log_name, unnumbered_file,
};
use weft_core::capture::buffer::frame;
use weft_core::capture::pipeline::{ListedGtids, refuse_unlogged};
use weft_core::common::catalog::{CatalogEntry, CatalogId, CatalogItem};
use weft_core::common::gtid::{Gtid, GtidPosition};
use weft_core::common::scn::LogPosition;
use weft_core::common::scn::Scn;
use weft_core::common::stop::StopCode;

use super::args::{CapturePosition, ReplicatorArgs};
use super::channel_starts::{self, ChannelStarts};
use super::checkpoint::Checkpoints;
use super::dump_position::DumpPosition;
use super::error::CaptureError;
use super::gap;
use super::gtid_reuse::refuse_reused_gtids;
use super::lost_frames::{recover_ledger, report_lost_versions};
use super::pipe::add_to_catalog;
use super::roll_back::roll_back;
use super::table_name_case::name_case;
use crate::metrics;
use crate::ports::{CaptureStart, EpochStart, EventBuffer, SourceError, SourceIdentity, StreamFrom};

/// How long a server may take to list GTIDs that it has already sent in a dump.
const LISTED_WITHIN: Duration = Duration::from_secs(15);

/// Returns the position at which capture resumes.
///
/// # Errors
/// The source cannot be asked, or has lost transactions that were captured.
pub async fn find_place(args: &Arc<ReplicatorArgs>) -> Result<DumpPosition, CaptureError> {
    let reached = recover_ledger(args).await?;
    let reached = gap::resync_if_requested(args).await?.unwrap_or(reached);
    let last = CapturedServer::newest_of(&args.buffer.catalog())
        .map(|CapturedServer { server_id, .. }| LastCaptured { server_id, gtids: reached.gtids.clone() });
    let found = args.source.reader.identify(last.clone()).await?;
    check_filters(args).await?;
    let (start, places) = begin_history(args).await?;
    // A new history starts after the binlog end that was read above, so the end is read again.
    let identity = if start.new { args.source.reader.identify(last.clone()).await? } else { found };
    if args.buffer.newest().is_none() {
        forget_earlier_epochs(args, &start, &reached);
    }
    report_lost_versions(args).await?;
    let this = (args.clone(), start.clone());
    let captured = args.ledger.blocking(move || captured(&this.0, &this.1, reached)).await??;
    let (place, server) = choose_resume(args, &captured, &identity, last, &start).await?;
    if CapturedServer::newest_of(&args.buffer.catalog()).is_none_or(|known| known.epoch < server.epoch) {
        add_server(args.buffer.as_ref(), &server)?;
    }
    channel_starts::store(args, &identity, &place, places).await?;
    let newest = args.buffer.newest();
    let scn = newest.unwrap_or(captured.scn);
    if let Some(note) = args.feeds.note(&args.buffer.catalog()) {
        add_to_catalog(args.buffer.as_ref(), scn, note.for_formats(args.upgrade.formats()))?;
    }
    args.reached.update(|reached| *reached = CapturePosition { scn, gtids: place.gtids.clone() });
    if newest.is_none() {
        // Once the instance is in another epoch, only the checkpoint has the GTIDs from before the first
        // frame.
        let checkpoints = Checkpoints::of(args);
        args.ledger.blocking(move || checkpoints.write()).await??;
    }
    let position = LogPosition { log_index: place.log_index, log_pos: place.log_pos };
    args.ledger.follow(place.server_id, position);
    args.status_cell.update(|status| status.server_id = place.server_id);
    Ok(place)
}

/// Binlog filters are set when a server starts, so they are checked on each connection.
async fn check_filters(args: &ReplicatorArgs) -> Result<(), CaptureError> {
    let unlogged = args.source.metadata.unlogged_tables().await?;
    if unlogged.is_empty() {
        return Ok(());
    }
    let sent = if args.outgoing.is_empty() { &[][..] } else { &args.wanted };
    let sent = [sent, &args.feeds.tables()].concat();
    match refuse_unlogged(&args.instance, &unlogged, &sent, name_case(args).await?) {
        Some(reason) => Err(CaptureError::Stopped(reason)),
        None => Ok(()),
    }
}

/// Decides on which server and at which position capture resumes, and makes the necessary preparations.
async fn choose_resume(
    args: &Arc<ReplicatorArgs>,
    captured: &CaptureProgress,
    identity: &SourceIdentity,
    last: Option<LastCaptured>,
    stored: &CaptureStart,
) -> Result<(DumpPosition, CapturedServer), CaptureError> {
    let answering = answering(args, identity).await?;
    match resume(captured, &answering) {
        Resume::Stop(reason) => Err(CaptureError::Stopped(reason)),
        Resume::Lost { reason, certain } => {
            if certain || is_lost_still(args, captured, last).await? {
                args.remember_loss(captured.server.epoch)?;
            }
            Err(CaptureError::Stopped(reason))
        }
        Resume::BeforeGap(reason) => Err(SourceError::Purged(reason).into()),
        Resume::SetBack { to, reason } => {
            let this = args.clone();
            let has_versions = args.ledger.blocking(move || roll_back(&this, &to)).await??;
            Err(CaptureError::Overtaken(if has_versions {
                reason
            } else {
                StopCode::VersionsDropped.because(reason.text).and(
                    "The event buffer does not reach back that far, so the node has dropped its row \
                     versions, and the tables will be compared",
                )
            }))
        }
        Resume::At { file, position } => {
            let place = DumpPosition {
                from: StreamFrom::Position { file, position },
                epoch: captured.scn.epoch,
                server_id: captured.server.server_id,
                log_index: captured.scn.log_index,
                log_pos: captured.scn.log_pos,
                gtids: captured.gtids.clone(),
                listed: ListedGtids::of(&answering),
            };
            Ok((place, captured.server.clone()))
        }
        Resume::After { gtids, epoch, log_base } => {
            refuse_reused_gtids(args, &identity.server, &gtids, epoch).await?;
            let server_id = identity.server.server_id;
            let server = CapturedServer { epoch, server_id, log_base };
            if epoch > stored.epoch {
                save_before_epoch(args, CapturePosition { scn: captured.scn, gtids: gtids.clone() }).await?;
                begin_epoch(args, &server, identity, &gtids, stored).await?;
            }
            let from = StreamFrom::Gtid(gtids.clone());
            Ok((
                DumpPosition { from, epoch, server_id, log_index: 0, log_pos: 0, gtids, listed: None },
                server,
            ))
        }
    }
}

async fn answering(
    args: &ReplicatorArgs,
    identity: &SourceIdentity,
) -> Result<ConnectedServer, CaptureError> {
    let SourceIdentity { server, file, position, .. } = identity.clone();
    let files = args.source.reader.files().await?;
    let ends = if files.server_id == server.server_id { files.ends } else { Vec::new() };
    Ok(ConnectedServer { server, file, position, ends })
}

/// Waits for a while, and then checks whether the server still lacks the transactions.
async fn is_lost_still(
    args: &ReplicatorArgs,
    captured: &CaptureProgress,
    last: Option<LastCaptured>,
) -> Result<bool, CaptureError> {
    tokio::time::sleep(LISTED_WITHIN).await;
    let again = args.source.reader.identify(last).await?;
    Ok(matches!(resume(captured, &answering(args, &again).await?), Resume::Lost { .. }))
}

/// Returns the stored start of the instance's history. The first time, it stores the oldest of the channels'
/// configured starts.
async fn begin_history(args: &ReplicatorArgs) -> Result<(CaptureStart, ChannelStarts), CaptureError> {
    if let Some(start) = args.source.writer.history().await? {
        return Ok((start, ChannelStarts::new()));
    }
    let places = channel_starts::find_all(args).await?;
    Ok((args.source.writer.begin(channel_starts::oldest(&places)).await?, places))
}

/// Only the checkpoint has the GTIDs that produced no frame, and the position of an empty buffer. Without it,
/// a node that is killed just after starting an epoch would conclude that it had missed the previous one.
async fn save_before_epoch(args: &Arc<ReplicatorArgs>, place: CapturePosition) -> Result<(), CaptureError> {
    if args.buffer.newest().is_none() {
        args.reached.set(place);
    }
    let checkpoints = Checkpoints::of(args);
    args.ledger.blocking(move || checkpoints.write()).await??;
    Ok(())
}

/// Starts a new epoch, because capture moves to another server or must read transactions from before an epoch
/// that this node missed. The epoch is stored in the instance first. A node that crashes now then finds the
/// same epoch again, and a node that has lost its data directory starts there instead of in an older server's
/// files.
async fn begin_epoch(
    args: &ReplicatorArgs,
    server: &CapturedServer,
    identity: &SourceIdentity,
    gtids: &GtidPosition,
    before: &CaptureStart,
) -> Result<(), CaptureError> {
    let CapturedServer { epoch, server_id, log_base } = server.clone();
    let Candidate { address, .. } = &identity.server;
    tracing::warn!(
        instance = args.instance, epoch, server_id, address, %gtids, "capture continues by GTID in a new epoch"
    );
    let start = EpochStart {
        epoch,
        server_id,
        log_base,
        at: LogPosition::default(),
        gtid: gtids.clone(),
        versions_to: args.versions_to(),
        earlier: before.epochs(),
    };
    args.source.writer.begin_epoch(start).await?;
    metrics::BINLOG_SOURCE_SWITCHES.counter(&[("database", &args.instance)]).increment(1);
    Ok(())
}

fn forget_earlier_epochs(args: &ReplicatorArgs, start: &CaptureStart, reached: &CapturePosition) {
    let gtids = (reached.scn > Scn::ZERO).then_some(&reached.gtids);
    if let Some(horizon) = horizon_without_frames(&start.gtid, start.versions_to, gtids) {
        args.ledger.unreported_loss.set(Some(reached.scn));
        args.ledger.write(|ledger| {
            ledger.raise_horizon(horizon);
            // The node also no longer knows whether a gap ended at the start of the epoch, or when.
            ledger.note_gap_end(args.clock.now());
        });
    }
}

/// Returns how far capture has come: the end of the buffer, or else the start of the instance's history. It
/// reads files.
fn captured(
    args: &ReplicatorArgs,
    start: &CaptureStart,
    reached: CapturePosition,
) -> Result<CaptureProgress, CaptureError> {
    let (log_base, log_index) =
        split_log_name(&start.file).ok_or_else(|| CaptureError::Stopped(unnumbered_file(&start.file)))?;
    let (epoch, server_id) = (start.epoch, start.server_id);
    let begun = NewestEpoch {
        server: CapturedServer { epoch, server_id, log_base: log_base.to_owned() },
        scn: Scn::of_transaction(epoch, log_index, start.position),
        gtids: start.gtid.clone(),
        earlier: start.earlier.clone(),
    };
    let buffer = args.buffer.as_ref();
    buffer.begin(begun.scn)?;
    let catalog = buffer.catalog();
    let held = match buffer.newest() {
        Some(scn) => {
            let newest = if scn.epoch < epoch { newest_gtid(buffer, scn)? } else { None };
            Some(BufferedHistory {
                scn,
                server: CapturedServer::newest_of(&catalog),
                gtids: reached.gtids,
                newest,
            })
        }
        None => None,
    };
    let captured = CaptureProgress::new(begun, held, captured_flavour(&catalog));
    let lost = args.store.log_files()?.lost() == Some(captured.server.epoch);
    Ok(CaptureProgress { lost, ..captured })
}

/// Returns the GTID of the buffer's last transaction, which ends at `newest`, if it has one. It reads all
/// buffered frames of that binlog file.
fn newest_gtid(buffer: &dyn EventBuffer, newest: Scn) -> Result<Option<Gtid>, CaptureError> {
    let file = Scn::of_transaction(newest.epoch, newest.log_index, 0);
    let mut reader = buffer.reader(buffer.oldest().map_or(file, |oldest| oldest.max(file)))?;
    let mut gtid = None;
    while let Some(frame) = reader.next()? {
        gtid = frame::decode(&frame)?.header.gtid;
    }
    Ok(gtid)
}

fn add_server(buffer: &dyn EventBuffer, server: &CapturedServer) -> Result<(), CaptureError> {
    let id = CatalogId(buffer.catalog().len() as u32);
    let began = Scn::of_transaction(server.epoch, 0, 0);
    let what = CatalogItem::Server { server_id: server.server_id, log_base: server.log_base.clone() };
    Ok(buffer.add_catalog(CatalogEntry { id, began, what })?)
}

#[cfg(test)]
mod tests {
    use weft_core::capture::ledger::LedgerView;
    use weft_core::common::time::Micros;

    use super::*;
    use crate::testing::buffer::ModelBuffer;
    use crate::testing::site::SiteNode;
    use crate::testing::store::ModelStore;

    /// The node once forgot all earlier versions, and gave new versions to changes that other sites had
    /// already received.
    #[tokio::test(start_paused = true)]
    async fn an_empty_node_that_is_killed_as_it_begins_an_epoch_has_missed_nothing() {
        let (buffer, store) = (ModelBuffer::default(), ModelStore::default());
        let process = || SiteNode::start("a", Arc::new(buffer.clone()), store.clone()).args;
        let (scn, gtids) = (Scn::of_transaction(1, 41, 4), GtidPosition::default());
        let first = process();
        first.buffer.begin(scn).expect("memory takes it");
        save_before_epoch(&first, CapturePosition { scn, gtids: gtids.clone() })
            .await
            .expect("memory takes it");

        let second = process();
        let reached = recover_ledger(&second).await.expect("what is held is sound");
        let (file, versions_to) = ("db.000000".to_owned(), Micros::from_secs(500));
        let start = CaptureStart {
            epoch: 2,
            server_id: 2,
            file,
            position: 0,
            gtid: gtids,
            versions_to,
            earlier: Default::default(),
            new: false,
        };
        forget_earlier_epochs(&second, &start, &reached);
        assert_eq!(second.ledger.read().horizon(), Micros::ZERO);
    }
}
