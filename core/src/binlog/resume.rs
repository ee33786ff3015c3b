//! Where capture goes on after a start or a lost connection: a pure decision over what was captured
//! and who answers behind the address now.

use std::borrow::Borrow;

use super::epochs::{Beginning, EarlierEpochs};
use super::format::Format;
use super::primary::{Candidate, LastCaptured};
use crate::catalog::{CatalogEntry, CatalogItem};
use crate::flavour::Flavour;
use crate::gtid::{Gtid, GtidPosition};
use crate::scn::{LogPosition, Scn};
use crate::stop::{Reason, StopCode};
use crate::time::Micros;

/// The server that an epoch is captured from.
#[derive(Debug, Clone, PartialEq)]
pub struct CapturedServer {
    pub epoch: u32,
    pub server_id: u32,
    /// Names of binlog files without the number: `binlog` for `binlog.000007`.
    pub log_base: String,
}

impl CapturedServer {
    /// The one that the schema history names last; None: it names none yet.
    pub fn newest_of(catalog: &[impl Borrow<CatalogEntry>]) -> Option<CapturedServer> {
        CapturedServer::all_of(catalog).next()
    }

    /// All that it names, the newest first.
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

    /// File and position from which the history after this SCN can be read again; None: it was captured
    /// from an older server of the instance, whose positions say nothing any more.
    pub fn place_after(&self, after: Scn) -> Option<(String, u64)> {
        (after.epoch == self.epoch && after.log_index > 0)
            .then(|| (log_name(&self.log_base, after.log_index), after.log_pos))
    }

    /// Whether it is the server that answers, and its files, which end at `ends`, have this place.
    pub fn still_has(&self, scn: Scn, answering: u32, ends: &[LogPosition]) -> bool {
        let reaches = |end: &LogPosition| end.log_index == scn.log_index && end.log_pos >= scn.log_pos;
        (self.server_id, self.epoch) == (answering, scn.epoch) && ends.iter().any(reaches)
    }
}

/// Where the newest epoch of an instance's history begins: what the instance itself says.
#[derive(Debug, Clone, PartialEq)]
pub struct Begun {
    pub server: CapturedServer,
    /// File number 0: after `gtids`, wherever that is in the files.
    pub scn: Scn,
    pub gtids: GtidPosition,
    pub earlier: EarlierEpochs,
}

/// What a node holds of an instance's history.
#[derive(Debug, Clone, PartialEq)]
pub struct BufferedHistory {
    /// End of the newest transaction that the buffer holds.
    pub scn: Scn,
    /// Whom the node went on from last; None: its schema history names nobody.
    pub server: Option<CapturedServer>,
    /// GTIDs up to `scn`, and of what passed since without a frame.
    pub gtids: GtidPosition,
    /// Of the newest transaction in the buffer, if it has one.
    pub newest: Option<Gtid>,
}

impl BufferedHistory {
    /// The newest epoch that this history was continued in, even if nothing was captured there.
    fn epoch(&self) -> u32 {
        self.server.as_ref().map_or(0, |known| known.epoch).max(self.scn.epoch)
    }

    /// Whether it has something that a reader in this later epoch may have yet to get.
    fn is_beyond(&self, later: &Beginning) -> bool {
        // A first copy has no frame that would tell, only the versions of all before it.
        let missed_it = self.server.as_ref().is_none_or(|known| known.epoch < later.epoch);
        let by_copy = missed_it && !later.gtids.contains(&self.gtids);
        self.newest.as_ref().map_or(by_copy, |newest| !later.gtids.has(newest))
    }
}

/// What was captured so far.
#[derive(Debug, Clone, PartialEq)]
pub struct CaptureProgress {
    /// End of the newest transaction that the buffer holds, or where history begins. Of an older epoch
    /// than the server's where nothing of that server was captured yet, or with file number 0: only `gtids` say where it begins.
    pub scn: Scn,
    /// Whom capture went on from last, here or at another node.
    pub server: CapturedServer,
    /// GTIDs up to `scn`.
    pub gtids: GtidPosition,
    /// What was captured before the epoch of `server` began: by another node, maybe, that had come further.
    pub begun: GtidPosition,
    /// Of the epochs behind the buffer's, the one that began furthest before its end.
    pub overtaken_by: Option<Beginning>,
    /// An epoch behind the buffer's that was begun anew behind a gap.
    pub gap_end: Option<u32>,
    /// An epoch that this node missed and whose beginning the instance does not record.
    pub unrecorded: Option<u32>,
    /// Of the server's kind; None: nothing was captured yet.
    pub flavour: Option<Flavour>,
    /// The server was seen to lack some of it.
    pub lost: bool,
}

