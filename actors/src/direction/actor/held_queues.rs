//! Lets a direction's main queue manage its held-table queues. It creates them, runs a direction actor for
//! each, reports their holds, and joins them to the main queue again when they have caught up. The decisions
//! are made in [`weft_core::apply::hold`].

mod order;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use ractor::{Actor, ActorRef, ActorStatus, RpcReplyPort, SpawnErr};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use weft_core::apply::hold::limit::QueueLimit;
use weft_core::apply::hold::queue::{HeldQueue, QueueId, QueueOrder, everything};
use weft_core::apply::hold::regroup::Regroup;
use weft_core::apply::hold::rejoin::{MainQueueState, QueueJoin, RejoinStep, Rejoiner};
use weft_core::apply::hold::release::{HeldIn, Hold, HoldRelease, WayOut};
use weft_core::apply::hold::report::{HeldQueueReport, HeldQueueReports};
use weft_core::apply::hold::split::tables_for_new_queue;
use weft_core::apply::hold::ties::QueueTies;
use weft_core::common::scn::Scn;
use weft_core::common::stop::Reason;
use weft_core::common::tables::TableName;
use weft_core::common::unverified::{Doubt, DoubtCause};

use super::{Direction, DirectionState, RunState};
use crate::direction::args::DirectionArgs;
use crate::direction::chunks::CopySignals;
use crate::direction::holding::{HeldQueueLink, Holding, WatermarkInMemory};
use crate::direction::message::{Command, DirectionMessage};
use crate::direction_report::held::{HeldQueueStatus, shown};
use crate::direction_report::status::{DirectionStatus, Phase};
use crate::panics::catch_panic;
use crate::ports::TargetError;
use crate::shared_cell::SharedCell;
use crate::task;
pub(super) use order::with_foreign_keys;

/// How often the queues are checked while the main queue waits for a join.
const LOOK_EVERY: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(super) struct HeldActors {
    running: BTreeMap<QueueId, RunningQueue>,
    /// How foreign keys link the queues, as the last recovery found it.
    pub ties: QueueTies,
    /// See [`HeldQueueLink::bound`].
    bound: SharedCell<Scn>,
    paused: watch::Sender<bool>,
    rejoiner: Rejoiner,
    /// The rejoiner's times are measured from this moment.
    clock_start: Option<Instant>,
}

struct RunningQueue {
    actor: ActorRef<DirectionMessage>,
    status_cell: SharedCell<DirectionStatus>,
    report: SharedCell<HeldQueueReport>,
    limit: SharedCell<QueueLimit>,
}

fn reports_of(running: &BTreeMap<QueueId, RunningQueue>) -> BTreeMap<QueueId, HeldQueueReport> {
    running.iter().map(|(id, held_queue)| (*id, held_queue.report.get())).collect()
}

impl HeldActors {
    /// The SCN at which the main queue stops for a join.
    pub fn joins_at(&self) -> Option<Scn> {
        self.rejoiner.joins_at()
    }

    pub fn call_off_join(&mut self) {
        self.rejoiner.cancel();
    }

    /// Lets the held-table queues advance to the main queue's watermark.
    pub fn let_up_to(&self, watermark: Scn) {
        if !self.running.is_empty() && self.bound.get() != watermark {
            self.bound.set(watermark);
            self.running.values().for_each(|held_queue| _ = held_queue.actor.cast(DirectionMessage::Wake));
        }
    }

    fn end(&mut self, line: QueueId) {
        self.running.remove(&line).into_iter().for_each(|held_queue| held_queue.actor.stop(None));
    }
}

/// The future is boxed, because a direction's own future cannot contain that of another direction.
fn spawn_queue(
    args: DirectionArgs,
    main: ActorRef<DirectionMessage>,
) -> BoxFuture<'static, Result<ActorRef<DirectionMessage>, SpawnErr>> {
    async move { Ok(Actor::spawn_linked(None, Direction, Arc::new(args), main.get_cell()).await?.0) }.boxed()
}

impl DirectionState {
    /// Starts an actor for each held-table queue that the last recovery found, and stops all others.
    pub(super) async fn sync_queues(&mut self, myself: &ActorRef<DirectionMessage>) -> Result<(), SpawnErr> {
        if self.args.held_queue().is_some() || self.is_regrouping {
            return Ok(());
        }
        let rests = self.leaving || self.paused && self.before.is_none();
        self.held_actors.paused.send_if_modified(|known| std::mem::replace(known, rests) != rests);
        let is_over = |(id, held_queue): &(&QueueId, &RunningQueue)| {
            self.lines.get(**id).is_none() || held_queue.actor.get_status() == ActorStatus::Stopped
        };
        let over: Vec<QueueId> = self.held_actors.running.iter().filter(is_over).map(|(id, _)| *id).collect();
        over.into_iter().for_each(|line| self.held_actors.end(line));
        for id in self.lines.0.iter().map(|line| line.id) {
            if !self.held_actors.running.contains_key(&id) {
                let args = self.queue_args(id);
                let (status_cell, HeldQueueLink { report, limit, .. }) =
                    (args.status_cell.clone(), args.held_queue().expect("just made").clone());
                let actor = spawn_queue(args, myself.clone()).await?;
                self.held_actors.running.insert(id, RunningQueue { actor, status_cell, report, limit });
            }
        }
        self.limit_queues();
        self.show_queues();
        Ok(())
    }

