//! A node's state for one captured instance. It starts the replicator or the follower, and gives the peer
//! link access to the event buffer and the ledger that they write.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use ractor::{Actor, ActorRef};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use weft_core::capture::binlog::primary::{Candidate, LastCaptured};
use weft_core::capture::binlog::resume::CapturedServer;
use weft_core::capture::buffer::row_filter::RowFilter;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::stop::Reason;
use weft_core::common::time::Micros;

use super::supervisor::{Child, ChildKind, ReportCrash};
use crate::binlog::actor::{Replicator, ReplicatorMessage};
use crate::binlog::args::ReplicatorArgs;
use crate::binlog::follow::actor::Follower;
use crate::binlog::follow::args::FollowerArgs;
use crate::binlog::metrics::SourceGauges;
use crate::binlog::refill::BinlogRefill;
use crate::binlog::table_name_case;
use crate::direction_report::status::DirectionStatus;
use crate::link::{FollowHandle, SourceHandle, SourceState, Sources};
use crate::ports::SourceError;
use crate::shared_cell::SharedCell;

/// How long a request waits for a newly started node to store a channel's start, before it is refused.
const START_PATIENCE: Duration = Duration::from_secs(1);
const START_LOOK: Duration = Duration::from_millis(5);

/// An instance whose binlog this node captures, or follows.
pub struct CapturedInstance {
    /// The full name of the instance.
    pub name: String,
    pub args: Arc<ReplicatorArgs>,
    /// See [`SourceHandle::backlog_sent`].
    pub(super) backlog_sent: SharedCell<Micros>,
    inbound: Inbound,
    relays: Arc<Relays>,
    running: Arc<Mutex<Option<ActorRef<ReplicatorMessage>>>>,
    following: Arc<FollowerArgs>,
    /// Peer address of the node that serves the instance, if that is another one.
    master: watch::Sender<Option<String>>,
}

/// A direction into an instance: its channel, and the full name of its source.
pub type InboundDirection = (String, String);

/// The directions into an instance, with their status. Ledger entries do not expire before these have passed
/// them.
pub type Inbound = Arc<Mutex<Vec<(InboundDirection, SharedCell<DirectionStatus>)>>>;

/// For each outgoing channel and target, the inbound directions whose changes the instance relays to that
/// target.
pub type Relays = HashMap<(String, InstanceId), Vec<InboundDirection>>;

impl CapturedInstance {
    /// `master` is the sender for the receiver in `following`.
    pub fn new(
        following: FollowerArgs,
        master: watch::Sender<Option<String>>,
        inbound: Inbound,
        relays: Relays,
    ) -> CapturedInstance {
        CapturedInstance {
            name: following.capture.instance.clone(),
            args: following.capture.clone(),
            backlog_sent: SharedCell::default(),
            inbound,
            relays: Arc::new(relays),
            running: Arc::default(),
            following: Arc::new(following),
            master,
        }
    }

    /// Registers a direction into the instance.
    pub fn has_inbound(&self, from: InboundDirection, status_cell: SharedCell<DirectionStatus>) {
        self.inbound.lock().unwrap_or_else(PoisonError::into_inner).push((from, status_cell));
    }

    /// The replicator as the supervisor starts it.
    pub fn child(&self) -> Child {
        let (args, running) = (self.args.clone(), self.running.clone());
        Child {
            kind: ChildKind::Replicator,
            name: self.name.clone(),
            report_crash: self.report_crash(),
            start: Arc::new(move |supervisor| {
                let (args, running) = (args.clone(), running.clone());
                async move {
                    let (actor, _) = Actor::spawn_linked(None, Replicator, args, supervisor).await?;
                    let cell = actor.get_cell();
                    *running.lock().unwrap_or_else(PoisonError::into_inner) = Some(actor);
                    Ok(cell)
                }
                .boxed()
            }),
        }
    }

    /// Sets the peer address of the other node that serves the instance, or `None` if there is none.
    pub fn is_served_at(&self, peer: Option<String>) {
        self.master.send_if_modified(|known| {
            let moved = *known != peer;
            *known = peer;
            moved
        });
    }

    /// The follower as the supervisor starts it.
    pub fn follower(&self) -> Child {
        let args = self.following.clone();
        Child {
            kind: ChildKind::Follower,
            name: self.name.clone(),
            report_crash: self.report_crash(),
            start: Arc::new(move |supervisor| {
                let args = args.clone();
                async move { Ok(Actor::spawn_linked(None, Follower, args, supervisor).await?.0.get_cell()) }
                    .boxed()
            }),
        }
    }

    /// Reports a crashed actor as a local failure, so that another node takes over and readers go there.
    fn report_crash(&self) -> ReportCrash {
        let args = self.args.clone();
        Arc::new(move |why, _| {
            args.status_cell.update(|status| {
                (status.running, status.fails_here) = (false, true);
                (status.reason, status.stop_reason) = (Some(why.clone()), Some(why.clone()));
            });
            show(&args);
        })
    }

    /// Updates the gauges while no actor is running.
    pub fn show(&self) {
        show(&self.args);
    }

    /// Resets the gauges, because the node no longer has the instance.
    pub fn rest(&self) {
        SourceGauges::new(&self.name).rest();
    }

    /// See [`ReplicatorMessage::ReadToEnd`]. It does nothing if the node is not capturing.
    pub async fn read_to_end(&self) {
        let replicator = self.running.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some(replicator) = replicator {
            // The call fails only if the replicator is gone.
            let _ = replicator.call(ReplicatorMessage::ReadToEnd, None).await;
        }
    }

