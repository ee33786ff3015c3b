//! Runs the repairs that operators start on this node, one at a time and in the background, and keeps their
//! results in memory. The repair itself is in [`crate::repair`].

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};
use weft_actors::ports::Clock;
use weft_actors::shared_cell::SharedCell;
use weft_actors::task;

use crate::admin::CommandError;
use crate::admin::repairs::{Repairs, no_such_repair};
use crate::config::Deployment;
use crate::node::peers::forward::InstanceRouter;
use crate::node::peers::remote_queries::Readers;
use crate::node::wall_clock::WallClock;
use crate::repair::Repair;
use crate::repair::report::{RepairOrder, RepairRun, RepairState, RepairTable};
use crate::repair::sites::{RepairError, RepairReply, RepairRequest, RepairSites};
use crate::verify::session::SideServer;

/// How many runs are kept for operators to inspect.
const RUNS_MAX: usize = 10;
/// A site counts as unreachable after it has not responded for this long. Another of its nodes would have
/// taken over by then.
const AWAY_AFTER: Duration = Duration::from_secs(15);
/// A site is also asked at least this often, because one request can use up all the time if this node stalls.
const ASKED_MIN: u32 = 3;
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(500);

/// Is called with each repair that has run to its end.
pub type RepairListener = Arc<dyn Fn(&RepairRun) + Send + Sync>;

/// The node's repairs since it was started.
pub struct NodeRepairs {
    pub sites: Arc<ServingNodes>,
    /// The newest first.
    runs: Mutex<VecDeque<TrackedRepair>>,
    listener: RepairListener,
}

struct TrackedRepair {
    /// The run without its tables, which are in `found`.
    run: SharedCell<RepairRun>,
    found: SharedCell<Vec<RepairTable>>,
    task: AbortHandle,
}

/// Sends requests and queries to the nodes that serve instances.
pub struct ServingNodes {
    pub router: InstanceRouter,
    pub readers: Readers,
}

impl ServingNodes {
    pub fn new(router: InstanceRouter) -> ServingNodes {
        let readers = Readers::new(router.current.clone(), router.rpc.clone());
        ServingNodes { router, readers }
    }
}

impl RepairSites for ServingNodes {
    fn server(&self, instance: &str) -> SideServer {
        self.readers.place(instance)
    }

    fn replica(&self, instance: &str) -> SideServer {
        self.readers.replica(instance)
    }

    fn ask<'a>(
        &'a self,
        instance: &'a str,
        request: RepairRequest,
    ) -> BoxFuture<'a, Result<RepairReply, RepairError>> {
        async move {
            let (began, mut asked) = (Instant::now(), 0);
            loop {
                asked += 1;
                match self.router.ask(instance.to_owned(), request.clone()).await {
                    Err(_) if began.elapsed() < AWAY_AFTER || asked < ASKED_MIN => {
                        sleep(ASK_AGAIN_AFTER).await
                    }
                    answer => return answer.map_err(|error| RepairError::Away(error.to_string())),
                }
            }
        }
        .boxed()
    }

    fn ask_once<'a>(
        &'a self,
        instance: &'a str,
        request: RepairRequest,
    ) -> BoxFuture<'a, Result<RepairReply, RepairError>> {
        let answer = self.router.ask(instance.to_owned(), request);
        answer.map(|answer| answer.map_err(|error| RepairError::Refused(error.to_string()))).boxed()
    }
}