    fn queue_args(&self, id: QueueId) -> DirectionArgs {
        let (main, holding) = (self.args.status_cell.clone(), self.args.holding());
        let held_queue = HeldQueueLink {
            id,
            bound: self.held_actors.bound.clone(),
            limit: SharedCell::default(),
            report: SharedCell::default(),
            main,
        };
        DirectionArgs {
            target: holding.target.held_queue(id),
            holding: Some(Holding { held_queue: Some(held_queue), delay: Duration::ZERO, ..holding.clone() }),
            paused: self.held_actors.paused.subscribe(),
            copy: Arc::new(CopySignals { stale: self.args.copy.stale.clone(), ..CopySignals::default() }),
            watermarks: Arc::new(WatermarkInMemory::default()),
            status_cell: SharedCell::default(),
            ..DirectionArgs::clone(&self.args)
        }
    }

    fn held_in<'a>(&'a self, direction: &'a str) -> HeldIn<'a> {
        let args = &self.args;
        HeldIn {
            direction,
            channel: &args.channel,
            target: &args.target_name,
            two_way: args.holding().two_way,
        }
    }

    fn show_queues(&self) {
        let (direction, positions) = (self.args.direction(), self.positions());
        let held = |line: &HeldQueue| {
            let held_queue = self.held_actors.running.get(&line.id)?;
            let DirectionStatus { phase, reason, watermark, passed_time, lag_us, .. } =
                held_queue.status_cell.get();
            let (report, watermark) = (held_queue.report.get(), watermark.unwrap_or(line.begins));
            let awaiting = self.awaiting(&positions, line.id);
            let trouble = report.trouble((line, watermark), (phase == Phase::Stopped, reason), awaiting);
            let shown = shown(self.held_in(&direction), line, report.hold.as_ref(), trouble);
            Some(HeldQueueStatus { line: line.clone(), watermark, passed_time, lag_us, shown })
        };
        let held = self.lines.0.iter().filter_map(held).collect();
        self.args.status_cell.update(|status| status.held = held);
    }

    /// Moves these tables and their descendants to a new held-table queue.
    pub(super) fn part(&mut self, myself: &ActorRef<DirectionMessage>, hold: Hold, tables: Vec<TableName>) {
        let RunState::Running(run) = &self.run_state else { return };
        let (args, lines, main) = (self.args.clone(), self.lines.clone(), run.stored_watermark());
        self.regroup(myself, async move {
            let holding = args.holding();
            let graph = order::foreign_keys(&args, &tables).await?;
            let tables =
                tables_for_new_queue(&lines, tables, (&graph, &holding.filter.tables), args.schedule.consistency);
            let names = tables.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
            let (direction, scn, code) = (args.direction(), hold.scn, hold.why.code.as_str());
            tracing::info!(direction, %scn, tables = names, code, why = hold.why.text, "moved tables to a held-table queue");
            holding.target.regroup(Regroup::part(main, tables, hold)).await
        });
    }

    /// Stops the main queue, does the `work`, and then recovers from the marks at the target.
    fn regroup(
        &mut self,
        myself: &ActorRef<DirectionMessage>,
        work: impl Future<Output = Result<(), TargetError>> + Send + 'static,
    ) {
        self.rest();
        let (myself, incarnation, mut regrouping) = (myself.clone(), self.incarnation, JoinSet::new());
        task::spawn_in(&mut regrouping, async move {
            let broke = |panicked| Err(TargetError::Refused(Reason::internal("holding tables", panicked)));
            let _ = myself.cast(DirectionMessage::Regrouped(
                incarnation,
                catch_panic(work).await.unwrap_or_else(broke),
            ));
        });
        (self.run_state, self.is_regrouping) = (RunState::Recovering { _taking_over: regrouping }, true);
    }

    pub(super) fn regrouped(&mut self, myself: &ActorRef<DirectionMessage>, result: Result<(), TargetError>) {
        match result {
            Ok(()) | Err(TargetError::Fenced(_)) => {
                self.run_state = RunState::Resting;
                self.begin(myself);
            }
            Err(error) => self.stop(myself, error.into()),
        }
    }

    fn join(&mut self, myself: &ActorRef<DirectionMessage>, QueueJoin { from, into }: QueueJoin) {
        let (direction, line) = (self.args.direction(), from.0);
        into.line.into_iter().chain([line]).for_each(|line| self.held_actors.end(line));
        let target = self.args.holding().target.clone();
        self.regroup(myself, async move {
            let ends = into.line.is_none();
            target.regroup(Regroup::Join { from, into }).await?;
            if ends {
                tracing::info!(direction, %line, "held tables have caught up");
            }
            Ok(())
        });
    }

