//! Has a statement run at the target, once, or says why it waits.
//!
//! A statement is in no transaction. So its record is written before it and completed behind it, by the one session that
//! may run statements on its table. Whoever finds a record that is not complete knows that this session is gone, and sees
//! from the target's history, or else from its definitions, whether the statement ran.

mod objects;

use weft_core::binlog::settings::SessionSettings;
use weft_core::channel::statement::Direction;
use weft_core::ddl::DdlPolicy;
use weft_core::ddl::history::Precedent;
use weft_core::ddl::judge::{Circumstances, StatementFate, blocks_writes, judge, lacking_rows, tool_command};
use weft_core::ddl::row_move::Crossing;
use weft_core::ddl::settlement::{Settlement, StatementRecord};
use weft_core::ddl::statement::Locking;
use weft_core::ddl::zone::SourceZone;
use weft_core::hold::intake::ArrivedStatement;
use weft_core::hold::waiting::{Hold, HoldKind};
use weft_core::mark::Epoch;
use weft_core::stop::{Reason, StopCode};
use weft_core::time::Micros;
use weft_core::transaction::DdlKind;

use super::history::history_of;
use super::new_tables;
use super::{aftermath, approval, idle_drop, sizes};
use crate::direction::args::DirectionArgs;
use crate::direction::fence::fence;
use crate::direction::holding::{Finding, Holding};
use crate::ports::TargetError;
use crate::ports::holding::{StatementEntry, StatementRefusal, StatementSession, TableLook};

/// The statement that a line stands at.
pub struct StatementCase<'a> {
    pub args: &'a DirectionArgs,
    pub holding: &'a Holding,
    pub statement: &'a ArrivedStatement,
    pub epoch: Epoch,
}

/// The tables wait at the statement.
pub fn waits(statement: &ArrivedStatement, kind: HoldKind, why: Reason) -> Finding {
    Finding::Waits(hold(statement, kind, why), statement.involved.clone())
}

fn hold(statement: &ArrivedStatement, kind: HoldKind, why: Reason) -> Hold {
    Hold {
        scn: statement.scn,
        kind,
        why,
        statement: Some(statement.change.ddl.statement.clone()),
        rows: None,
    }
}

