//! The main line's care of its side lines: it parts them, has each run by a direction actor of its own, shows what they
//! wait at, and joins them.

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
use weft_core::channel::recovery::StoredWatermark;
use weft_core::channel::repeat_doubt::RepeatDecision;
use weft_core::delivery::Consistency;
use weft_core::hold::limit::LineLimit;
use weft_core::hold::line::{LineId, LineOrder, SideLine, everything};
use weft_core::hold::regroup::{LineAt, Regroup};
use weft_core::hold::ties::LineTies;
use weft_core::hold::waiting::{HeldIn, Hold, HoldKind, WayOut};
use weft_core::scn::Scn;
use weft_core::stop::{Reason, StopCode};
use weft_core::tables::{TableName, may_be_chosen};
use weft_core::unverified::{Doubt, DoubtCause};

use super::{Direction, DirectionState, Life};
use crate::board::Board;
use crate::caught::caught;
use crate::direction::args::DirectionArgs;
use crate::direction::chunks::CopySignals;
use crate::direction::holding::{Holding, SideLink, SideReport, WatermarkInMemory};
use crate::direction::message::{Command, DirectionMessage};
use crate::ports::TargetError;
use crate::report::held::{HeldLine, shown};
use crate::report::status::{DirectionStatus, Phase};
use crate::task;
pub(super) use order::with_foreign_keys;

/// The main line stands still for so long at most while a side line comes up to it.
const JOIN_WITHIN: Duration = Duration::from_secs(1);
/// Where that was in vain.
const JOIN_AGAIN_AFTER: Duration = Duration::from_secs(5);
const LOOK_EVERY: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(super) struct Sides {
    running: BTreeMap<LineId, RunningSide>,
    /// As the last recovery found them.
    pub ties: LineTies,
    /// See [`SideLink::bound`].
    bound: Board<Scn>,
    /// The same a tick ago: a line that has got there is close enough to be joined.
    bound_before: Scn,
    paused: watch::Sender<bool>,
    joining: Option<Joining>,
    join_after: Option<Instant>,
}

struct RunningSide {
    actor: ActorRef<DirectionMessage>,
    board: Board<DirectionStatus>,
    report: Board<SideReport>,
    limit: Board<LineLimit>,
}

struct Joining {
    line: LineId,
    at: Scn,
    /// Since when the main line is there.
    stands_since: Option<Instant>,
}

impl Sides {
    /// Where the main line stops to be joined.
    pub fn joins_at(&self) -> Option<Scn> {
        self.joining.as_ref().map(|joining| joining.at)
    }

    pub fn call_off_join(&mut self) {
        self.joining = None;
    }

    /// The main line has come so far.
    pub fn let_up_to(&self, watermark: Scn) {
        if !self.running.is_empty() && self.bound.get() != watermark {
            self.bound.set(watermark);
            self.running.values().for_each(|side| _ = side.actor.cast(DirectionMessage::Wake));
        }
    }

    fn end(&mut self, line: LineId) {
        self.running.remove(&line).into_iter().for_each(|side| side.actor.stop(None));
    }
}

/// Boxed, as a direction's own future cannot hold that of another.
fn spawn_side(
    args: DirectionArgs,
    main: ActorRef<DirectionMessage>,
) -> BoxFuture<'static, Result<ActorRef<DirectionMessage>, SpawnErr>> {
    async move { Ok(Actor::spawn_linked(None, Direction, Arc::new(args), main.get_cell()).await?.0) }.boxed()
}

