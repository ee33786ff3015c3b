//! Examines a change that cannot simply be applied, such as DDL or a mass delete, and acts on the result. A
//! queue's intake stops at such a change, which is called its gate. The main queue moves tables that must
//! wait to a held-table queue, and that queue waits with them. The decisions are made in [`weft_core::apply::hold`].
//!
//! | File | Contents |
//! |---|---|
//! | `statement` | Runs a statement at the target, exactly once, or holds it. |
//! | `history` | Reads the target's recent statements on some tables. |
//! | `noop_drop` | Recognizes a `DROP TABLE IF EXISTS` that dropped nothing. |
//! | `follow_up` | Orders the copies that a statement calls for, and marks tables as unverified. |
//! | `approval` | Asks whether a migration has approved a statement. |
//! | `cascades` | Ensures that the changes after a statement cascade by the right foreign keys. |
//! | `new_tables` | Orders copies of tables that the target lacks. |
//! | `rows` | Handles rows that trip the mass-delete guard, do not fit, or are skipped. |

mod approval;
mod cascades;
pub(super) mod follow_up;
mod history;
mod new_tables;
pub(super) mod noop_drop;
mod rows;
mod statement;

use std::time::Duration;

use ractor::ActorRef;
use tokio::time::Instant;
use weft_core::apply::hold::intake::Gate;
use weft_core::apply::hold::queue::{GuardTrip, QueueOrder};
use weft_core::apply::hold::release::{Hold, HoldKind};
use weft_core::apply::hold::report::{HeldQueueReport, HeldQueueState};
use weft_core::apply::hold::settle::DdlRules;
use weft_core::apply::hold::split::StopResponse;
use weft_core::capture::ddl::DdlPolicy;
use weft_core::common::scn::Scn;
use weft_core::common::stop::{Reason, Stop, StopCode};
use weft_core::common::tables::TableName;

use self::statement::{StatementRunner, waits};
use super::{DirectionState, RETRY, RunState};
use crate::direction::args::DirectionArgs;
use crate::direction::holding::{GateOutcome, Holding};
use crate::direction::message::DirectionMessage;
use crate::panics::catch_panic;
use crate::ports::TargetError;
use crate::task;

/// The main queue waits this long for a statement. After that the statement keeps running, and only its
/// tables wait.
const STATEMENT_MAX: Duration = Duration::from_millis(700);

fn ddl_rules<'a>(args: &'a DirectionArgs, holding: &'a Holding) -> DdlRules<'a> {
    DdlRules {
        source: &args.source,
        target: &args.target_name,
        policy: holding.policy,
        two_way: holding.two_way,
        tables: &args.schedule.tables,
        filter: &holding.filter,
        fuse: holding.fuse,
        ddl_rows_max: holding.ddl_rows_max,
        is_compared: holding.is_compared,
        has_history: holding.history.is_some(),
    }
}

impl DirectionState {
    /// Starts to examine the change at which the intake has stopped, once everything before it is applied.
    pub(super) fn look_at_gate(&mut self, myself: &ActorRef<DirectionMessage>) {
        let RunState::Running(run) = &mut self.run_state else { return };
        let Some(gate) = run.take_gate() else { return };
        let (args, epoch) = (self.args.clone(), run.epoch());
        match gate {
            Gate::Statement(statement) => {
                let why = format!("the statement is running at {}", args.target_name);
                let runs = waits(&statement, HoldKind::Running, StopCode::DdlInProgress.because(why));
                let (incarnation, scn) = (self.incarnation, statement.scn);
                if args.holding().policy == DdlPolicy::Replicate {
                    myself.send_after(STATEMENT_MAX, move || {
                        DirectionMessage::TakesLong(incarnation, scn, runs)
                    });
                }
                self.find(myself, async move {
                    cascades::settle(StatementRunner {
                        args: &args,
                        holding: args.holding(),
                        statement: &statement,
                        epoch,
                    })
                    .await
                });
            }
            Gate::Shared(statement) => {
                let why = StopCode::DdlInProgress
                    .because("the statement also affects tables that are held at an earlier change");
                self.found(myself, waits(&statement, HoldKind::Shared, why), Duration::ZERO);
            }
            Gate::Depends(change) => {
                let hold = change.hold(&args.target_name);
                self.found(myself, GateOutcome::Waits(hold, change.tables), Duration::ZERO);
            }
            Gate::DeleteCount(losses) => {
                self.find(myself, async move { rows::count(&args, args.holding(), losses).await })
            }
            Gate::SkippedRows(discards) => {
                self.find(myself, async move { rows::discard(&args, &discards.deliveries).await })
            }
            Gate::Blown(at) => {
                let held_queue = args.held_queue().expect("only a held-table queue has orders").clone();
                held_queue.report.update(|report| report.hold = Some(at.clone().hold(args.holding().fuse)));
                // The binlog does not tell how many rows a cascade deletes.
                if at.cascades_into.is_none() {
                    run.beside(rows::tally(args.pulls.clone(), run.watermark(), at, held_queue));
                }
            }
        }
    }