    /// Stops the replicator and waits until it has written its checkpoint, at most `timeout`.
    pub async fn stop(&self, timeout: Duration) {
        let replicator = self.running.lock().unwrap_or_else(PoisonError::into_inner).take();
        let Some(replicator) = replicator else { return };
        if replicator.stop_and_wait(None, Some(timeout)).await.is_err() {
            tracing::warn!(instance = self.name, "capture did not stop in time");
        }
    }

    fn follow_handle(&self) -> FollowHandle {
        let inbound = self.inbound.lock().unwrap_or_else(PoisonError::into_inner);
        let names = inbound.iter().map(|((channel, from), _)| format!("{channel}:{from}>{}", self.name));
        FollowHandle {
            args: self.args.clone(),
            watermarks: self.following.watermarks.clone(),
            inbound: names.collect(),
        }
    }

    fn handle(&self) -> SourceHandle {
        SourceHandle {
            buffer: self.args.buffer.clone(),
            newest: self.args.newest.subscribe(),
            starts: Arc::new(CapturedSourceState {
                args: self.args.clone(),
                inbound: self.inbound.clone(),
                relays: self.relays.clone(),
            }),
            refill: Arc::new(BinlogRefill::new(self.args.clone())),
            ledger: self.args.ledger.clone(),
            trace: self.args.trace.clone(),
            backlog_sent: self.backlog_sent.clone(),
        }
    }
}

/// Updates the gauges, whose last values would otherwise be taken for the current lag.
fn show(args: &ReplicatorArgs) {
    SourceGauges::new(&args.instance).show(args);
}

/// Time up to which every direction into the instance has applied.
pub fn inbound_time(inbound: Inbound) -> Arc<dyn Fn() -> Micros + Send + Sync> {
    Arc::new(move || passed_time(&inbound, |_| true))
}

/// Time up to which the chosen directions have all applied.
fn passed_time(inbound: &Inbound, chosen: impl Fn(&InboundDirection) -> bool) -> Micros {
    let statuses = inbound.lock().unwrap_or_else(PoisonError::into_inner);
    let chosen = statuses.iter().filter(|(name, _)| chosen(name));
    chosen.map(|(_, status_cell)| status_cell.get().passed_time).min().unwrap_or(Micros(u64::MAX))
}

/// The sources that the peer link serves: to channels, and to followers.
pub struct ServedSources(HashMap<String, (Arc<SourceHandle>, Arc<FollowHandle>)>);

impl ServedSources {
    pub fn of<'a>(captured: impl IntoIterator<Item = &'a Arc<CapturedInstance>>) -> ServedSources {
        let handles = |one: &Arc<CapturedInstance>| (Arc::new(one.handle()), Arc::new(one.follow_handle()));
        ServedSources(captured.into_iter().map(|one| (one.name.clone(), handles(one))).collect())
    }
}

impl Sources for ServedSources {
    fn source(&self, full_name: &str) -> Option<Arc<SourceHandle>> {
        self.0.get(full_name).map(|(source, _)| source.clone())
    }

    fn master(&self, full_name: &str) -> Option<Arc<FollowHandle>> {
        self.0.get(full_name).map(|(_, master)| master.clone())
    }
}

/// Answers the questions of pulls from the state of capture.
struct CapturedSourceState {
    args: Arc<ReplicatorArgs>,
    inbound: Inbound,
    relays: Arc<Relays>,
}

impl SourceState for CapturedSourceState {
    fn channel_start<'a>(&'a self, channel: &'a str) -> BoxFuture<'a, Result<Scn, SourceError>> {
        async move {
            // A starting node stores it within a moment, which is quicker than a reconnection.
            let asked = Instant::now();
            loop {
                match self.args.starts.get().remove(channel) {
                    Some(Ok(start)) => return Ok(start),
                    Some(Err(why)) => return Err(SourceError::Refused(why)),
                    None => {}
                }
                if let Some(why) = self.stop_reason() {
                    return Err(SourceError::Refused(why));
                }
                if asked.elapsed() > START_PATIENCE {
                    return Err(SourceError::Unreachable(format!(
                        "the node that serves {} is still connecting to it, and has not yet recorded where \
                         channel {channel} starts",
                        self.args.instance
                    )));
                }
                sleep(START_LOOK).await;
            }
        }
        .boxed()
    }

    fn note_reader(&self, place: Scn) {
        self.args.readers.send_modify(|places| places.note(place));
    }

    fn filter(&self, filter: RowFilter) -> BoxFuture<'_, Result<RowFilter, SourceError>> {
        table_name_case::filter(&self.args, filter).boxed()
    }

    /// Only the serving node asks, so the reply comes from the server that is captured.
    fn primary(&self) -> BoxFuture<'_, Result<Candidate, SourceError>> {
        async move {
            if self.follows() {
                return Err(SourceError::Unreachable("another node of the site captures the source".into()));
            }
            let last = LastCaptured { server_id: self.server_id(), gtids: self.args.reached.get().gtids };
            Ok(self.args.source.reader.identify(Some(last)).await?.server)
        }
        .boxed()
    }

    /// Until the server has replied, it is assumed to be the one that was captured last.
    fn server_id(&self) -> u32 {
        match self.args.status_cell.get().server_id {
            0 => CapturedServer::newest_of(&self.args.buffer.catalog()).map_or(0, |server| server.server_id),
            server_id => server_id,
        }
    }

    fn passed_on(&self, channel: &str, target: InstanceId) -> Option<Micros> {
        let behind = self.relays.get(&(channel.to_owned(), target))?;
        Some(passed_time(&self.inbound, |name| behind.contains(name)))
    }

    fn follows(&self) -> bool {
        !self.args.status_cell.get().captures
    }

    fn stop_reason(&self) -> Option<Reason> {
        self.args
            .status_cell
            .get()
            .stop_reason
            .map(|reason| reason.context(format!("the binlog of {} is not being read", self.args.instance)))
    }
}