impl NodeRepairs {
    pub fn new(router: InstanceRouter, listener: RepairListener) -> NodeRepairs {
        NodeRepairs { sites: Arc::new(ServingNodes::new(router)), runs: Mutex::default(), listener }
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<TrackedRepair>> {
        self.runs.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Repairs for NodeRepairs {
    fn start(&self, order: RepairOrder, who: String) -> Result<u64, CommandError> {
        let deployment = self.sites.router.current.get().neighbours.deployment.clone();
        require_known(&deployment, &order)?;
        let mut runs = self.lock();
        let last = runs.front().map(|last| last.run.get());
        if let Some(RepairRun { id, order, state: RepairState::Running, .. }) = &last {
            return Err(CommandError::Conflict(format!(
                "node {} is already repairing channel {}. Wait until that repair has finished, or stop it \
                 with DELETE /v1/repairs/{id}",
                self.sites.router.current.get().neighbours.own,
                order.channel
            )));
        }
        let id = last.map_or(1, |last| last.id + 1);
        let (state, started_ms) = (RepairState::Running, now_ms());
        let run = RepairRun {
            id,
            order,
            state,
            started_ms,
            ended_ms: None,
            tables: Vec::new(),
            problem: None,
            rows_per_second: 0,
            seconds_left: None,
        };
        let (run, found) = (SharedCell::new(run), SharedCell::default());
        let task = task::spawn(work(
            deployment,
            self.sites.clone(),
            who,
            run.clone(),
            found.clone(),
            self.listener.clone(),
        ))
        .abort_handle();
        runs.push_front(TrackedRepair { run, found, task });
        runs.truncate(RUNS_MAX);
        Ok(id)
    }

    fn runs(&self) -> Vec<RepairRun> {
        // The tables are read last, so that they are complete if the run has ended.
        let shown = |tracked: &TrackedRepair| {
            let run = tracked.run.get();
            RepairRun { tables: tracked.found.get(), ..run }.timed(now_ms())
        };
        self.lock().iter().map(shown).collect()
    }

    fn stop(&self, id: u64) -> Result<(), CommandError> {
        let runs = self.lock();
        let tracked =
            runs.iter().find(|tracked| tracked.run.get().id == id).ok_or_else(|| no_such_repair(id))?;
        if tracked.run.get().state != RepairState::Running {
            return Err(CommandError::Conflict(format!("repair {id} has already ended")));
        }
        tracked.task.abort();
        tracked.run.update(|run| (run.state, run.ended_ms) = (RepairState::Stopped, Some(now_ms())));
        Ok(())
    }
}

fn require_known(deployment: &Deployment, order: &RepairOrder) -> Result<(), CommandError> {
    let among = |kind: &str, name: &str, all: Vec<&str>| match all.contains(&name) {
        true => Ok(()),
        false => Err(CommandError::NotFound(format!(
            "there is no {kind} {name}. Choose one of these: {}",
            all.join(", ")
        ))),
    };
    among("channel", &order.channel, deployment.channels.keys().map(String::as_str).collect())?;
    order.right.iter().try_for_each(|right| {
        among("instance", right, deployment.instances.keys().map(String::as_str).collect())
    })
}

async fn work(
    deployment: Arc<Deployment>,
    sites: Arc<ServingNodes>,
    who: String,
    run: SharedCell<RepairRun>,
    found: SharedCell<Vec<RepairTable>>,
    listener: RepairListener,
) {
    let RepairRun { id, order, .. } = run.get();
    let repair = Repair { deployment: &deployment, sites: &*sites, order: &order, who: &who, found: &found };
    let problem = match std::panic::AssertUnwindSafe(repair.run()).catch_unwind().await {
        Ok(ended) => ended.err().map(|error| error.to_string()),
        Err(_) => Some(
            "the repair failed because of an internal error. Please report this bug, and include the node's \
             log"
            .to_owned(),
        ),
    };
    let tables = found.get();
    let (state, repaired) =
        (RepairState::of(&tables, problem.is_some()), tables.iter().map(|one| one.repaired).sum::<u64>());
    tracing::info!(repair = id, channel = order.channel, ?state, repaired, problem, "a repair has ended");
    // Before the state changes, so that whoever waits for the repair then sees its effect.
    listener(&RepairRun { tables, ..run.get() });
    run.update(|run| (run.state, run.ended_ms, run.problem) = (state, Some(now_ms()), problem));
}

fn now_ms() -> u64 {
    WallClock.now().0 / 1_000
}
