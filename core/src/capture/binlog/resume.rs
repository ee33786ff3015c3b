//! Decides where capture resumes after a restart or a lost connection. It compares what was captured with the
//! server that now answers at the instance's address. The result is a file position, a GTID position in a new
//! epoch, or a stop because transactions were lost.

use std::borrow::Borrow;

use super::epochs::{EarlierEpochs, EpochBoundary};
use super::format::Format;
use super::primary::{Candidate, LastCaptured};
use crate::common::catalog::{CatalogEntry, CatalogItem};
use crate::common::flavour::Flavour;
use crate::common::gtid::{Gtid, GtidPosition};
use crate::common::scn::{LogPosition, Scn};
use crate::common::stop::{Reason, StopCode};
use crate::common::time::Micros;

/// The server that an epoch is captured from.
#[derive(Debug, Clone, PartialEq)]
pub struct CapturedServer {
    pub epoch: u32,
    pub server_id: u32,
    /// Names of binlog files without the number: `binlog` for `binlog.000007`.
    pub log_base: String,
}

impl CapturedServer {
    /// The last server in the catalog, if there is one.
    pub fn newest_of(catalog: &[impl Borrow<CatalogEntry>]) -> Option<CapturedServer> {
        CapturedServer::all_of(catalog).next()
    }

    /// All servers in the catalog, newest first.
    pub fn all_of(catalog: &[impl Borrow<CatalogEntry>]) -> impl Iterator<Item = CapturedServer> {
        catalog.iter().rev().map(Borrow::borrow).filter_map(|entry| match &entry.what {
            CatalogItem::Server { server_id, log_base } => Some(CapturedServer {
                epoch: entry.began.epoch,
                server_id: *server_id,
                log_base: log_base.clone(),
            }),
            _ => None,
        })
    }

    /// The file and position from which the history after this SCN can be read again. Returns `None` if it
    /// was captured from an earlier server of the instance, whose positions no longer apply.
    pub fn place_after(&self, after: Scn) -> Option<(String, u64)> {
        (after.epoch == self.epoch && after.log_index > 0)
            .then(|| (log_name(&self.log_base, after.log_index), after.log_pos))
    }

    /// Whether this is the server that now answers, and its files, which end at `ends`, contain the SCN.
    pub fn still_has(&self, scn: Scn, connected: u32, ends: &[LogPosition]) -> bool {
        let reaches = |end: &LogPosition| end.log_index == scn.log_index && end.log_pos >= scn.log_pos;
        (self.server_id, self.epoch) == (connected, scn.epoch) && ends.iter().any(reaches)
    }
}

/// Where the newest epoch of an instance begins, as recorded in the instance itself.
#[derive(Debug, Clone, PartialEq)]
pub struct NewestEpoch {
    pub server: CapturedServer,
    /// A file number of 0 means that the epoch begins after `gtids`, wherever that is in the files.
    pub scn: Scn,
    pub gtids: GtidPosition,
    pub earlier: EarlierEpochs,
}

/// What a node holds of an instance's history.
#[derive(Debug, Clone, PartialEq)]
pub struct BufferedHistory {
    /// End of the newest transaction that the buffer holds.
    pub scn: Scn,
    /// The server from which the node last captured, or `None` if its catalog has no server.
    pub server: Option<CapturedServer>,
    /// The GTIDs up to `scn`, and those of later transactions that left no frame.
    pub gtids: GtidPosition,
    /// The GTID of the newest transaction in the buffer, if it has one.
    pub newest: Option<Gtid>,
}

impl BufferedHistory {
    /// The newest epoch that this history was continued in, even if nothing was captured there.
    fn epoch(&self) -> u32 {
        self.server.as_ref().map_or(0, |known| known.epoch).max(self.scn.epoch)
    }

    /// Whether the buffer has transactions that a reader in this later epoch may still lack.
    fn is_beyond(&self, later: &EpochBoundary) -> bool {
        // A node with only a copied ledger has no frame to show this, just the versions of everything before
        // the copy.
        let missed_it = self.server.as_ref().is_none_or(|known| known.epoch < later.epoch);
        let by_copy = missed_it && !later.gtids.contains(&self.gtids);
        self.newest.as_ref().map_or(by_copy, |newest| !later.gtids.has(newest))
    }
}

