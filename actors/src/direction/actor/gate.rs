//! What a line's intake asks, what is found out, and what the line does then: the main line gives the tables that must
//! wait to a side line, and a side line waits with them.
//!
//! | file | what |
//! |---|---|
//! | `statement` | has a statement run at the target, once, or says why it waits |
//! | `history` | the target's recent statements on some tables |
//! | `idle_drop` | recognizes a `DROP TABLE IF EXISTS` that dropped nothing |
//! | `aftermath` | orders the copies that a statement calls for, and marks tables as unverified |
//! | `approval` | asks whether a migration has approved a statement |
//! | `cascades` | sees to it that the changes after a statement cascade by the right foreign keys |
//! | `new_tables` | has tables copied that the target lacks |
//! | `rows` | rows that blow the fuse, do not fit, or are skipped |

pub(super) mod aftermath;
mod approval;
mod cascades;
mod history;
pub(super) mod idle_drop;
mod new_tables;
mod rows;
mod statement;

use std::time::Duration;

use ractor::ActorRef;
use tokio::time::Instant;
use weft_core::ddl::DdlPolicy;
use weft_core::hold::intake::Gate;
use weft_core::hold::line::{BlownFuse, LineOrder};
use weft_core::hold::settle::DdlRules;
use weft_core::hold::waiting::{Hold, HoldKind};
use weft_core::scn::Scn;
use weft_core::stop::{Reason, Stop, StopCode, StopKind};
use weft_core::tables::TableName;

use self::statement::{StatementRunner, waits};
use super::{DirectionState, Life, RETRY};
use crate::caught::caught;
use crate::direction::args::DirectionArgs;
use crate::direction::holding::{Finding, Holding};
use crate::direction::message::DirectionMessage;
use crate::ports::TargetError;
use crate::task;