    /// Responds to a change that a shard could not apply. `tables` are those of the change, by the target's names.
    pub(super) fn handle_rejection(
        &mut self,
        myself: &ActorRef<DirectionMessage>,
        stop: Stop,
        tables: Vec<TableName>,
    ) {
        new_tables::after_refusal(&self.args, &stop.reason, &tables);
        let RunState::Running(run) = &mut self.run_state else { return self.stop(myself, stop) };
        let args = self.args.clone();
        let blown = stop.scn.and_then(|scn| run.cascades.blown_at(scn));
        let policy = args.holding.as_ref().map(|holding| holding.policy);
        let response =
            StopResponse::of((&stop, tables.as_slice()), blown, policy, args.held_queue().is_some());
        match response {
            StopResponse::Restart => {
                tracing::info!(
                    direction = args.direction(),
                    why = stop.reason.text,
                    "restarting the direction to apply its changes in another order"
                );
                self.restart(myself);
            }
            StopResponse::HoldDeletes(at) => {
                if run.give_up() {
                    self.hold_deletes(myself, GuardTrip { table: args.at_source(&at.table), ..at });
                }
            }
            StopResponse::HoldRows(scn) => {
                if run.give_up() {
                    self.find(myself, async move {
                        rows::misfit((&args, args.holding()), (scn, stop.reason), tables).await
                    });
                }
            }
            StopResponse::StopLine => self.stop(myself, stop),
        }
    }

    /// The mass-delete guard has tripped: the table's changes wait for an operator from there on.
    fn hold_deletes(&mut self, myself: &ActorRef<DirectionMessage>, at: GuardTrip) {
        let (args, table) = (self.args.clone(), at.table.clone());
        match args.held_queue().map(|held_queue| held_queue.id) {
            None => self.part(myself, at.hold(args.holding().fuse), vec![table]),
            Some(line) => self.find(myself, async move {
                args.holding().target.add_order(line, &QueueOrder::Blown(at), None).await?;
                Ok(GateOutcome::Ordered)
            }),
        }
    }

    /// Examines a change in a task. The task outlives a restart of the queue, so that a statement that has
    /// started also completes.
    fn find(
        &self,
        myself: &ActorRef<DirectionMessage>,
        finding: impl Future<Output = Result<GateOutcome, TargetError>> + Send + 'static,
    ) {
        let (myself, incarnation, began) = (myself.clone(), self.incarnation, Instant::now());
        task::spawn(async move {
            let broke =
                |panicked| Err(TargetError::Refused(Reason::internal("examining a change", panicked)));
            let finding = catch_panic(finding).await.unwrap_or_else(broke).into();
            let _ = myself.cast(DirectionMessage::Found(incarnation, finding, began.elapsed()));
        });
    }