/// What was captured so far.
#[derive(Debug, Clone, PartialEq)]
pub struct CaptureProgress {
    /// The end of the newest transaction in the buffer, or the start of the history. If nothing was captured
    /// from `server` yet, it has an older epoch or the file number 0, and only `gtids` give the position.
    pub scn: Scn,
    /// The server from which capture last ran, on this or another node.
    pub server: CapturedServer,
    /// GTIDs up to `scn`.
    pub gtids: GtidPosition,
    /// The GTIDs that were captured before the epoch of `server` began, possibly by another node that was
    /// further ahead.
    pub begun: GtidPosition,
    /// Among the epochs after the buffer's, the one that began furthest before the buffer's end.
    pub overtaken_by: Option<EpochBoundary>,
    /// An epoch after the buffer's that began with a resynchronization after a gap.
    pub gap_end: Option<u32>,
    /// An epoch that this node missed and whose beginning the instance does not record.
    pub unrecorded: Option<u32>,
    /// The flavour of the captured server, or `None` if nothing was captured yet.
    pub flavour: Option<Flavour>,
    /// Whether the server was found to lack captured transactions.
    pub lost: bool,
}

impl CaptureProgress {
    /// Combines the node's buffer with the instance's record. A node that was down while capture moved to
    /// another server does not know the later epochs.
    pub fn new(
        begun: NewestEpoch,
        held: Option<BufferedHistory>,
        flavour: Option<Flavour>,
    ) -> CaptureProgress {
        let NewestEpoch { server, scn: beginning, gtids: start, earlier } = begun;
        let newest = EpochBoundary {
            epoch: server.epoch,
            starts_at_position: beginning.log_index > 0,
            gtids: start.clone(),
        };
        let is_later = |one: &&EpochBoundary| held.as_ref().is_some_and(|held| held.scn.epoch < one.epoch);
        let later = || earlier.iter().chain([&newest]).filter(is_later);
        let gap_end = later().find(|one| one.starts_at_position).map(|one| one.epoch);
        let overtaken_by = later()
            .filter(|one| held.as_ref().is_some_and(|held| held.is_beyond(one)))
            .reduce(|first, one| if first.gtids.contains(&one.gtids) { one } else { first })
            .cloned();
        let unrecorded = held.as_ref().and_then(|held| earlier.first_missing(held.epoch(), server.epoch));
        let (scn, server, gtids) = match held {
            None => (beginning, server, start.clone()),
            Some(BufferedHistory { scn, gtids, .. }) if scn.epoch < server.epoch => (scn, server, gtids),
            Some(BufferedHistory { scn, server: known, gtids, .. }) => {
                // Add the GTIDs from before the epoch, in case the checkpoint that had them was lost.
                let mut all = if scn.epoch == server.epoch { start.clone() } else { GtidPosition::default() };
                all.follow(&gtids);
                (scn, known.unwrap_or(server), all)
            }
        };
        CaptureProgress {
            scn,
            server,
            gtids,
            begun: start,
            overtaken_by,
            gap_end,
            unrecorded,
            flavour,
            lost: false,
        }
    }
}

/// The horizon for a node that holds no frames, before which it cannot know any versions. The instance's
/// newest epoch began after the GTIDs `begun`, when versions had reached `versions_to`. A node that had
/// `reached` those GTIDs needs no horizon, even if they left no frame.
pub fn horizon_without_frames(
    begun: &GtidPosition,
    versions_to: Micros,
    reached: Option<&GtidPosition>,
) -> Option<Micros> {
    let had_come = reached.is_some_and(|reached| reached.contains(begun));
    (versions_to > Micros::ZERO && !had_come).then(|| versions_to.plus(1))
}

/// The server that now answers at the instance's address.
#[derive(Debug, Clone, PartialEq)]
pub struct ConnectedServer {
    pub server: Candidate,
    /// Binlog file being written, and the position in it.
    pub file: String,
    pub position: u64,
    /// Where each of its binlog files ends, oldest first, or empty if that is unknown. This is queried after
    /// the other fields.
    pub ends: Vec<LogPosition>,
}