impl DirectionState {
    /// Has an actor run each side line that the last recovery found, and no other.
    pub(super) async fn keep_sides(&mut self, myself: &ActorRef<DirectionMessage>) -> Result<(), SpawnErr> {
        if self.args.side().is_some() || self.is_regrouping {
            return Ok(());
        }
        let rests = self.leaving || self.paused && self.before.is_none();
        self.sides.paused.send_if_modified(|known| std::mem::replace(known, rests) != rests);
        let is_over = |(id, side): &(&LineId, &RunningSide)| {
            self.lines.get(**id).is_none() || side.actor.get_status() == ActorStatus::Stopped
        };
        let over: Vec<LineId> = self.sides.running.iter().filter(is_over).map(|(id, _)| *id).collect();
        over.into_iter().for_each(|line| self.sides.end(line));
        for id in self.lines.0.iter().map(|line| line.id) {
            if !self.sides.running.contains_key(&id) {
                let args = self.side_args(id);
                let (board, SideLink { report, limit, .. }) =
                    (args.board.clone(), args.side().expect("just made").clone());
                let actor = spawn_side(args, myself.clone()).await?;
                self.sides.running.insert(id, RunningSide { actor, board, report, limit });
            }
        }
        self.limit_sides();
        self.show_sides();
        Ok(())
    }

