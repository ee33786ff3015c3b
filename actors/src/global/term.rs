//! What a merger is started with, and what its tasks share during its term.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, oneshot, watch};
use tokio::time::Instant;
use weft_core::capture::pipeline::member::BarrierRound;
use weft_core::cluster::site::Member;
use weft_core::common::scn::Scn;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::outputs::global::order::QueueLimits;
use weft_core::outputs::global::release::{LogMark, MergerTerm, ReleaseTracker};
use weft_core::outputs::global::route::GlobalRoutes;
use weft_core::outputs::global::schema::MemberTables;
use weft_core::outputs::global::status::{LogWait, MergerStatus};

use super::copy::LogCopy;
use super::ports::{LogPeers, MemberServer};
use crate::binlog::args::ReplicatorArgs;
use crate::ports::Clock;
use crate::shared_cell::SharedCell;

/// The most requests that may wait for the merger.
const REQUESTS_MAX: usize = 10_000;

#[derive(Clone)]
pub struct GlobalMember {
    /// This node's capture of the member, or its copy of that.
    pub capture: Arc<ReplicatorArgs>,
    pub server: Arc<dyn MemberServer>,
}

/// The settings and ports of a merger.
#[derive(Clone)]
pub struct MergerDuty {
    /// The name of this node.
    pub node: String,
    /// All other nodes of the site, whether they are alive or not.
    pub others: Vec<Member>,
    pub members: Vec<GlobalMember>,
    pub routes: GlobalRoutes,
    pub server_id: u32,
    pub barrier_interval: Duration,
    /// A file is ended after the transaction that makes it this large.
    pub file_bytes: u64,
    pub limits: QueueLimits,
    pub peers: Arc<dyn LogPeers>,
    pub clock: Arc<dyn Clock>,
}

pub(super) enum MergerRequest {
    Sync(oneshot::Sender<LogMark>),
    Skip(oneshot::Sender<Result<String, Reason>>),
}

impl MergerRequest {
    fn is_abandoned(&self) -> bool {
        match self {
            MergerRequest::Sync(reply) => reply.is_closed(),
            MergerRequest::Skip(reply) => reply.is_closed(),
        }
    }
}

/// Where requests wait for a merger, and where it shows its status.
#[derive(Default)]
pub(super) struct MergerDesk {
    requests: Mutex<Vec<MergerRequest>>,
    pub has_requests: Notify,
    pub status: SharedCell<MergerStatus>,
}

impl MergerDesk {
    fn requests(&self) -> MutexGuard<'_, Vec<MergerRequest>> {
        self.requests.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn add(&self, request: MergerRequest) -> Result<(), Reason> {
        let mut requests = self.requests();
        requests.retain(|request| !request.is_abandoned());
        if requests.len() >= REQUESTS_MAX {
            return Err(StopCode::NodeNotReady
                .because(format!("{REQUESTS_MAX} requests already wait for the merger")));
        }
        requests.push(request);
        self.has_requests.notify_one();
        Ok(())
    }

    pub fn take(&self) -> Vec<MergerRequest> {
        let mut requests = std::mem::take(&mut *self.requests());
        requests.retain(|request| !request.is_abandoned());
        requests
    }

    /// Shows that no merger runs yet, and why.
    pub fn show_start(&self, wait: Option<LogWait>) {
        self.status.update(|status| {
            *status = MergerStatus { wait, counters: status.counters, ..MergerStatus::default() }
        });
    }
}

/// How a new member enters the log.
#[derive(Clone)]
pub(super) struct MemberAdmission {
    /// The round of its first barrier.
    pub round: BarrierRound,
    /// A position before that barrier.
    pub after: Scn,
    /// Its tables, which were the same before and after the barrier.
    pub tables: MemberTables,
}

/// The progress of the barrier writer.
#[derive(Default)]
pub(super) struct BarrierProgress {
    /// The newest round that was started. It is `None` until earlier mergers are fenced off.
    pub started: Option<BarrierRound>,
    /// When some of the rounds started, oldest first.
    pub start_times: VecDeque<(BarrierRound, Instant)>,
    /// By member. The merger removes them.
    pub admissions: BTreeMap<usize, MemberAdmission>,
    /// Why a member cannot be written, and since when. Why it cannot join is under its index plus the number of members.
    pub troubles: BTreeMap<usize, (Reason, Instant)>,
}

pub(super) struct RunningTerm<'a> {
    /// The full name of the global instance.
    pub instance: &'a str,
    pub copy: &'a LogCopy,
    pub desk: &'a MergerDesk,
    pub duty: &'a MergerDuty,
    pub term: MergerTerm,
    /// This node has the index 0, and the others follow.
    pub tracker: SharedCell<ReleaseTracker>,
    /// It is `None` until something of this term is released.
    pub released: watch::Sender<Option<LogMark>>,
    /// By node: why the log cannot be sent to it.
    pub node_troubles: SharedCell<BTreeMap<String, String>>,
    pub barriers: watch::Sender<BarrierProgress>,
    /// Something waits for this round, so the rounds up to it follow each other quickly.
    pub wanted_round: watch::Sender<BarrierRound>,
}

impl<'a> RunningTerm<'a> {
    pub fn new(
        instance: &'a str,
        copy: &'a LogCopy,
        desk: &'a MergerDesk,
        duty: &'a MergerDuty,
        term: MergerTerm,
    ) -> RunningTerm<'a> {
        RunningTerm {
            instance,
            copy,
            desk,
            duty,
            term,
            tracker: SharedCell::new(ReleaseTracker::new(duty.others.len() + 1)),
            released: watch::Sender::default(),
            node_troubles: SharedCell::default(),
            barriers: watch::Sender::default(),
            wanted_round: watch::Sender::default(),
        }
    }

    pub fn want_round(&self, round: BarrierRound) {
        self.wanted_round
            .send_if_modified(|wanted| round > *wanted && std::mem::replace(wanted, round) < round);
    }
}