/// How capture resumes.
#[derive(Debug, Clone, PartialEq)]
pub enum Resume {
    /// Resume on the same server, at this position of its binlog.
    At { file: String, position: u64 },
    /// Resume after these GTIDs, in this epoch. This applies to another server that has everything that was
    /// captured. It also applies to the same server if the position's file was purged, or if nothing was
    /// captured since the switch to it.
    After { gtids: GtidPosition, epoch: u32, log_base: String },
    /// The buffer is no longer a prefix of the instance's history, because another node continued from an
    /// earlier position. The node must be rewound `to` that position, or rereading those transactions would
    /// give them other versions.
    SetBack { to: GtidPosition, reason: Reason },
    /// The buffer ends before an epoch whose start is not recorded, or before a gap that another process has
    /// skipped. Its GTIDs may identify other transactions by now, which would hide the gap. Only a node with
    /// the new history, or an operator, can continue.
    BeforeGap(Reason),
    /// Changes were lost, and an operator must intervene.
    Stop(Reason),
    /// The captured server itself lost changes. This must be remembered, because nothing shows it once the
    /// server has written as much again.
    ///
    /// If the loss is not `certain`, it is checked again after a while. MySQL lists a GTID only at the
    /// commit, which can be long after a dump received it if the server waits for a semi-synchronous replica.
    Lost { reason: Reason, certain: bool },
}

/// The flavour of the server that wrote what was captured last; None: nothing was captured yet.
pub fn captured_flavour(catalog: &[impl Borrow<CatalogEntry>]) -> Option<Flavour> {
    catalog.iter().rev().map(Borrow::borrow).find_map(|entry| match &entry.what {
        CatalogItem::Format(event) => Format::parse(event).ok().map(|format| format.flavour),
        _ => None,
    })
}

/// Decides how capture resumes.
pub fn resume(captured: &CaptureProgress, connected: &ConnectedServer) -> Resume {
    match resume_by_server_state(captured, connected) {
        Resume::At { .. } | Resume::After { .. }
            if captured.lost && connected.server.server_id == captured.server.server_id =>
        {
            let reason = StopCode::TransactionsLost.because(format!(
                "{} was found earlier to lack transactions that had been captured, and has written others \
                 since. The server has lost its last transactions or was replaced, or its binlog was \
                 reset. Promote a server that has them, or resynchronize",
                connected.server.address
            ));
            Resume::Lost { reason, certain: true }
        }
        Resume::Lost { reason, certain } => Resume::Lost { reason, certain: certain || captured.lost },
        otherwise => otherwise,
    }
}

fn resume_by_server_state(captured: &CaptureProgress, connected: &ConnectedServer) -> Resume {
    if let Some(epoch) = captured.gap_end {
        return Resume::BeforeGap(StopCode::ChangesLost.because(format!(
            "capture was restarted after lost changes in epoch {epoch}, but this node has only the history \
             from before them"
        )));
    }
    // A reader in that epoch may lack transactions that this node holds under an older one, and would never get them.
    if let Some(epoch) = captured.unrecorded {
        return Resume::BeforeGap(StopCode::ChangesLost.because(format!(
            "this node missed the switch of primaries that began epoch {epoch}, and weft.capture does not \
             record where that epoch began, so readers could miss changes. Start a node of this site that \
             has the newer history, or resynchronize"
        )));
    }
    if let Some(flavour) = captured.flavour.filter(|flavour| *flavour != connected.server.flavour) {
        return Resume::Stop(StopCode::TransactionsLost.because(format!(
            "{} is a {} server, but the captured transactions are from {flavour}, and neither can read the \
             other's GTIDs. Point the instance back to its former server, or resynchronize",
            connected.server.address, connected.server.flavour
        )));
    }
    let Some((log_base, log_index)) = split_log_name(&connected.file) else {
        return Resume::Stop(unnumbered_file(&connected.file));
    };
    // The server has changed, or this node has captured nothing since the switch to it. `scn` is then not a
    // position in this server's files.
    if connected.server.server_id != captured.server.server_id
        || captured.scn.epoch < captured.server.epoch
        || captured.scn.log_index == 0
    {
        return by_gtid(captured, &connected.server, log_base);
    }
    let gtids = &connected.server.gtids;
    if (log_index, connected.position) < (captured.scn.log_index, captured.scn.log_pos) {
        let reason = StopCode::TransactionsLost.because(format!(
            "the binlog ends at {}:{}, but SCN {} was already captured. The server has lost its last \
             transactions, or its binlog was reset",
            connected.file, connected.position, captured.scn
        ));
        return Resume::Lost { reason, certain: true };
    }
    // After a crash, the server continues in a new file and reuses the GTIDs that it lost. Only the length of
    // the old file shows that, and only until it is purged. A file that cannot be opened is listed with
    // size 0.
    let is_cut = |end: &&LogPosition| {
        end.log_index == captured.scn.log_index
            && end.log_index < log_index
            && (1..captured.scn.log_pos).contains(&end.log_pos)
    };
    if let Some(end) = connected.ends.iter().find(is_cut) {
        let reason = StopCode::TransactionsLost.because(format!(
            "the binlog file {} ends at {}, but SCN {} was already captured. The server has lost its last \
             transactions. Promote a server that has them, or resynchronize",
            log_name(log_base, end.log_index),
            end.log_pos,
            captured.scn
        ));
        return Resume::Lost { reason, certain: true };
    }
    // A binlog that was reset begins again at its first file, and after a while it is longer than what was
    // captured; its GTIDs begin again too.
    if !gtids.can_follow(&captured.gtids) {
        let reason = StopCode::TransactionsLost.because(format!(
            "the server's GTIDs '{}' do not contain the captured GTIDs '{}'. Its binlog was reset, or it \
             was restored to an older state",
            gtids, captured.gtids
        ));
        return Resume::Lost { reason, certain: lists_gtids_immediately(&connected.server) };
    }
    // The purged files may have been captured completely. The GTIDs decide that, because the server refuses
    // the dump if any are missing.
    let is_purged = connected.ends.first().is_some_and(|oldest| oldest.log_index > captured.scn.log_index);
    if is_purged && !captured.gtids.is_empty() {
        let (gtids, epoch) = (captured.gtids.clone(), captured.server.epoch);
        return Resume::After { gtids, epoch, log_base: log_base.to_owned() };
    }
    Resume::At { file: log_name(log_base, captured.scn.log_index), position: captured.scn.log_pos }
}

