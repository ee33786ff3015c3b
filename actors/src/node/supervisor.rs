//! Supervises the actors of an instance worker. It restarts those that crash, and reports them as dead
//! meanwhile.
//!
//! Failures of servers, networks and disks never end an actor, because it handles them as states. A crash is
//! therefore a bug. The actor is restarted from what is on disk, after a pause that doubles with each recent
//! crash. The supervisor never gives up, because the cause may go away, and the last status of a dead actor
//! would be taken for current.
//!
//! | Actor | Effect of a crash, until it runs again |
//! |---|---|
//! | Replicator | The node cannot serve the instance. Another node of its site does, if it can. |
//! | Follower | The node is not assigned the instance, and sends readers to other nodes. |
//! | Direction | The direction is shown as stopped, with the reason and a growing lag. |
//! | Shard | Its [`direction`](crate::direction) recovers from the marks. |
//! | Conflict resolver | The last write wins, and open conflicts stay open. |
//! | The supervisor itself | Its [`InstanceWorker`](super::instance_worker::InstanceWorker) restarts all actors. |

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use ::metrics::Counter;
use futures::future::BoxFuture;
use ractor::{Actor, ActorCell, ActorId, ActorProcessingErr, ActorRef, SpawnErr, SupervisionEvent};
use tokio::time::Instant;
use weft_core::common::stop::{Reason, StopCode};

use crate::metrics;
use crate::timing::Backoff;

/// Starts a child under the supervisor's cell.
pub type StartChild = Arc<dyn Fn(ActorCell) -> BoxFuture<'static, Result<ActorCell, SpawnErr>> + Send + Sync>;

/// Shows in the status and the metrics that a child is dead, and why. It is called at the crash, and then
/// every second until the child runs. The duration is the time since the previous call.
pub type ReportCrash = Arc<dyn Fn(&Reason, Duration) + Send + Sync>;

/// An actor that the supervisor starts and restarts.
#[derive(Clone)]
pub struct Child {
    pub kind: ChildKind,
    /// The name of its instance or direction, for logs.
    pub name: String,
    pub start: StartChild,
    pub report_crash: ReportCrash,
}

/// What a child does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChildKind {
    Replicator,
    Follower,
    Channel,
    Resolver,
}

impl ChildKind {
    /// The name used in logs and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            ChildKind::Replicator => "replicator",
            ChildKind::Follower => "follower",
            ChildKind::Channel => "channel",
            ChildKind::Resolver => "referee",
        }
    }
}

/// Messages to the supervisor, all from its own timers.
pub enum SupervisorMessage {
    /// Start this child again.
    Restart(usize),
    /// Sent every second, to report the dead children.
    Tick,
}

/// The pause before a restart after the first crash, and the longest pause.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// Crashes longer ago than this do not lengthen the pause.
const RECENT_CRASHES_WITHIN: Duration = Duration::from_secs(600);
const TICK: Duration = Duration::from_secs(1);

pub struct Supervisor;

pub struct SupervisorState {
    children: Vec<Child>,
    running: HashMap<ActorId, usize>,
    /// The times of each child's recent crashes.
    deaths: Vec<Vec<Instant>>,
    /// The reason for each child that is not running.
    dead: BTreeMap<usize, Reason>,
}

impl Actor for Supervisor {
    type Msg = SupervisorMessage;
    type State = SupervisorState;
    type Arguments = Vec<Child>;

    async fn pre_start(
        &self,
        myself: ActorRef<SupervisorMessage>,
        children: Vec<Child>,
    ) -> Result<SupervisorState, ActorProcessingErr> {
        let deaths = vec![Vec::new(); children.len()];
        let mut state = SupervisorState { children, running: HashMap::new(), deaths, dead: BTreeMap::new() };
        for index in 0..state.children.len() {
            state.start(&myself, index).await?;
        }
        // The counters are exported at zero, or Prometheus would miss their first increment.
        state.children.iter().for_each(|child| deaths_of(child.kind).increment(0));
        myself.send_interval(TICK, || SupervisorMessage::Tick);
        Ok(state)
    }

    async fn handle(
        &self,
        myself: ActorRef<SupervisorMessage>,
        message: SupervisorMessage,
        state: &mut SupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            SupervisorMessage::Restart(index) => match state.start(&myself, index).await {
                Ok(()) => drop(state.dead.remove(&index)),
                Err(error) => state.died(&myself, index, &error.to_string()),
            },
            SupervisorMessage::Tick => state.report_crash(),
        }
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<SupervisorMessage>,
        event: SupervisionEvent,
        state: &mut SupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        match event {
            SupervisionEvent::ActorFailed(who, error) => {
                if let Some(index) = state.running.remove(&who.get_id()) {
                    state.died(&myself, index, &error.to_string());
                }
            }
            // A child stops normally only when the instance worker changes its role.
            SupervisionEvent::ActorTerminated(who, ..) => {
                state.running.remove(&who.get_id());
            }
            SupervisionEvent::ActorStarted(_) | SupervisionEvent::ProcessGroupChanged(_) => {}
        }
        Ok(())
    }
}

