//! The supervisor of a post: keeps its actors alive, and says so while one is not.
//!
//! Troubles of the world (servers, networks, disks) never end an actor; they are its states. An actor that dies broke
//! an invariant. It is started afresh from what is durable, after a pause that doubles with each death of late, so that
//! one that keeps dying does no harm in a loop. None is given up for good: the cause may go, and what a dead actor said
//! last would be taken for true.
//!
//! | actor | what its death means until it runs again |
//! |---|---|
//! | replicator | the node cannot serve the instance: another one of its site does, if it can |
//! | follower | the node is given nothing of the instance to serve, and sends readers to others |
//! | direction | the direction is stopped, with the reason and a lag that grows |
//! | shard of a direction | the direction recovers from its marks: see [`direction`](crate::direction) |
//! | referee | the last write holds, and open conflicts grow old |
//! | the supervisor itself | its [`Post`](super::post::Post) begins anew with all of them |

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use ::metrics::Counter;
use futures::future::BoxFuture;
use ractor::{Actor, ActorCell, ActorId, ActorProcessingErr, ActorRef, SpawnErr, SupervisionEvent};
use tokio::time::Instant;
use weft_core::stop::{Reason, StopCode};

use crate::metrics;
use crate::pace::Backoff;

/// Starts a child under the supervisor's cell.
pub type StartChild = Arc<dyn Fn(ActorCell) -> BoxFuture<'static, Result<ActorCell, SpawnErr>> + Send + Sync>;

/// Has status and metrics say that a child is dead, and why: at its death and every second until it runs. The time is
/// how long ago that was said last.
pub type TellDead = Arc<dyn Fn(&Reason, Duration) + Send + Sync>;

/// A child.
#[derive(Clone)]
pub struct Child {
    pub kind: ChildKind,
    /// What it does that for, for logs.
    pub name: String,
    pub start: StartChild,
    pub tell_dead: TellDead,
}

/// What a child does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChildKind {
    Replicator,
    Follower,
    Channel,
    Referee,
}

impl ChildKind {
    /// As logs and metrics have it.
    pub fn as_str(self) -> &'static str {
        match self {
            ChildKind::Replicator => "replicator",
            ChildKind::Follower => "follower",
            ChildKind::Channel => "channel",
            ChildKind::Referee => "referee",
        }
    }
}

/// Messages to the supervisor, all from its own timers.
pub enum SupervisorMessage {
    /// Start this child again.
    Restart(usize),
    /// Every second: say who is dead.
    Tick,
}

/// The pause before a child is started again: after its first death, and at most.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// Deaths longer ago than this do not lengthen it.
const OF_LATE: Duration = Duration::from_secs(600);
const TICK: Duration = Duration::from_secs(1);

pub struct Supervisor;

pub struct SupervisorState {
    children: Vec<Child>,
    running: HashMap<ActorId, usize>,
    /// When each child died of late.
    deaths: Vec<Vec<Instant>>,
    /// Why, by child, of those that do not run.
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
        // A counter that is there only once it counted hides its first step.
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
            SupervisorMessage::Tick => state.tell_dead(),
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
            // Only the end of the post's work stops a child.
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
        let Child { kind, name, tell_dead, .. } = &self.children[index];
        let deaths = &mut self.deaths[index];
        deaths.retain(|at| at.elapsed() < OF_LATE);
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
        tell_dead(&why, Duration::ZERO);
        self.dead.insert(index, why);
        myself.send_after(pause, move || SupervisorMessage::Restart(index));
    }

    fn tell_dead(&self) {
        self.dead.iter().for_each(|(index, why)| (self.children[*index].tell_dead)(why, TICK));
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

    /// After its eleventh death a direction was given up, and its last state and lag were shown for ever.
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
            tell_dead: Arc::new(move |why, after| {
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
