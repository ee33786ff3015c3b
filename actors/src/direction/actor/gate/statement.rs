//! Settles a DDL statement at the target: runs it, skips it, or holds its tables. This module fetches the
//! facts and runs the statement, and [`weft_core::apply::hold::settle`] makes the decisions.

mod objects;

use weft_core::apply::hold::intake::ArrivedStatement;
use weft_core::apply::hold::release::HoldKind;
use weft_core::apply::hold::settle::{
    StatementCase, StatementObstacle, StatementOutcome, StatementPlan, StatementRefusal, TableAtServer,
    TableSizes, TablesAtTarget, UnreplicatedAction,
};
use weft_core::capture::ddl::DdlPolicy;
use weft_core::capture::ddl::history::Precedent;
use weft_core::capture::ddl::settlement::{Settlement, StatementRecord};
use weft_core::capture::mark::Epoch;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::transport::channel::statement::Direction;

use super::history::history_of;
use super::{approval, ddl_rules, follow_up, new_tables, noop_drop};
use crate::direction::args::DirectionArgs;
use crate::direction::fence::fence;
use crate::direction::holding::{GateOutcome, Holding};
use crate::ports::TargetError;
use crate::ports::holding::{StatementEntry, StatementSession};

/// One attempt to settle the statement that a queue has reached.
pub struct StatementRunner<'a> {
    pub args: &'a DirectionArgs,
    pub holding: &'a Holding,
    pub statement: &'a ArrivedStatement,
    pub epoch: Epoch,
}

/// Returns the result that holds the statement's tables.
pub fn waits(statement: &ArrivedStatement, kind: HoldKind, why: Reason) -> GateOutcome {
    GateOutcome::Waits(statement.hold(kind, why), statement.involved.clone())
}