impl StatementCase<'_> {
    pub async fn settle(&self) -> Result<Finding, TargetError> {
        let StatementCase { holding, statement, .. } = *self;
        for (order, side) in statement.orders.iter().zip(holding.side.iter().cycle()) {
            holding.target.add_order(side.id, order, None).await?;
        }
        if holding.policy != DdlPolicy::Replicate {
            return self.unreplicated().await;
        }
        let Some(first) = statement.involved.first() else { return Ok(Finding::Settled) };
        let Some(mut session) = holding.target.statements(first).await? else {
            let why = StopCode::DdlInProgress
                .because(format!("a statement on the table is running at {}", self.args.target_name));
            return Ok(waits(statement, HoldKind::Running, why));
        };
        let record = session.record(statement.scn).await?;
        if record == Some(StatementRecord::Settled) {
            return Ok(Finding::Settled);
        } else if let Some(object) = &statement.object {
            return self.settle_object(&mut *session, object, record).await;
        }
        match self.replicate_or_ask(&mut *session, record).await? {
            Ok(how) => {
                self.store_aftermath(how).await?;
                session.settle(self.entry(&statement.change.ddl.statement), how).await?;
                let (direction, scn, statement) =
                    (self.args.direction(), statement.scn, &statement.change.ddl.statement);
                tracing::info!(direction, %scn, statement, ?how, "finished handling a statement from the source");
                Ok(Finding::Settled)
            }
            Err(waiting) => Ok(waiting),
        }
    }

    /// A statement that would wait for an operator runs as a passed one if a migration has approved it.
    async fn replicate_or_ask(
        &self,
        session: &mut dyn StatementSession,
        record: Option<StatementRecord>,
    ) -> Result<Result<Settlement, Finding>, TargetError> {
        let outcome = self.replicate(session, record, false).await?;
        let Err(Finding::Waits(hold, _) | Finding::Defers(hold, _)) = &outcome else { return Ok(outcome) };
        let HoldKind::Passable { destroys } = hold.kind else { return Ok(outcome) };
        let collides = self.collides(&self.known_precedent(session).await?);
        if collides || !approval::is_approved(self.args, self.statement, destroys).await {
            return Ok(outcome);
        }
        let record = session.record(self.statement.scn).await?;
        self.replicate(session, record, true).await
    }

    /// Whoever approved a migration could not know of a schema change at the target.
    fn collides(&self, precedent: &Precedent) -> bool {
        self.holding.two_way && matches!(precedent, Precedent::Rival(..))
    }

    async fn store_aftermath(&self, how: Settlement) -> Result<(), TargetError> {
        aftermath::store(self.args, (self.statement.scn, &self.statement.change), how).await
    }

    /// Of a channel that runs no statements.
    async fn unreplicated(&self) -> Result<Finding, TargetError> {
        let StatementCase { args, holding, statement, .. } = *self;
        let ddl = &statement.change.ddl;
        if !statement.is_skipped {
            new_tables::after_statement(args, &statement.change).await;
        }
        if statement.is_skipped || ddl.kind != DdlKind::Destructive {
            let how = if statement.is_skipped { Settlement::Skipped } else { Settlement::Ran };
            return self.store_aftermath(how).await.map(|()| Finding::Settled);
        } else if let Some(why) = lacking_rows(&statement.change) {
            return Ok(waits(statement, HoldKind::Unrunnable, why));
        } else if holding.policy == DdlPolicy::Ignore {
            self.store_aftermath(Settlement::Ran).await?;
            args.target.record_skip(statement.scn, &format!("ignored: {}", ddl.statement)).await?;
            return Ok(Finding::Settled);
        }
        let DirectionArgs { channel, target_name: target, transforms, .. } = args;
        let direction = Direction { channel, target, tables: &args.schedule.tables, transforms };
        Ok(match direction.taken_by(ddl) {
            Some(taken) if !args.target.has_any(&taken).await? => Finding::Settled,
            _ if idle_drop::passes(args, ddl, (statement.scn, statement.time)).await? => Finding::Settled,
            _ => waits(
                statement,
                HoldKind::Unrunnable,
                StopCode::DdlNotReplicated.because("the channel has ddl = \"stop\"").and(self.by_hand()),
            ),
        })
    }

    /// What became of it, or why it waits.
    async fn replicate(
        &self,
        session: &mut dyn StatementSession,
        record: Option<StatementRecord>,
        is_approved: bool,
    ) -> Result<Result<Settlement, Finding>, TargetError> {
        let StatementCase { args, holding, statement, epoch } = *self;
        if statement.is_skipped {
            return Ok(Ok(Settlement::Skipped));
        } else if statement.is_echo {
            return self.echo(session).await;
        }
        let mut looks = Vec::new();
        for table in statement.tables.iter().filter(|table| !table.is_schema()) {
            looks.push(session.look(table, statement.time).await?);
        }
        let definitions = looks.iter().map(|look| look.definition.as_deref().unwrap_or("-"));
        let definitions = definitions.collect::<Vec<_>>().join(" ");
        // Behind the looks, so that it has every statement that they show.
        let precedent = self.precedent(session).await?;
        match (Settlement::by_history(&precedent), record) {
            (Some(how), _) => return Ok(Ok(how)),
            (_, Some(StatementRecord::Begun(before)))
                if holding.history.is_none() && before != definitions =>
            {
                return Ok(Ok(Settlement::Ran));
            }
            (_, Some(_)) if holding.history.is_none() && statement.change.may_swap() => {
                let why = StopCode::DdlUnrunnable
                    .because("the statement was interrupted, and the tables do not show whether it ran")
                    .and(self.by_hand());
                return Ok(Err(waits(statement, HoldKind::Unrunnable, why)));
            }
            _ => {}
        }
        let look = looks.into_iter().next().unwrap_or_default();
        // The target may have been altered while the approval was asked for.
        let passed = (is_approved && !self.collides(&precedent))
            .then(|| ArrivedStatement { is_passed: true, ..statement.clone() });
        let case = StatementCase { args, holding, statement: passed.as_ref().unwrap_or(statement), epoch };
        case.run_or_hold(session, (&look, &definitions), &precedent).await
    }

    /// By all that the target has committed.
    async fn precedent(&self, session: &mut dyn StatementSession) -> Result<Precedent, TargetError> {
        fence(self.args, session).await?;
        self.known_precedent(session).await
    }

    /// By as much of the target's binlog as is read.
    async fn known_precedent(&self, session: &mut dyn StatementSession) -> Result<Precedent, TargetError> {
        let StatementCase { args, holding, statement, .. } = *self;
        let history = history_of(args, holding, &statement.tables, statement.time);
        let accounted = session.accounted(history.ids().collect()).await?;
        Ok(history.precedent((statement.id, &statement.change), &accounted))
    }

    /// An `ALTER` that is running at the target is in no history yet, and the server would run this one right behind it.
    async fn reserve(
        &self,
        session: &mut dyn StatementSession,
        judged_by: &Precedent,
    ) -> Result<Option<StatementRefusal>, TargetError> {
        let StatementCase { holding, statement, .. } = *self;
        let may_be_overtaken = statement.change.alters_or_renames() && holding.history.is_some();
        let Some(table) = statement.tables.first().filter(|_| may_be_overtaken) else {
            return Ok(None);
        };
        Ok(match session.reserve(table).await? {
            None if self.precedent(session).await? != *judged_by => Some(StatementRefusal::Other(format!(
                "the table was altered at {} at the same time. Weft retries automatically",
                self.args.target_name
            ))),
            in_use => in_use,
        })
    }

    /// What follows it in the stream was written behind it, so it must have been run here too, or one that stands for it.
    async fn echo(
        &self,
        session: &mut dyn StatementSession,
    ) -> Result<Result<Settlement, Finding>, TargetError> {
        let StatementCase { holding, statement, .. } = *self;
        if statement.id.origin == holding.filter.target {
            return Ok(Ok(Settlement::Echo(None)));
        } else if let Some(settled) = session.settled(statement.id).await? {
            return Ok(Ok(Settlement::Echo(settled.twin)));
        } else if let Some(how) = Settlement::of_early_echo(&self.known_precedent(session).await?) {
            return Ok(Ok(how));
        }
        let why = StopCode::DdlInProgress.because(format!(
            "{} replicated the statement from a third site, and it has not yet run at {}",
            self.args.source, self.args.target_name
        ));
        Ok(Err(waits(statement, HoldKind::Unrunnable, why)))
    }

    async fn run_or_hold(
        &self,
        session: &mut dyn StatementSession,
        (look, definitions): (&TableLook, &str),
        precedent: &Precedent,
    ) -> Result<Result<Settlement, Finding>, TargetError> {
        let StatementCase { holding, statement, .. } = *self;
        let sizes = sizes::measure(holding, statement, look).await?;
        let counts = &sizes.deleted;
        let most = counts.iter().max().copied().unwrap_or(0);
        if sizes.lacks_schema || statement.change.changes_nothing(counts) {
            return Ok(Ok(Settlement::Needless));
        }
        let around = Circumstances {
            source: &self.args.source,
            target: &self.args.target_name,
            two_way: holding.two_way,
            tables: &holding.filter.tables,
            settings: statement.settings.as_ref(),
            key: &look.key,
            precedent,
            blows_fuse: holding.fuse.is_some_and(|fuse| most > fuse.rows),
            has_rows: sizes.has_rows,
            exceeded_limit: sizes.exceeded_limit,
        };
        let crossing = aftermath::crossing(self.args, &statement.change.ddl, statement.scn);
        let passable = match statement.is_passed {
            true => HoldKind::Unrunnable,
            false => HoldKind::Passable { destroys: statement.change.destroys(&self.args.schedule.tables) },
        };
        let mut has_other_shape = false;
        let (kind, mut why, defers) = match (judge(&statement.change, &around), &statement.settings) {
            (StatementFate::Unrunnable(why), _) => (HoldKind::Unrunnable, why.and(self.by_hand()), false),
            (StatementFate::Hold(why), _) if !statement.is_passed => (passable, why, false),
            (_, settings) => {
                let settings = settings.clone().expect("without them it cannot be run");
                let locking =
                    Locking::of(holding.two_way, statement.is_passed, sizes.exceeded_limit.is_some());
                match self
                    .run(session, (settings, locking, crossing.as_ref()), (look, definitions), precedent)
                    .await?
                {
                    None => return Ok(Ok(Settlement::Ran)),
                    Some(StatementRefusal::Duplicates(why)) => {
                        // In a table without a key, the rows that follow may be identified by the new index.
                        let defers = statement.change.is_of_indexes() && !look.key.is_empty();
                        (passable, StopCode::DdlFailed.because(why), defers)
                    }
                    Some(StatementRefusal::OtherShape(why)) => {
                        has_other_shape = true;
                        (passable, StopCode::DdlFailed.because(why), false)
                    }
                    Some(StatementRefusal::WouldLock(why)) => {
                        let why = match sizes.exceeded_limit {
                            Some(limit) => StopCode::DdlNeedsApproval
                                .because(blocks_writes(&self.args.target_name, limit))
                                .and(why),
                            None => StopCode::DdlFailed.because(why),
                        };
                        (passable, why, false)
                    }
                    Some(StatementRefusal::InUse(why) | StatementRefusal::Other(why)) => {
                        (passable, StopCode::DdlFailed.because(why), false)
                    }
                }
            }
        };
        if self.is_as_at_the_source(look).await
            && let Some(how) =
                Settlement::of_equal_tables(precedent, self.is_the_last_word().await, has_other_shape)
        {
            return Ok(Ok(how));
        }
        if let Some(command) = tool_command(&statement.change) {
            why = why.and(format!(
                "To alter the table at {} with the same tool, run: {command}",
                self.args.target_name
            ));
        }
        if let Some(copies) = crossing.and_then(|crossing| crossing.announcement(&self.args.target_name)) {
            why = why.and(copies);
        }
        if statement.is_passed {
            why = why.context("the statement was passed, but cannot run yet");
        }
        let rows = (!counts.is_empty()).then(|| counts.iter().sum());
        let (hold, tables) = (Hold { rows, ..hold(statement, kind, why) }, statement.involved.clone());
        Ok(Err(if defers { Finding::Defers(hold, tables) } else { Finding::Waits(hold, tables) }))
    }

    async fn run(
        &self,
        session: &mut dyn StatementSession,
        (mut settings, locking, crossing): (SessionSettings, Locking, Option<&Crossing>),
        (look, definitions): (&TableLook, &str),
        judged_by: &Precedent,
    ) -> Result<Option<StatementRefusal>, TargetError> {
        let StatementCase { holding, statement, epoch, .. } = *self;
        let zone = SourceZone::needed(&statement.change, settings.time_zone.as_deref(), &look.timestamps);
        if let Some(zone) = zone.filter(|_| look.definition.is_some()) {
            match self.at_the_source().await {
                Ok(there) => settings.time_zone = Some(zone.name(&there.zones, &look.zones).to_owned()),
                Err(why) => {
                    return Ok(Some(StatementRefusal::Other(format!(
                        "the time zone of the statement's session is not known: {why}"
                    ))));
                }
            }
        }
        // The source has checked. To do so again would lock the table, and fail at a child whose parent another site has
        // deleted, or that the channel does not bring.
        settings.checks_foreign_keys &=
            (statement.is_passed || !holding.two_way) && !statement.change.is_alter();
        if !statement.change.uses_time() {
            settings.time = Micros::ZERO;
        }
        let as_written = crossing
            .is_none_or(|crossing| crossing.may_run_as_written)
            .then(|| statement.change.text(statement.id, &statement.tables, locking));
        let line = holding.side.as_ref().map(|side| side.id);
        if let Some(refusal) = self.reserve(session, judged_by).await? {
            return Ok(Some(refusal));
        }
        // Where the target lacks a table outside the channel, or may not use it, the substitute runs instead.
        let substitute =
            crossing.map(|crossing| crossing.substitute.as_ref().map(|text| statement.id.sign(text)));
        let mut refusal = None;
        for text in as_written.map(Some).into_iter().chain(substitute) {
            refusal = None;
            let Some(text) = text else { break };
            session.begin(self.entry(&text), definitions, (line, epoch)).await?;
            refusal = session.run(self.entry(&text), &statement.change.ddl.schema, &settings).await?;
            if matches!(refusal, None | Some(StatementRefusal::InUse(_))) {
                break;
            }
        }
        // The rows that follow are written by what the history says of the table.
        fence(self.args, session).await?;
        Ok(refusal)
    }

    async fn is_as_at_the_source(&self, look: &TableLook) -> bool {
        self.statement.change.shows_in_definition()
            && look.definition.is_some()
            && self.at_the_source().await.is_ok_and(|there| there.definition == look.definition)
    }

    /// Asked behind the look at the source, so that nothing which that has seen is missed.
    async fn is_the_last_word(&self) -> bool {
        let StatementCase { args, holding, statement, .. } = *self;
        let later = holding.source.altered_by(&args.source, &statement.involved[0], statement.scn).await;
        later.is_ok_and(|origins| origins.iter().all(|origin| *origin == holding.filter.target))
    }

    /// Its first table.
    async fn at_the_source(&self) -> Result<TableLook, String> {
        let StatementCase { args, holding, statement, .. } = *self;
        holding.source.look(&args.source, &statement.involved[0], statement.time).await
    }

    fn entry<'a>(&self, text: &'a str) -> StatementEntry<'a> {
        StatementEntry { scn: self.statement.scn, id: self.statement.id, text }
    }

    fn by_hand(&self) -> String {
        format!(
            "If {} needs this change, make it yourself in a session with SET sql_log_bin = 0. Then skip \
             the statement",
            self.args.target_name
        )
    }
}
