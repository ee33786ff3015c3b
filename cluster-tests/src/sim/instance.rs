//! A simulated instance: the model server that is currently at its address, the state that Weft stores in it,
//! and the commits that crashes and promotions have lost.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use weft_actors::binlog::args::ReplicatorArgs;
use weft_actors::ports::{CaptureStart, ChannelStart, Clock};
use weft_core::capture::stamp::ClockRequest;
use weft_core::common::time::Micros;

use super::coverage::{Situation, saw_if};
use super::database::{Database, LoggedTransaction, SessionId};
use super::row::{ModelRowId, TABLES};
use super::time::{MachineClock, now_ms};
use super::topology::ModelInstanceId;

/// A session whose client vanished without closing it ends after this many milliseconds.
const ABANDONED_MS: u64 = 15_000;
/// Between the ids of two servers of one instance: more than any instance's id.
const SERVER_ID_STEP: u32 = 100;

/// An instance and what it is called. Clones are the same.
#[derive(Clone)]
pub struct Instance {
    /// Full name, `site.instance`.
    pub name: Arc<str>,
    pub place: ModelInstanceId,
    pub clock: MachineClock,
    server: Arc<Mutex<ModelServer>>,
}

/// The server at the instance's address, with its injected faults.
#[derive(Default)]
pub struct ModelServer {
    pub database: Database,
    /// The former primary, which still serves the dumps that were open.
    pub retired: Option<Database>,
    pub capture: Option<CaptureStart>,
    /// By channel.
    pub starts: BTreeMap<String, ChannelStart>,
    /// The first answer to each.
    pub clocks: BTreeMap<ClockRequest, Micros>,
    /// `weft.copy`: the table and the last id that are filled, each with the length of the binlog then.
    pub filled: Vec<(ModelRowId, usize)>,
    /// Of the node that serves the instance now.
    pub capturer: Option<Arc<ReplicatorArgs>>,
    /// Nobody answers.
    pub is_down: bool,
    /// Most milliseconds that an answer takes.
    pub slow_ms: u64,
    /// Chance that a session breaks at a statement.
    pub lose_connection: f64,
    /// Raised to end all dumps.
    pub dumps_cut: u64,
    /// Dumps of this server that began by GTID.
    pub dumps_by_gtid: u32,
    /// This many transactions are durable.
    pub synced: usize,
    /// This many transactions were sent to some dump.
    pub sent: usize,
    /// The transactions that crashes and promotions have lost.
    pub lost: Vec<LoggedTransaction>,
    /// What all servers before this one logged, at their places.
    pub logged_before: Vec<LoggedTransaction>,
    /// Whether a lost transaction had been sent to a dump, so that capture may stop.
    pub is_set_back: bool,
    /// So many transactions are in no binlog file any more.
    pub purged: usize,
    /// One entry for each time that capture restarted after a gap.
    pub gap_ends: Vec<GapEnd>,
    /// Rows were committed here that the ledger of this other server had decided.
    pub decided_by: Option<u32>,
    /// When they end, in milliseconds.
    abandoned: Vec<(u64, SessionId)>,
}

/// The point at which capture restarted after a gap.
#[derive(Debug, Clone, Copy)]
pub struct GapEnd {
    pub epoch: u32,
    /// So many transactions of the binlog are before it.
    pub skipped: usize,
}

impl ModelServer {
    /// Whether changes may be in no binlog any more that some node has not read, or has read.
    pub fn may_have_gap(&self) -> bool {
        self.is_set_back || self.purged > 0
    }

    pub fn purge_binlogs(&mut self) {
        self.database.rotate();
        self.sync();
        self.purged = self.database.binlog.len();
        self.dumps_cut += 1;
    }

    /// The client of the session cannot say that it is gone.
    pub fn abandon(&mut self, session: SessionId) {
        self.abandoned.push((now_ms() + ABANDONED_MS, session));
    }

    pub fn filled_to(&self) -> ModelRowId {
        self.filled.last().map_or((0, 0), |(place, _)| *place)
    }

    pub fn is_filled(&self) -> bool {
        self.filled_to().0 == TABLES
    }

    pub fn end_abandoned(&mut self) {
        while let Some(at) = self.abandoned.iter().position(|(due, _)| *due <= now_ms()) {
            let (_, session) = self.abandoned.swap_remove(at);
            self.database.disconnect(session);
        }
    }

    /// Nothing that is committed by now will be lost. The model never loses `capture` and `starts`, and so it must
    /// keep what was committed before them.
    pub fn sync(&mut self) {
        self.synced = self.database.binlog.len();
    }

    /// The server dies, and keeps so many transactions.
    pub fn crash(&mut self, kept: usize) {
        self.is_down = true;
        if kept == self.database.binlog.len() {
            return self.database.crash();
        }
        self.lose(kept);
        self.database.crash_losing(kept);
    }

    /// A replica that has so many transactions takes the address over.
    pub fn promote(&mut self, kept: usize) {
        self.lose(kept);
        let promoted = self.database.promoted(kept, self.database.server_id + SERVER_ID_STEP);
        self.logged_before.extend_from_slice(&self.database.binlog);
        self.retired = Some(std::mem::replace(&mut self.database, promoted));
        self.dumps_by_gtid = 0;
    }

    /// At whichever server's place. Its GTID alone does not say: after a crash that is given again.
    pub fn has_lost(&self, logged: &LoggedTransaction) -> bool {
        self.lost
            .iter()
            .any(|lost| (lost.gtid, lost.time, &lost.events) == (logged.gtid, logged.time, &logged.events))
    }

    /// Whether a capture that holds lost transactions can tell them from those that took their GTIDs, at a replica that is
    /// promoted next. Binlog times have whole seconds, and no real machine is back from a crash within one.
    pub fn shows_reused_gtids(&self) -> bool {
        let newest_lost = self.lost.iter().map(|lost| lost.time).max();
        let took_its_gtid =
            |lost: &LoggedTransaction| self.database.binlog.get(lost.gtid.sequence as usize - 1);
        let mut reused = self.lost.iter().filter_map(took_its_gtid).peekable();
        let is_first_promotion = self.retired.is_none() && self.gap_ends.is_empty() && self.purged == 0;
        is_first_promotion && reused.peek().is_some() && reused.all(|new| Some(new.written()) > newest_lost)
    }

    fn lose(&mut self, kept: usize) {
        self.lost.extend_from_slice(&self.database.binlog[kept..]);
        let chunks = self.filled.extract_if(.., |(_, logged)| *logged > kept).count();
        saw_if(chunks > 0, Situation::ChunksLost);
        self.is_set_back |= self.sent > kept;
    }
}

impl Instance {
    /// Its binlog has so many files behind it: a replica's positions are above its own, or below.
    pub fn new(place: ModelInstanceId, clock: MachineClock, files: u32) -> Instance {
        let mut server = ModelServer::default();
        server.database.server_id = place.id().0;
        (0..files).for_each(|_| server.database.rotate());
        Instance { name: place.name().into(), place, clock, server: Arc::new(Mutex::new(server)) }
    }

    pub fn server(&self) -> MutexGuard<'_, ModelServer> {
        self.server.lock().expect("no holder of the lock panics")
    }

    pub fn now(&self) -> Micros {
        self.clock.now()
    }
}