/// The main line waits so long for a statement. Then its tables wait for it alone; it runs on.
const STATEMENT_MAX: Duration = Duration::from_millis(700);
/// What a side line waits at is tried for one part in so many of the time at most: it may lock, or read a whole table.
const REST_TIMES: u32 = 10;
/// And ever more rarely, up to this.
const RETRY_MAX: Duration = Duration::from_secs(20);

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
    /// Begins to find out what the intake asks, once all before it is applied.
    pub(super) fn look_at_gate(&mut self, myself: &ActorRef<DirectionMessage>) {
        let Life::Running(run) = &mut self.life else { return };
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
                self.found(myself, rows::dependent(change, &args.target_name), Duration::ZERO)
            }
            Gate::Losses(losses) => {
                self.find(myself, async move { rows::count(&args, args.holding(), losses).await })
            }
            Gate::Discards(discards) => {
                self.find(myself, async move { rows::discard(&args, &discards.deliveries).await })
            }
            Gate::Blown(at) => {
                let side = args.side().expect("only a side line has orders").clone();
                side.report.update(|report| report.hold = Some(rows::blown(at.clone(), args.holding().fuse)));
                // The binlog does not tell how many rows a cascade deletes.
                if at.cascades_into.is_none() {
                    run.beside(rows::tally(args.pulls.clone(), run.watermark(), at, side));
                }
            }
        }
    }

    /// Stops the whole line, unless the change's tables can wait alone, or need only be kept in order.
    pub(super) fn does_not_go(
        &mut self,
        myself: &ActorRef<DirectionMessage>,
        stop: Stop,
        tables: Vec<TableName>,
    ) {
        new_tables::after_refusal(&self.args, &stop.reason, &tables);
        if stop.kind == StopKind::Unordered {
            let direction = self.args.direction();
            tracing::info!(
                direction,
                why = stop.reason.text,
                "restarting the direction to apply its changes in another order"
            );
            return self.begin_anew(myself);
        }
        if let Life::Running(run) = &mut self.life
            && let Some(at) = stop.scn.and_then(|scn| run.cascades.blown_at(scn))
        {
            if run.give_up() {
                let at = BlownFuse { table: self.args.at_source(&at.table), ..at };
                self.hold_deletes(myself, at);
            }
            return;
        }
        let holds =
            self.args.holding.as_ref().is_some_and(|one| one.policy != DdlPolicy::Stop || one.side.is_some());
        let is_of_rows = stop.kind.is_of_rows() && !tables.is_empty();
        let (Some(scn), Life::Running(run)) = (stop.scn.filter(|_| holds && is_of_rows), &mut self.life)
        else {
            return self.stop(myself, stop);
        };
        if run.give_up() {
            let args = self.args.clone();
            self.find(myself, async move {
                rows::misfit((&args, args.holding()), (scn, stop.reason), tables).await
            });
        }
    }

    /// The mass-delete guard has tripped: the table's changes wait for an operator from there on.
    fn hold_deletes(&mut self, myself: &ActorRef<DirectionMessage>, at: BlownFuse) {
        let (args, table) = (self.args.clone(), at.table.clone());
        match args.side().map(|side| side.id) {
            None => self.part(myself, rows::blown(at, args.holding().fuse), vec![table]),
            Some(line) => self.find(myself, async move {
                args.holding().target.add_order(line, &LineOrder::Blown(at), None).await?;
                Ok(Finding::Ordered)
            }),
        }
    }

    /// Not ended with the life that asked: a statement that is begun is seen to its end.
    fn find(
        &self,
        myself: &ActorRef<DirectionMessage>,
        finding: impl Future<Output = Result<Finding, TargetError>> + Send + 'static,
    ) {
        let (myself, incarnation, began) = (myself.clone(), self.incarnation, Instant::now());
        task::spawn(async move {
            let broke =
                |panicked| Err(TargetError::Refused(Reason::internal("examining a change", panicked)));
            let finding = caught(finding).await.unwrap_or_else(broke).into();
            let _ = myself.cast(DirectionMessage::Found(incarnation, finding, began.elapsed()));
        });
    }

    /// `runs` says so, if the line still stands at the statement.
    pub(super) fn takes_long(&mut self, myself: &ActorRef<DirectionMessage>, scn: Scn, runs: Finding) {
        let Life::Running(run) = &self.life else { return };
        let is_there = matches!(run.intake.gate(), Some(Gate::Statement(statement)) if statement.scn == scn);
        match (runs, self.args.side()) {
            (Finding::Waits(hold, tables), None) if is_there => self.part(myself, hold, tables),
            (Finding::Waits(hold, _), Some(side)) if is_there => {
                side.report.update(|report| _ = report.hold.get_or_insert(hold));
            }
            _ => {}
        }
    }

    pub(super) fn found(&mut self, myself: &ActorRef<DirectionMessage>, finding: Finding, took: Duration) {
        let Life::Running(run) = &mut self.life else { return };
        let side = self.args.side().cloned();
        match (finding, side) {
            (Finding::Settled, _) => run.open_gate(),
            (Finding::Counted(losses, rows), _) => {
                match run.intake.fuse.as_mut().is_some_and(|fuse| fuse.blows(&losses, rows)) {
                    true => self.hold_deletes(myself, losses.at),
                    false => run.open_gate(),
                }
            }
            (Finding::Waits(hold, tables) | Finding::Defers(hold, tables), None) => {
                self.part(myself, hold, tables)
            }
            (Finding::Waits(hold, _), Some(side)) => {
                let stood = (hold.kind == HoldKind::Shared).then(|| run.stored_watermark());
                side.report.update(|report| report.stood = stood);
                self.rest();
                self.wait_at(myself, hold, took);
            }
            (Finding::Defers(hold, _), Some(_)) => {
                run.defer_statement();
                self.wait_at(myself, hold, took);
            }
            (Finding::Ordered, _) => self.begin_anew(myself),
            (Finding::Failed(error), _) => self.stop(myself, error.into()),
        }
        self.drive(myself);
    }

    /// Of a side line: says what it waits at, and has that tried again.
    fn wait_at(&mut self, myself: &ActorRef<DirectionMessage>, hold: Hold, took: Duration) {
        let waited = self.waits_since.filter(|(scn, _)| *scn == hold.scn).map(|(_, since)| since.elapsed());
        if waited.is_none() {
            self.waits_since = Some((hold.scn, Instant::now()));
        }
        (self.shards, self.stopped_at) = (1, None);
        let wait = match hold.kind {
            HoldKind::Running => RETRY / 3,
            _ => (waited.unwrap_or_default() / REST_TIMES).clamp(RETRY, RETRY_MAX).max(took * REST_TIMES),
        };
        let side = self.args.side().expect("the main line waits at nothing");
        side.report.update(|report| {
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

    /// Ends this life, and begins the next at once.
    pub(super) fn begin_anew(&mut self, myself: &ActorRef<DirectionMessage>) {
        self.rest();
        self.begin(myself);
    }

    /// Of a side line: tells the main line where it is, and that it waits no more once it is past its hold.
    pub(super) fn report(&self) {
        let Some(side) = self.args.side() else { return };
        let Life::Running(run) = &self.life else {
            return side.report.update(|report| (report.place, report.at_limit) = (None, None));
        };
        let watermark = run.watermark();
        let gap = run.trouble().filter(|trouble| trouble.refused && trouble.reason.is_gap());
        let gap = gap.map(|trouble| Hold {
            scn: watermark,
            kind: HoldKind::Gap,
            why: trouble
                .reason
                .code
                .because(format!("{} no longer has the changes that were held", self.args.source)),
            statement: None,
            rows: None,
        });
        let progress = run.progress();
        let may_meet = side.limit.get().until.is_some() && progress.reached == watermark && run.is_drained();
        let lasts_to = self.lines.get(side.id).map(|line| line.lasts_to());
        side.report.update(|report| {
            report.hold.take_if(|hold| hold.scn.transaction() <= watermark);
            report.hold = gap.or(report.hold.take());
            let may_end = report.hold.is_none() && run.intake.gate().is_none() && Some(watermark) >= lasts_to;
            report.place = may_end.then(|| (run.stored_watermark(), run.reached()));
            (report.progress, report.at_limit) = (Some(progress), may_meet.then(|| run.stored_watermark()));
        });
    }
}