impl CaptureProgress {
    /// Puts together what the node holds and what the instance says. A node that was away while capture moved
    /// to another server knows nothing of the epochs since.
    pub fn new(begun: Begun, held: Option<BufferedHistory>, flavour: Option<Flavour>) -> CaptureProgress {
        let Begun { server, scn: beginning, gtids: start, earlier } = begun;
        let newest =
            Beginning { epoch: server.epoch, is_anew: beginning.log_index > 0, gtids: start.clone() };
        let is_later = |one: &&Beginning| held.as_ref().is_some_and(|held| held.scn.epoch < one.epoch);
        let later = || earlier.iter().chain([&newest]).filter(is_later);
        let gap_end = later().find(|one| one.is_anew).map(|one| one.epoch);
        let overtaken_by = later()
            .filter(|one| held.as_ref().is_some_and(|held| held.is_beyond(one)))
            .reduce(|first, one| if first.gtids.contains(&one.gtids) { one } else { first })
            .cloned();
        let unrecorded = held.as_ref().and_then(|held| earlier.first_missing(held.epoch(), server.epoch));
        let (scn, server, gtids) = match held {
            None => (beginning, server, start.clone()),
            Some(BufferedHistory { scn, gtids, .. }) if scn.epoch < server.epoch => (scn, server, gtids),
            Some(BufferedHistory { scn, server: known, gtids, .. }) => {
                // What the checkpoint does not say any more, if it was lost.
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

/// Before when a node that holds no frame cannot know versions. Its instance's newest epoch began behind `begun`, when they had come
/// to `versions_to`. A node that had `reached` that place knows them, also if none of that left a frame.
pub fn horizon_without_frames(
    begun: &GtidPosition,
    versions_to: Micros,
    reached: Option<&GtidPosition>,
) -> Option<Micros> {
    let had_come = reached.is_some_and(|reached| reached.contains(begun));
    (versions_to > Micros::ZERO && !had_come).then(|| versions_to.plus(1))
}

/// Who answers now.
#[derive(Debug, Clone, PartialEq)]
pub struct Answering {
    pub server: Candidate,
    /// Binlog file being written, and the position in it.
    pub file: String,
    pub position: u64,
    /// Where each of its binlog files ends, the oldest first; empty: not known. Asked for after all the rest.
    pub ends: Vec<LogPosition>,
}

/// How to go on.
#[derive(Debug, Clone, PartialEq)]
pub enum Resume {
    /// The same server: at this place of its binlog.
    At { file: String, position: u64 },
    /// Another server that has all that was captured, or the same one where no file has the place any more, or
    /// where capture had moved to it and got no further: after the GTIDs, in this epoch.
    After { gtids: GtidPosition, epoch: u32, log_base: String },
    /// What is held is not the beginning of the instance's history any more: another node, which had not come
    /// as far, went on from before its end. It is to be set back `to` there, as reading those transactions again would
    /// give them other versions.
    SetBack { to: GtidPosition, reason: Reason },
    /// What is held ends before an epoch whose beginning is not recorded, or before a gap that another process has skipped. Its GTIDs may name other transactions by now, so
    /// that nothing would show the gap: only a node that has the new history can go on, or an operator.
    BeforeGap(Reason),
    /// Changes were lost; a person must see to it. One line: what and what to do.
    Stop(Reason),
    /// The same, and the captured server itself lost them. It is to be remembered: once it has written as
    /// much again, nothing else shows it. If it is not `certain` it is to be looked for again after a while:
    /// MySQL lists a transaction when it has committed, and that may be long after its dumps had it, where
    /// it waits for the word of a semi-synchronous replica.
    Lost { reason: Reason, certain: bool },
}

/// The flavour of the server that wrote what was captured last; None: nothing was captured yet.
pub fn captured_flavour(catalog: &[impl Borrow<CatalogEntry>]) -> Option<Flavour> {
    catalog.iter().rev().map(Borrow::borrow).find_map(|entry| match &entry.what {
        CatalogItem::Format(event) => Format::parse(event).ok().map(|format| format.flavour),
        _ => None,
    })
}

/// Decides how capture goes on.
pub fn resume(captured: &CaptureProgress, answering: &Answering) -> Resume {
    match by_what_it_says(captured, answering) {
        Resume::At { .. } | Resume::After { .. }
            if captured.lost && answering.server.server_id == captured.server.server_id =>
        {
            let reason = StopCode::TransactionsLost.because(format!(
                "{} was found earlier to lack transactions that had been captured, and has written others \
                 since. The server has lost its last transactions or was replaced, or its binlog was \
                 reset. Promote a server that has them, or resynchronize",
                answering.server.address
            ));
            Resume::Lost { reason, certain: true }
        }
        Resume::Lost { reason, certain } => Resume::Lost { reason, certain: certain || captured.lost },
        otherwise => otherwise,
    }
}

fn by_what_it_says(captured: &CaptureProgress, answering: &Answering) -> Resume {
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
    if let Some(flavour) = captured.flavour.filter(|flavour| *flavour != answering.server.flavour) {
        return Resume::Stop(StopCode::TransactionsLost.because(format!(
            "{} is a {} server, but the captured transactions are from {flavour}, and neither can read the \
             other's GTIDs. Point the instance back to its former server, or resynchronize",
            answering.server.address, answering.server.flavour
        )));
    }
    let Some((log_base, log_index)) = split_log_name(&answering.file) else {
        return Resume::Stop(unnumbered_file(&answering.file));
    };
    // The switch to this server was noted, and nothing came since, or not to this node: `scn` is a place in
    // another server's files, or none.
    if answering.server.server_id != captured.server.server_id
        || captured.scn.epoch < captured.server.epoch
        || captured.scn.log_index == 0
    {
        return by_gtid(captured, &answering.server, log_base);
    }
    let gtids = &answering.server.gtids;
    if (log_index, answering.position) < (captured.scn.log_index, captured.scn.log_pos) {
        let reason = StopCode::TransactionsLost.because(format!(
            "the binlog ends at {}:{}, but SCN {} was already captured. The server has lost its last \
             transactions, or its binlog was reset",
            answering.file, answering.position, captured.scn
        ));
        return Resume::Lost { reason, certain: true };
    }
    // After a crash the server goes on in a new file, and gives the GTIDs that it lost to other transactions. Only
    // the length of the old file shows it, and only until that is purged. One that cannot be opened is listed with 0.
    let is_cut = |end: &&LogPosition| {
        end.log_index == captured.scn.log_index
            && end.log_index < log_index
            && (1..captured.scn.log_pos).contains(&end.log_pos)
    };
    if let Some(end) = answering.ends.iter().find(is_cut) {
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
        return Resume::Lost { reason, certain: lists_at_once(&answering.server) };
    }
    // What is purged may all have been captured, and the GTIDs tell: the server refuses them where it was not.
    let is_purged = answering.ends.first().is_some_and(|oldest| oldest.log_index > captured.scn.log_index);
    if is_purged && !captured.gtids.is_empty() {
        let (gtids, epoch) = (captured.gtids.clone(), captured.server.epoch);
        return Resume::After { gtids, epoch, log_base: log_base.to_owned() };
    }
    Resume::At { file: log_name(log_base, captured.scn.log_index), position: captured.scn.log_pos }
}

/// On a server whose files are others, the place is known by GTID alone.
fn by_gtid(captured: &CaptureProgress, answering: &Candidate, log_base: &str) -> Resume {
    let is_server = answering.server_id == captured.server.server_id;
    if !answering.holds(&captured.gtids) {
        let last = LastCaptured { server_id: captured.server.server_id, gtids: captured.gtids.clone() };
        let reason = answering.lost(&last);
        return match is_server {
            true => Resume::Lost { reason, certain: lists_at_once(answering) },
            false => Resume::Stop(reason),
        };
    }
    if let Some(Beginning { epoch, gtids, .. }) = &captured.overtaken_by {
        let reason = StopCode::HistoryReread.because(format!(
            "another node continued capture in epoch {epoch} from the GTIDs '{gtids}', which is before the \
             end of this node's event buffer. This node reads the transactions after them again"
        ));
        return Resume::SetBack { to: gtids.clone(), reason };
    }
    // What a node lacks from before an epoch comes behind all readers that have got into that one, or they
    // would never see it.
    let continues = is_server && captured.gtids.contains(&captured.begun);
    let epoch = captured.server.epoch + u32::from(!continues);
    Resume::After { gtids: captured.gtids.clone(), epoch, log_base: log_base.to_owned() }
}

/// Whether the server's GTIDs are never behind what its dumps had.
fn lists_at_once(server: &Candidate) -> bool {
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