    /// Looks for queues to join. It is called twice a second.
    pub(super) fn look_at_queues(&mut self, myself: &ActorRef<DirectionMessage>) {
        self.rejoin(myself, Rejoiner::tick);
    }

    /// Continues an attempt to join a held-table queue to the main queue.
    pub(super) fn look_at_join(&mut self, myself: &ActorRef<DirectionMessage>) {
        self.rejoin(myself, Rejoiner::check);
    }

    /// Gives the rejoiner the positions of all queues, and carries out its decision.
    fn rejoin(
        &mut self,
        myself: &ActorRef<DirectionMessage>,
        decide: fn(&mut Rejoiner, &MainQueueState, &HeldQueueReports<'_>, Duration) -> RejoinStep,
    ) {
        let RunState::Running(run) = &self.run_state else { return };
        let main = MainQueueState {
            stored: run.stored_watermark(),
            reached: run.reached(),
            may_regroup: run.may_regroup(),
            is_drained: run.is_drained(),
        };
        let HeldActors { running, ties, rejoiner, clock_start, .. } = &mut self.held_actors;
        let now = clock_start.get_or_insert_with(Instant::now).elapsed();
        let reports = HeldQueueReports { lines: &self.lines, ties, reports: reports_of(running) };
        let step = decide(rejoiner, &main, &reports, now);
        match step {
            RejoinStep::Nothing => {}
            RejoinStep::Join(join) => self.join(myself, *join),
            RejoinStep::CheckAgain => {
                let incarnation = self.incarnation;
                myself.send_after(LOOK_EVERY, move || DirectionMessage::Joining(incarnation));
            }
            RejoinStep::Resume => self.drive(myself),
        }
    }

    /// Stores that an operator has passed these statements, before the queue has reached them.
    pub(super) fn pass_statements(
        &self,
        line: QueueId,
        statements: Vec<Scn>,
        reply: RpcReplyPort<Result<(), String>>,
    ) {
        let Some(actor) = self.held_actors.running.get(&line).map(|held_queue| held_queue.actor.clone())
        else {
            let target = &self.args.target_name;
            let _ = reply
                .send(Err(format!("the held tables at {target} have changed meanwhile. Repeat the command")));
            return;
        };
        let target = self.args.holding().target.clone();
        task::spawn(async move {
            let storing = async {
                for scn in statements {
                    target.add_order(line, &QueueOrder::PassStatement(scn), None).await?;
                }
                Ok::<(), TargetError>(())
            };
            let stored = storing.await;
            // A queue reads its orders when it recovers.
            let _ = actor.cast(DirectionMessage::Retry(None));
            let _ = reply.send(stored.map_err(|error| error.to_string()));
        });
    }

    /// Passes or skips the hold with this number.
    pub(super) fn release_hold(&self, (number, way): (u32, WayOut), reply: RpcReplyPort<Result<(), String>>) {
        let (args, direction) = (self.args.clone(), self.args.direction());
        let found = self.held_actors.running.iter().find_map(|(line, held_queue)| {
            let hold =
                held_queue.report.get().hold.filter(|hold| hold.number(&direction, *line) == number)?;
            hold.outcome(way, self.held_in(&direction))?;
            Some((*line, held_queue.actor.clone(), held_queue.report.clone(), hold))
        });
        let Some((line, actor, report, hold)) = found else {
            let _ = reply.send(Err(format!(
                "hold {number} no longer exists, or does not allow this command. Check weft held list"
            )));
            return;
        };
        let waiting_to = self.held_actors.bound.get();
        let release = hold.release(way, waiting_to, args.schedule.consistency);
        match release {
            HoldRelease::Decide(decision) => {
                let _ = actor.cast(DirectionMessage::Command(Command::Decide(hold.scn, decision), reply));
            }
            HoldRelease::SkipGap => {
                let tables =
                    self.lines.get(line).map(|line| &line.tables).filter(|all| !all.contains(&everything()));
                let tables = tables.into_iter().flatten().map(|table| args.at_target(table));
                let doubt = Doubt::of(DoubtCause::SkippedChange, tables);
                task::spawn(async move {
                    match args.target.mark_unverified(&doubt).await {
                        Ok(()) => {
                            drop(actor.cast(DirectionMessage::Command(Command::SkipTo(waiting_to), reply)))
                        }
                        Err(error) => drop(reply.send(Err(error.to_string()))),
                    }
                });
            }
            HoldRelease::Order { order, record } => {
                task::spawn(async move {
                    let skips = record.as_deref().map(|text| (hold.scn, text));
                    let stored = args.holding().target.add_order(line, &order, skips).await;
                    if stored.is_ok() {
                        report.update(|report| report.released(&hold, &order, &args.target_name));
                        let _ = actor.cast(DirectionMessage::Retry(None));
                    }
                    let _ = reply.send(stored.map_err(|error| error.to_string()));
                });
            }
        }
    }
}