    /// Holds the tables of a statement that is still running, as `runs` describes it.
    pub(super) fn takes_long(&mut self, myself: &ActorRef<DirectionMessage>, scn: Scn, runs: GateOutcome) {
        let RunState::Running(run) = &self.run_state else { return };
        let is_there = matches!(run.intake.gate(), Some(Gate::Statement(statement)) if statement.scn == scn);
        match (runs, self.args.held_queue()) {
            (GateOutcome::Waits(hold, tables), None) if is_there => self.part(myself, hold, tables),
            (GateOutcome::Waits(hold, _), Some(held_queue)) if is_there => {
                held_queue.report.update(|report| _ = report.hold.get_or_insert(hold));
            }
            _ => {}
        }
    }

    pub(super) fn found(
        &mut self,
        myself: &ActorRef<DirectionMessage>,
        finding: GateOutcome,
        took: Duration,
    ) {
        let RunState::Running(run) = &mut self.run_state else { return };
        let held_queue = self.args.held_queue().cloned();
        match (finding, held_queue) {
            (GateOutcome::Settled, _) => run.open_gate(),
            (GateOutcome::Counted(losses, rows), _) => {
                match run.intake.fuse.as_mut().is_some_and(|fuse| fuse.blows(&losses, rows)) {
                    true => self.hold_deletes(myself, losses.at),
                    false => run.open_gate(),
                }
            }
            (GateOutcome::Waits(hold, tables) | GateOutcome::Defers(hold, tables), None) => {
                self.part(myself, hold, tables)
            }
            (GateOutcome::Waits(hold, _), Some(held_queue)) => {
                let stored = (hold.kind == HoldKind::Shared).then(|| run.stored_watermark());
                held_queue.report.update(|report| report.at_shared_statement = stored);
                self.rest();
                self.wait_at(myself, hold, took);
            }
            (GateOutcome::Defers(hold, _), Some(_)) => {
                run.defer_statement();
                self.wait_at(myself, hold, took);
            }
            (GateOutcome::Ordered, _) => self.restart(myself),
            (GateOutcome::Failed(error), _) => self.stop(myself, error.into()),
        }
        self.drive(myself);
    }

    /// Reports the hold of a held-table queue, and schedules the next attempt.
    fn wait_at(&mut self, myself: &ActorRef<DirectionMessage>, hold: Hold, took: Duration) {
        let waited = self.waits_since.filter(|(scn, _)| *scn == hold.scn).map(|(_, since)| since.elapsed());
        if waited.is_none() {
            self.waits_since = Some((hold.scn, Instant::now()));
        }
        (self.shards, self.stopped_at) = (1, None);
        let wait = hold.kind.retry_after(RETRY, waited.unwrap_or_default(), took);
        let held_queue = self.args.held_queue().expect("the main line waits at nothing");
        held_queue.report.update(|report| {
            if report.hold.as_ref().is_none_or(|told| (told.scn, &told.kind) != (hold.scn, &hold.kind)) {
                let Hold { scn, why, statement, .. } = &hold;
                let (code, why) = (why.code.as_str(), &why.text);
                tracing::warn!(direction = self.args.direction(), %scn, code, why, statement, "tables are held");
            }
            report.hold = Some(hold);
        });
        self.show();
        let incarnation = self.incarnation;
        myself.send_after(wait, move || DirectionMessage::Retry(Some(incarnation)));
    }

    /// Restarts the queue at once.
    pub(super) fn restart(&mut self, myself: &ActorRef<DirectionMessage>) {
        self.rest();
        self.begin(myself);
    }

    /// Updates a held-table queue's report to the main queue.
    pub(super) fn report(&self) {
        let Some(held_queue) = self.args.held_queue() else { return };
        let RunState::Running(run) = &self.run_state else {
            return held_queue.report.update(HeldQueueReport::resting);
        };
        let state = HeldQueueState {
            progress: run.progress(),
            stored: run.stored_watermark(),
            is_drained: run.is_drained(),
            is_at_gate: run.intake.gate().is_some(),
            is_tied: held_queue.limit.get().until.is_some(),
            lasts_to: self.lines.get(held_queue.id).map(|line| line.lasts_to()),
            refusal: run.trouble().filter(|trouble| trouble.refused).map(|trouble| trouble.reason.code),
        };
        held_queue.report.update(|report| report.running(state, &self.args.source));
    }
}