    fn side_args(&self, id: LineId) -> DirectionArgs {
        let (main, holding) = (self.args.board.clone(), self.args.holding());
        let side = SideLink {
            id,
            bound: self.sides.bound.clone(),
            limit: Board::default(),
            report: Board::default(),
            main,
        };
        DirectionArgs {
            target: holding.target.side(id),
            holding: Some(Holding { side: Some(side), delay: Duration::ZERO, ..holding.clone() }),
            paused: self.sides.paused.subscribe(),
            copy: Arc::new(CopySignals { stale: self.args.copy.stale.clone(), ..CopySignals::default() }),
            watermarks: Arc::new(WatermarkInMemory::default()),
            board: Board::default(),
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

    fn show_sides(&self) {
        let (direction, positions) = (self.args.direction(), self.positions());
        let held = |line: &SideLine| {
            let side = self.sides.running.get(&line.id)?;
            let DirectionStatus { phase, reason, watermark, passed_time, lag_us, .. } = side.board.get();
            let hold = side.report.get().hold;
            let is_kept = phase == Phase::Stopped || hold.is_none();
            let trouble =
                reason.filter(|_| is_kept && hold.as_ref().is_none_or(|hold| hold.kind != HoldKind::Gap));
            let trouble = trouble.or_else(|| self.awaiting(&positions, line.id).filter(|_| hold.is_none()));
            // Until it has got to where it parted, what was said then is all that is known.
            let watermark = watermark.unwrap_or(line.begins);
            let trouble = trouble.or((hold.is_none() && watermark < line.held_at).then(|| line.why.clone()));
            let shown = shown(self.held_in(&direction), line, hold.as_ref(), trouble);
            Some(HeldLine { line: line.clone(), watermark, passed_time, lag_us, shown })
        };
        let held = self.lines.0.iter().filter_map(held).collect();
        self.args.board.update(|status| status.held = held);
    }

    /// Gives these tables and their descendants to a new side line.
    pub(super) fn part(&mut self, myself: &ActorRef<DirectionMessage>, hold: Hold, tables: Vec<TableName>) {
        let Life::Running(run) = &self.life else { return };
        let (args, lines, main) = (self.args.clone(), self.lines.clone(), run.stored_watermark());
        self.regroup(myself, async move {
            let holding = args.holding();
            let graph = order::foreign_keys(&args, &tables).await?;
            let tied = graph.with_descendants(tables.clone()).into_iter();
            let tied = tied.filter(|table| may_be_chosen(&holding.filter.tables, table));
            // Commits in the source's order leave no table that could go on.
            let tables = lines.to_part(tied.chain(tables), args.schedule.consistency == Consistency::Ordered);
            let Hold { scn, kind, why, .. } = hold;
            let orders =
                if let HoldKind::Fuse(blown) = kind { vec![LineOrder::Blown(blown)] } else { Vec::new() };
            let names = tables.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
            let (direction, code) = (args.direction(), why.code.as_str());
            tracing::info!(direction, %scn, tables = names, code, why = why.text, "moved tables to a held-table queue");
            holding
                .target
                .regroup(Regroup::Part { main, tables, held_at: scn.transaction(), why, orders })
                .await
        });
    }

    /// Ends this life, does it, and recovers from what the target says then.
    fn regroup(
        &mut self,
        myself: &ActorRef<DirectionMessage>,
        work: impl Future<Output = Result<(), TargetError>> + Send + 'static,
    ) {
        self.rest();
        let (myself, incarnation, mut regrouping) = (myself.clone(), self.incarnation, JoinSet::new());
        task::spawn_in(&mut regrouping, async move {
            let broke = |panicked| Err(TargetError::Refused(Reason::internal("holding tables", panicked)));
            let _ = myself
                .cast(DirectionMessage::Regrouped(incarnation, caught(work).await.unwrap_or_else(broke)));
        });
        (self.life, self.is_regrouping) = (Life::Recovering { _taking_over: regrouping }, true);
    }

    pub(super) fn regrouped(&mut self, myself: &ActorRef<DirectionMessage>, result: Result<(), TargetError>) {
        match result {
            Ok(()) | Err(TargetError::Fenced(_)) => {
                self.life = Life::Resting;
                self.begin(myself);
            }
            Err(error) => self.stop(myself, error.into()),
        }
    }

    fn join(&mut self, myself: &ActorRef<DirectionMessage>, from: (LineId, StoredWatermark), into: LineAt) {
        let (direction, line) = (self.args.direction(), from.0);
        into.line.into_iter().chain([line]).for_each(|line| self.sides.end(line));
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

    /// Twice a second: begins to join a line that has caught up, or joins two that stand at one statement.
    pub(super) fn look_at_sides(&mut self, myself: &ActorRef<DirectionMessage>) {
        let Life::Running(run) = &self.life else { return };
        let sides = &mut self.sides;
        let close = std::mem::replace(&mut sides.bound_before, run.watermark());
        let reached = run.reached();
        if sides.joining.is_some()
            || !run.may_regroup()
            || sides.join_after.is_some_and(|after| after > Instant::now())
        {
            return;
        }
        if self.join_tied(myself) {
            return;
        }
        let sides = &mut self.sides;
        let reports: Vec<(LineId, SideReport)> =
            sides.running.iter().map(|(id, side)| (*id, side.report.get())).collect();
        let mut standing = BTreeMap::new();
        for (line, SideReport { hold, stood, place, .. }) in reports {
            if let Some((hold, stored)) = hold.filter(|hold| hold.kind == HoldKind::Shared).zip(stood) {
                if let Some(into) =
                    standing.insert(hold.scn, LineAt { line: Some(line), stored: stored.clone() })
                {
                    return self.join(myself, (line, stored), into);
                }
            } else if let Some((_, has)) = place.filter(|(stored, _)| stored.watermark >= close)
                && self.lines.may_join(line)
                && !sides.ties.has(line)
            {
                sides.joining = Some(Joining { line, at: reached.max(has), stands_since: None });
                return self.look_at_join(myself);
            }
        }
    }

    /// Joins the line once both are at one place.
    pub(super) fn look_at_join(&mut self, myself: &ActorRef<DirectionMessage>) {
        let (Some(joining), Life::Running(run)) = (&mut self.sides.joining, &self.life) else { return };
        let place = self.sides.running.get(&joining.line).and_then(|side| side.report.get().place);
        let is_there = run.watermark() == joining.at && run.is_drained();
        let stood = is_there.then(|| joining.stands_since.get_or_insert_with(Instant::now).elapsed());
        // After a failover, a change may come again that only the main line has applied. It must have come before the join.
        let epoch = joining.at.epoch;
        let is_early = |side: &StoredWatermark| run.stored_watermark().gtids.is_ahead_of(&side.gtids, epoch);
        match place.filter(|(side, _)| run.may_regroup() && !is_early(side)) {
            Some((stored, _)) if is_there && stored.watermark == joining.at => {
                let (line, main) = (joining.line, LineAt { line: None, stored: run.stored_watermark() });
                self.join(myself, (line, stored), main);
            }
            Some(_) if stood.is_none_or(|stood| stood < JOIN_WITHIN) => {
                let incarnation = self.incarnation;
                myself.send_after(LOOK_EVERY, move || DirectionMessage::Joining(incarnation));
            }
            _ => {
                (self.sides.joining, self.sides.join_after) = (None, Some(Instant::now() + JOIN_AGAIN_AFTER));
                self.drive(myself);
            }
        }
    }

    /// Stores that these statements are passed, before the line has got to them.
    pub(super) fn pass_statements(
        &self,
        line: LineId,
        statements: Vec<Scn>,
        reply: RpcReplyPort<Result<(), String>>,
    ) {
        let Some(actor) = self.sides.running.get(&line).map(|side| side.actor.clone()) else {
            let target = &self.args.target_name;
            let _ = reply
                .send(Err(format!("the held tables at {target} have changed meanwhile. Repeat the command")));
            return;
        };
        let target = self.args.holding().target.clone();
        task::spawn(async move {
            let storing = async {
                for scn in statements {
                    target.add_order(line, &LineOrder::PassStatement(scn), None).await?;
                }
                Ok::<(), TargetError>(())
            };
            let stored = storing.await;
            // A line reads its orders when it recovers.
            let _ = actor.cast(DirectionMessage::Retry(None));
            let _ = reply.send(stored.map_err(|error| error.to_string()));
        });
    }

    /// Has the line that waits under this number go on by this way.
    pub(super) fn take_way_out(&self, (number, way): (u32, WayOut), reply: RpcReplyPort<Result<(), String>>) {
        let (args, direction) = (self.args.clone(), self.args.direction());
        let found = self.sides.running.iter().find_map(|(line, side)| {
            let hold = side.report.get().hold.filter(|hold| hold.number(&direction, *line) == number)?;
            hold.outcome(way, self.held_in(&direction))?;
            Some((*line, side.actor.clone(), side.report.clone(), hold))
        });
        let Some((line, actor, report, hold)) = found else {
            let _ = reply.send(Err(format!(
                "hold {number} no longer exists, or does not allow this command. Check weft held list"
            )));
            return;
        };
        if hold.kind == HoldKind::InDoubt {
            let decision = if way == WayOut::Pass { RepeatDecision::Apply } else { RepeatDecision::Skip };
            let _ = actor.cast(DirectionMessage::Command(Command::Decide(hold.scn, decision), reply));
            return;
        }
        let waiting_to = self.sides.bound.get();
        if hold.kind == HoldKind::Gap {
            let tables =
                self.lines.get(line).map(|line| &line.tables).filter(|all| !all.contains(&everything()));
            let tables = tables.into_iter().flatten().map(|table| args.at_target(table));
            let doubt = Doubt::of(DoubtCause::SkippedChange, tables);
            task::spawn(async move {
                match args.target.mark_unverified(&doubt).await {
                    Ok(()) => drop(actor.cast(DirectionMessage::Command(Command::SkipTo(waiting_to), reply))),
                    Err(error) => drop(reply.send(Err(error.to_string()))),
                }
            });
            return;
        }
        task::spawn(async move {
            let what = format!(
                "skipped: {}",
                hold.statement.iter().chain([&hold.why.text]).cloned().collect::<Vec<_>>().join(": ")
            );
            let skips = (way == WayOut::Skip).then_some((hold.scn, what.as_str()));
            let order = hold.order(way, waiting_to, args.schedule.consistency);
            let stored = args.holding().target.add_order(line, &order, skips).await;
            if stored.is_ok() {
                // A passed statement stays in the status until it has run, because the target may still refuse it.
                let passed = matches!(order, LineOrder::PassStatement(_)).then(|| Hold {
                    kind: HoldKind::Running,
                    why: StopCode::DdlInProgress.because(format!(
                        "the statement was passed, and is running at {} or about to start",
                        args.target_name
                    )),
                    ..hold.clone()
                });
                report.update(|report| {
                    if report.hold.as_ref().is_some_and(|told| told.scn == hold.scn) {
                        report.hold = passed;
                    }
                });
                let _ = actor.cast(DirectionMessage::Retry(None));
            }
            let _ = reply.send(stored.map_err(|error| error.to_string()));
        });
    }
}
