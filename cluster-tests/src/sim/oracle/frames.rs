//! Checks the event buffers. Every node that captures or copies a transaction must get the same frames, and
//! capture must not continue after the server has lost captured commits.

use std::collections::BTreeMap;

use weft_actors::binlog::args::ReplicatorArgs;
use weft_actors::ports::FrameRef;
use weft_core::capture::buffer::frame;
use weft_core::common::catalog::UNLISTED;
use weft_core::common::gtid::Gtid;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::{LogPosition, Scn};
use weft_core::common::transaction::{Body, RowKind, Transaction, TransactionHeader};
use weft_core::common::version::Version;

use super::{Failure, Violation};
use crate::sim::coverage::{Situation, saw};
use crate::sim::database::LoggedTransaction;
use crate::sim::instance::Instance;
use crate::sim::setup::{Scene, Setup};

/// What was captured of one instance, by any node.
#[derive(Default)]
pub struct FrameOracle {
    /// By server and sequence of the GTID.
    frames: BTreeMap<(u32, u64), Vec<FrameRef>>,
    pub newest: Scn,
    /// The newest that is more than a heartbeat.
    pub newest_change: Scn,
    /// The greatest sequence.
    captured_to: u64,
    /// The server lacks something that was captured, so an operator must intervene.
    pub lacks: bool,
    /// So many transactions of the server's binlog were captured before it had a gap.
    pub before_gap: usize,
    /// A node may read frames again without the ledger of their time.
    pub may_lack_bases: bool,
    /// The epoch in which capture last restarted after a gap.
    resync_epoch: u32,
}

impl FrameOracle {
    /// The server has its first `kept` transactions left.
    pub fn loses(&mut self, kept: usize) {
        self.lacks |= self.captured_to > kept as u64;
        self.before_gap = self.before_gap.min(kept);
    }

    pub fn has(&self, logged: &LoggedTransaction) -> bool {
        self.frames.contains_key(&(logged.gtid.server_id, logged.gtid.sequence))
    }

    /// A whole transaction came into an event buffer. If it is new: what the server logged, and the frames.
    ///
    /// # Errors
    /// What does not hold.
    pub fn appended(
        &mut self,
        setup: &Setup,
        instance: &Instance,
        bytes: Vec<FrameRef>,
    ) -> Result<Option<(LoggedTransaction, Vec<Transaction>)>, Failure> {
        let (frames, server) = (decode(&bytes), instance.server());
        let scn = frames[0].header.scn;
        let Some(Gtid::MariaDb(gtid)) = frames[0].header.gtid else {
            unreachable!("the model logs no others")
        };
        if let Some(end) = server.gap_ends.last().filter(|end| end.epoch > self.resync_epoch)
            && scn.epoch >= end.epoch
        {
            if self.lacks && gtid.sequence as usize <= end.skipped {
                let what =
                    format!("capture of {} continues at {scn}, before where it restarted", instance.name);
                return Err(Failure::new(Violation::LossNotSeen, what));
            }
            self.frames.clear();
            (self.lacks, self.resync_epoch) = (false, end.epoch);
        }
        // A node that follows may still get frames of the history that is given up.
        if scn.epoch < self.resync_epoch {
            return Ok(None);
        }
        // A server that lost a transaction gives its GTID again, but in another file.
        let end = LogPosition { log_index: scn.log_index, log_pos: scn.log_pos };
        let is_it = |logged: &&LoggedTransaction| (logged.gtid, logged.end) == (gtid, end);
        // What a promoted server has lost may still be read of one before it, at that one's place.
        let lost = server
            .lost
            .iter()
            .find(is_it)
            .or_else(|| server.logged_before.iter().find(is_it).filter(|logged| server.has_lost(logged)));
        if self.lacks && lost.is_none() && scn > self.newest {
            return Err(Failure::new(
                Violation::LossNotSeen,
                format!("capture of {} continues at {scn}", instance.name),
            ));
        }
        self.lacks |= lost.is_some();
        self.captured_to = self.captured_to.max(gtid.sequence);
        if lost.is_none() && self.resync_epoch == 0 {
            self.before_gap = self.before_gap.max(gtid.sequence as usize);
        }
        self.newest = self.newest.max(scn);
        if matches!(frames[0].header.body, Body::Rows(_) | Body::Ddl(_)) {
            self.newest_change = self.newest_change.max(scn);
        }
        let Some(known) = self.frames.get(&(gtid.server_id, gtid.sequence)) else {
            self.frames.insert((gtid.server_id, gtid.sequence), bytes);
            let logged = lost.unwrap_or_else(|| &server.database.binlog[gtid.sequence as usize - 1]);
            return Ok(Some((logged.clone(), frames)));
        };
        if *known == bytes {
            return Ok(None);
        }
        let known = decode(known);
        // A node that began an epoch and captured nothing in it has an entry more in its catalog.
        if server.retired.is_some() && known.iter().map(without_ids).eq(frames.iter().map(without_ids)) {
            return Ok(None);
        }
        // Another server has other positions, and a ledger that has forgotten a key knows no base.
        let may_differ =
            known[0].header.scn.epoch != scn.epoch || setup.scene == Scene::Window || self.may_lack_bases;
        if may_differ && stamps(&known) == stamps(&frames) {
            return Ok(None);
        }
        let [now, before] =
            [frames, known].map(|all| all.into_iter().map(|one| one.header).collect::<Vec<_>>());
        Err(Failure::new(
            Violation::StampsDiffer,
            format!("{scn} of {} is {now:?}, and was {before:?}", instance.name),
        ))
    }
}

/// Looks at a node whose event buffer has taken this frame, and cannot store it. Followers and checkpoints take the GTIDs
/// that it has reached for those of its buffer, and at another server go on behind them.
///
/// # Errors
/// The frame is among them.
pub fn waits(instance: &Instance, args: &ReplicatorArgs, frame: FrameRef) -> Result<(), Failure> {
    saw(Situation::FrameWaited);
    let TransactionHeader { scn, gtid, .. } = &decode(&[frame])[0].header;
    let reached = args.reached.get();
    // The node may have passed another transaction of that GTID, which a crash took from the server.
    let is_given_again = instance.server().lost.iter().any(|lost| *gtid == Some(Gtid::MariaDb(lost.gtid)));
    match gtid.as_ref().is_some_and(|gtid| reached.gtids.has(gtid)) && !is_given_again {
        true => Err(Failure::new(
            Violation::ClaimsTooMuch,
            format!("{scn} of {} waits: {reached:?}", args.instance),
        )),
        false => Ok(()),
    }
}

fn decode(frames: &[FrameRef]) -> Vec<Transaction> {
    frames.iter().map(|bytes| frame::decode(bytes).expect("buffers hold sound frames")).collect()
}

fn without_ids(frame: &Transaction) -> Transaction {
    let mut frame = frame.clone();
    frame.header.format = UNLISTED;
    if let Body::Rows(rows) = &mut frame.header.body {
        rows.tables.iter_mut().for_each(|table| table.version = UNLISTED);
    }
    frame
}

fn stamps(frames: &[Transaction]) -> Vec<(KeyHash, Version, RowKind)> {
    let rows = frames.iter().filter_map(Transaction::rows).flat_map(|rows| &rows.rows);
    rows.map(|row| (row.key, row.version, row.kind)).collect()
}