impl SupervisorState {
    async fn start(&mut self, myself: &ActorRef<SupervisorMessage>, index: usize) -> Result<(), SpawnErr> {
        let cell = (self.children[index].start)(myself.get_cell()).await?;
        self.running.insert(cell.get_id(), index);
        Ok(())
    }

    fn died(&mut self, myself: &ActorRef<SupervisorMessage>, index: usize, error: &str) {
        let Child { kind, name, report_crash, .. } = &self.children[index];
        let deaths = &mut self.deaths[index];
        deaths.retain(|at| at.elapsed() < RECENT_CRASHES_WITHIN);
        deaths.push(Instant::now());
        let pause = pause_after(deaths.len());
        deaths_of(*kind).increment(1);
        let kind = kind.as_str();
        tracing::error!(
            actor = kind,
            name,
            error,
            deaths = deaths.len(),
            ?pause,
            "a worker crashed and will be restarted"
        );
        let why = StopCode::InternalError.because(format!(
            "the {kind} worker crashed on this node: {}. It restarts automatically after {} s. Please \
             report this bug",
            error.replace(['\n', '\r'], " "),
            pause.as_secs()
        ));
        report_crash(&why, Duration::ZERO);
        self.dead.insert(index, why);
        myself.send_after(pause, move || SupervisorMessage::Restart(index));
    }

    fn report_crash(&self) {
        self.dead.iter().for_each(|(index, why)| (self.children[*index].report_crash)(why, TICK));
    }
}

fn deaths_of(kind: ChildKind) -> Counter {
    metrics::NODE_ACTOR_DEATHS.counter(&[("actor", kind.as_str())])
}

/// The pause after this many recent deaths, of which there is at least one.
fn pause_after(deaths: usize) -> Duration {
    Backoff::new(PAUSE, PAUSE_MAX).after(u32::try_from(deaths - 1).unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::FutureExt;

    use super::*;

    /// Dies as soon as it runs, while there are deaths left.
    struct Mortal;

    impl Actor for Mortal {
        type Msg = ();
        type State = Arc<AtomicUsize>;
        type Arguments = Arc<AtomicUsize>;

        async fn pre_start(
            &self,
            myself: ActorRef<()>,
            deaths: Arc<AtomicUsize>,
        ) -> Result<Arc<AtomicUsize>, ActorProcessingErr> {
            myself.cast(())?;
            Ok(deaths)
        }

        async fn handle(
            &self,
            _myself: ActorRef<()>,
            _message: (),
            deaths: &mut Arc<AtomicUsize>,
        ) -> Result<(), ActorProcessingErr> {
            match deaths.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)) {
                Ok(_) => Err("an invariant\nis broken".into()),
                Err(_) => Ok(()),
            }
        }
    }

    #[test]
    fn the_pause_doubles_with_each_death_of_late_up_to_a_minute() {
        let pauses: Vec<u64> = (1..=8).map(|deaths| pause_after(deaths).as_secs()).collect();
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
        assert_eq!(pause_after(10_000), PAUSE_MAX);
    }

    /// A direction was once given up after its eleventh crash, and its last state and lag were shown forever.
    #[tokio::test(start_paused = true)]
    async fn a_child_that_keeps_dying_is_told_dead_all_the_time_and_is_back_once_the_cause_is_gone() {
        let left = Arc::new(AtomicUsize::new(12));
        let told: Arc<Mutex<Vec<(Reason, Duration)>>> = Arc::default();
        let (deaths, said) = (left.clone(), told.clone());
        let child = Child {
            kind: ChildKind::Channel,
            name: "orders".into(),
            start: Arc::new(move |supervisor| {
                let deaths = deaths.clone();
                async move { Ok(Actor::spawn_linked(None, Mortal, deaths, supervisor).await?.0.get_cell()) }
                    .boxed()
            }),
            report_crash: Arc::new(move |why, after| {
                said.lock().expect("no holder of the lock panics").push((why.clone(), after));
            }),
        };
        let began = Instant::now();
        let (supervisor, ends) = Actor::spawn(None, Supervisor, vec![child]).await.expect("it starts");
        while left.load(Ordering::Relaxed) > 0 {
            assert!(began.elapsed() < Duration::from_secs(600), "it is not started again");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        let dead_for = began.elapsed();
        tokio::time::sleep(2 * PAUSE_MAX).await;
        let told = std::mem::take(&mut *told.lock().expect("no holder of the lock panics"));
        let (why, _) = &told[0];
        assert!(why.code == StopCode::InternalError && why.text.contains("an invariant is broken"), "{why}");
        let summed: Duration = told.iter().map(|(_, after)| *after).sum();
        let last_pause = dead_for + PAUSE_MAX;
        assert!(
            summed + 13 * TICK >= last_pause && summed <= last_pause + 13 * TICK,
            "{summed:?} of {last_pause:?}"
        );
        supervisor.stop(None);
        ends.await.expect("it ends");
    }
}