/// Resumes on a server with different binlog files, where only GTIDs identify the position.
fn by_gtid(captured: &CaptureProgress, connected: &Candidate, log_base: &str) -> Resume {
    let is_server = connected.server_id == captured.server.server_id;
    if !connected.holds(&captured.gtids) {
        let last = LastCaptured { server_id: captured.server.server_id, gtids: captured.gtids.clone() };
        let reason = connected.lost(&last);
        return match is_server {
            true => Resume::Lost { reason, certain: lists_gtids_immediately(connected) },
            false => Resume::Stop(reason),
        };
    }
    if let Some(EpochBoundary { epoch, gtids, .. }) = &captured.overtaken_by {
        let reason = StopCode::HistoryReread.because(format!(
            "another node continued capture in epoch {epoch} from the GTIDs '{gtids}', which is before the \
             end of this node's event buffer. This node reads the transactions after them again"
        ));
        return Resume::SetBack { to: gtids.clone(), reason };
    }
    // Transactions that this node lacks from before the epoch need a new epoch. Otherwise readers that are
    // already in this epoch would never see them.
    let continues = is_server && captured.gtids.contains(&captured.begun);
    let epoch = captured.server.epoch + u32::from(!continues);
    Resume::After { gtids: captured.gtids.clone(), epoch, log_base: log_base.to_owned() }
}

/// Whether the server lists a GTID no later than its dumps send it.
fn lists_gtids_immediately(server: &Candidate) -> bool {
    server.flavour == Flavour::MariaDb
}

/// Base and number of a binlog file's name: `binlog.000007` is (`binlog`, 7).
pub fn split_log_name(name: &str) -> Option<(&str, u32)> {
    let (base, number) = name.rsplit_once('.')?;
    Some((base, number.parse().ok()?))
}

/// Why a binlog file that [`split_log_name`] cannot take apart is not captured.
pub fn unnumbered_file(name: &str) -> Reason {
    StopCode::ServerSetting.because(format!(
        "the name of the binlog file '{name}' does not end in a number. Restart the server with a log_bin \
         name that has no dots"
    ))
}

/// The inverse of [`split_log_name`], with the six digits that servers write.
pub fn log_name(base: &str, index: u32) -> String {
    format!("{base}.{index:06}")
}

#[cfg(test)]
#[path = "resume_tests.rs"]
mod tests;