impl StatementRunner<'_> {
    pub async fn settle(&self) -> Result<GateOutcome, TargetError> {
        let StatementRunner { args, holding, statement, .. } = *self;
        for (order, held_queue) in statement.orders.iter().zip(holding.held_queue.iter().cycle()) {
            holding.target.add_order(held_queue.id, order, None).await?;
        }
        if holding.policy != DdlPolicy::Replicate {
            return self.unreplicated().await;
        }
        let Some(first) = statement.involved.first() else { return Ok(GateOutcome::Settled) };
        let Some(mut session) = holding.target.statements(first).await? else {
            let why = StopCode::DdlInProgress
                .because(format!("a statement on the table is running at {}", args.target_name));
            return Ok(waits(statement, HoldKind::Running, why));
        };
        let record = session.record(statement.scn).await?;
        if record == Some(StatementRecord::Settled) {
            return Ok(GateOutcome::Settled);
        }
        let outcome = if statement.is_skipped {
            StatementOutcome::Settled(Settlement::Skipped)
        } else if statement.is_echo {
            self.echo(&mut *session).await?
        } else if let Some(object) = &statement.object {
            self.settle_object(&mut *session, object, record).await?
        } else {
            self.replicate_or_ask(&mut *session, record).await?
        };
        Ok(match outcome {
            StatementOutcome::Settled(how) => {
                self.finish(&mut *session, how).await?;
                GateOutcome::Settled
            }
            StatementOutcome::Held(hold) => GateOutcome::Waits(hold, statement.involved.clone()),
            StatementOutcome::Deferred(hold) => GateOutcome::Defers(hold, statement.involved.clone()),
        })
    }

    fn case(&self) -> StatementCase<'_> {
        StatementCase { rules: ddl_rules(self.args, self.holding), statement: self.statement }
    }

    /// Stores what must follow the statement, and then completes its record.
    async fn finish(&self, session: &mut dyn StatementSession, how: Settlement) -> Result<(), TargetError> {
        let ArrivedStatement { scn, change, object, .. } = self.statement;
        if object.is_none() {
            self.store_aftermath(how).await?;
        }
        session.settle(self.entry(&change.ddl.statement), how).await?;
        let (direction, statement) = (self.args.direction(), &change.ddl.statement);
        match object.as_ref().map(|object| &object.objects[0]) {
            Some(object) => {
                tracing::info!(direction, %scn, %object, ?how, "finished handling a statement from the source");
            }
            None => {
                tracing::info!(direction, %scn, statement, ?how, "finished handling a statement from the source");
            }
        }
        Ok(())
    }

    async fn store_aftermath(&self, how: Settlement) -> Result<(), TargetError> {
        follow_up::store(self.args, (self.statement.scn, &self.statement.change), how).await
    }

    /// Handles the statement in a channel that does not replicate DDL.
    async fn unreplicated(&self) -> Result<GateOutcome, TargetError> {
        let StatementRunner { args, statement, .. } = *self;
        let ddl = &statement.change.ddl;
        if !statement.is_skipped {
            new_tables::after_statement(args, &statement.change).await;
        }
        let action = self.case().unreplicated();
        match action {
            UnreplicatedAction::Continue(how) => self.store_aftermath(how).await?,
            UnreplicatedAction::Ignore => {
                self.store_aftermath(Settlement::Ran).await?;
                args.target.record_skip(statement.scn, &format!("ignored: {}", ddl.statement)).await?;
            }
            UnreplicatedAction::Hold(why) => return Ok(waits(statement, HoldKind::Unrunnable, why)),
            UnreplicatedAction::HoldUnlessHarmless(why) => {
                if !self.removes_nothing().await? {
                    return Ok(waits(statement, HoldKind::Unrunnable, why));
                }
            }
        }
        Ok(GateOutcome::Settled)
    }

    async fn removes_nothing(&self) -> Result<bool, TargetError> {
        let StatementRunner { args, statement, .. } = *self;
        let DirectionArgs { channel, target_name: target, transforms, .. } = args;
        let direction = Direction { channel, target, tables: &args.schedule.tables, transforms };
        if let Some(taken) = direction.taken_by(&statement.change.ddl)
            && !args.target.has_any(&taken).await?
        {
            return Ok(true);
        }
        noop_drop::passes(args, &statement.change.ddl, (statement.scn, statement.time)).await
    }

    /// Handles a statement that reaches the target by another way, or came from there.
    async fn echo(&self, session: &mut dyn StatementSession) -> Result<StatementOutcome, TargetError> {
        let case = self.case();
        if case.is_from_target() {
            return Ok(StatementOutcome::Settled(Settlement::Echo(None)));
        } else if let Some(settled) = session.settled(self.statement.id).await? {
            return Ok(StatementOutcome::Settled(Settlement::Echo(settled.twin)));
        }
        Ok(case.early_echo(&self.known_precedent(session).await?))
    }

    /// A statement that would wait for an operator runs as a passed one if a migration has approved it.
    async fn replicate_or_ask(
        &self,
        session: &mut dyn StatementSession,
        record: Option<StatementRecord>,
    ) -> Result<StatementOutcome, TargetError> {
        let outcome = self.replicate(session, record, false).await?;
        let Some(destroys) = outcome.needs_approval() else { return Ok(outcome) };
        let precedent = self.known_precedent(session).await?;
        let may_ask = self.case().accepts_approval(&precedent);
        if !may_ask || !approval::is_approved(self.args, self.statement, destroys).await {
            return Ok(outcome);
        }
        let record = session.record(self.statement.scn).await?;
        self.replicate(session, record, true).await
    }

    async fn replicate(
        &self,
        session: &mut dyn StatementSession,
        record: Option<StatementRecord>,
        is_approved: bool,
    ) -> Result<StatementOutcome, TargetError> {
        let StatementRunner { args, holding, statement, epoch } = *self;
        let case = self.case();
        let mut looks = Vec::new();
        for table in statement.tables.iter().filter(|table| !table.is_schema()) {
            looks.push(session.look(table, statement.time).await?);
        }
        let target = TablesAtTarget::new(looks, self.precedent(session).await?);
        if let Some(outcome) = case.earlier_run(record.as_ref(), &target) {
            return Ok(outcome);
        }
        // The target may have been altered while the approval was requested.
        let passed = (is_approved && case.accepts_approval(&target.precedent))
            .then(|| ArrivedStatement { is_passed: true, ..statement.clone() });
        let runner =
            StatementRunner { args, holding, statement: passed.as_ref().unwrap_or(statement), epoch };
        runner.run_or_hold(session, &target).await
    }

    /// The precedent according to everything that the target has committed.
    async fn precedent(&self, session: &mut dyn StatementSession) -> Result<Precedent, TargetError> {
        fence(self.args, session).await?;
        self.known_precedent(session).await
    }

    /// The precedent according to as much of the target's binlog as has been read.
    async fn known_precedent(&self, session: &mut dyn StatementSession) -> Result<Precedent, TargetError> {
        let StatementRunner { args, holding, statement, .. } = *self;
        let history = history_of(args, holding, &statement.tables, statement.time);
        let accounted = session.accounted(history.ids().collect()).await?;
        Ok(history.precedent((statement.id, &statement.change), &accounted))
    }

    async fn run_or_hold(
        &self,
        session: &mut dyn StatementSession,
        target: &TablesAtTarget,
    ) -> Result<StatementOutcome, TargetError> {
        let case = self.case();
        let (tables, most) = case.rows_to_count(&target.first);
        let mut counts = Vec::new();
        for table in tables {
            counts.push(self.holding.target.count(table, most).await?);
        }
        let sizes = case.sizes(&target.first, &counts);
        let obstacle = match case.plan(target, &sizes) {
            StatementPlan::Needless => return Ok(StatementOutcome::Settled(Settlement::Needless)),
            StatementPlan::Wait(obstacle) => obstacle,
            StatementPlan::Run => match self.run(session, target, &sizes).await? {
                None => return Ok(StatementOutcome::Settled(Settlement::Ran)),
                Some(refusal) => case.refused(refusal, &target.first, &sizes),
            },
        };
        Ok(match self.compare_with_source(target, &obstacle).await {
            Some(how) => StatementOutcome::Settled(how),
            None => case.wait(obstacle, &sizes),
        })
    }

    /// Returns None if the statement has run.
    async fn run(
        &self,
        session: &mut dyn StatementSession,
        target: &TablesAtTarget,
        sizes: &TableSizes,
    ) -> Result<Option<StatementRefusal>, TargetError> {
        let StatementRunner { args, holding, statement, epoch } = *self;
        let (case, mut zone_name) = (self.case(), None);
        if let Some(zone) = case.source_zone(&target.first) {
            match self.look_at_source().await {
                Ok(source) => zone_name = Some(zone.name(&source.zones, &target.first.zones).to_owned()),
                Err(why) => {
                    let why = format!("the time zone of the statement's session is not known: {why}");
                    return Ok(Some(StatementRefusal::Other(why)));
                }
            }
        }
        if let Some(refusal) = self.reserve(session, &target.precedent).await? {
            return Ok(Some(refusal));
        }
        let (settings, line) =
            (case.settings(zone_name), holding.held_queue.as_ref().map(|held_queue| held_queue.id));
        let mut refusal: Option<StatementRefusal> = None;
        for text in case.attempts(sizes) {
            refusal = None;
            let Some(text) = text else { break };
            session.begin(self.entry(&text), &target.definitions, (line, epoch)).await?;
            refusal = session.run(self.entry(&text), &statement.change.ddl.schema, &settings).await?;
            if !refusal.as_ref().is_some_and(StatementRefusal::allows_substitute) {
                break;
            }
        }
        // The rows that follow are written according to what the history says about the table.
        fence(args, session).await?;
        Ok(refusal)
    }

    /// Keeps other sessions from altering the table, and checks that none has done so since the plan was made.
    async fn reserve(
        &self,
        session: &mut dyn StatementSession,
        planned_with: &Precedent,
    ) -> Result<Option<StatementRefusal>, TargetError> {
        let case = self.case();
        let Some(table) = case.table_to_reserve() else { return Ok(None) };
        if let Some(in_use) = session.reserve(table).await? {
            return Ok(Some(in_use));
        }
        Ok(case.overtaken(planned_with, &self.precedent(session).await?))
    }

    /// Settles a statement that has not run if the table already has the source's definition.
    async fn compare_with_source(
        &self,
        target: &TablesAtTarget,
        obstacle: &StatementObstacle,
    ) -> Option<Settlement> {
        let StatementRunner { args, holding, statement, .. } = *self;
        let case = self.case();
        if !case.may_be_in_place(&target.first) {
            return None;
        }
        let source = self.look_at_source().await.ok()?;
        if source.definition != target.first.definition {
            return None;
        }
        // This is asked after the definition, so that it includes every statement that the definition reflects.
        let later = holding.source.altered_by(&args.source, &statement.involved[0], statement.scn).await.ok();
        case.with_equal_tables(obstacle, &target.precedent, later.as_deref())
    }

    /// The statement's first table as the source has it now.
    async fn look_at_source(&self) -> Result<TableAtServer, String> {
        let StatementRunner { args, holding, statement, .. } = *self;
        holding.source.look(&args.source, &statement.involved[0], statement.time).await
    }

    fn entry<'a>(&self, text: &'a str) -> StatementEntry<'a> {
        StatementEntry { scn: self.statement.scn, id: self.statement.id, text }
    }
}
