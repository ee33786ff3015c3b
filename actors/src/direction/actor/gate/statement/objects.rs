//! Has a statement on a [stored object](weft_core::ddl::objects) run at the target, once, or says why it waits.

use weft_core::binlog::settings::SessionSettings;
use weft_core::ddl::objects::definition::{ObjectLook, ObjectQuestion};
use weft_core::ddl::objects::history::ObjectHistory;
use weft_core::ddl::objects::signature::sign;
use weft_core::ddl::objects::statement::{ObjectStatement, ObjectVerb};
use weft_core::ddl::settlement::{Settlement, StatementRecord};
use weft_core::hold::waiting::HoldKind;
use weft_core::stop::{Reason, StopCode};
use weft_core::tables::TableName;

use super::{StatementCase, waits};
use crate::direction::fence::fence;
use crate::direction::holding::Finding;
use crate::direction::objects::{fires_twice, history_of};
use crate::ports::TargetError;
use crate::ports::holding::{StatementRefusal, StatementSession};

/// What became of the statement, or why it waits.
type ObjectOutcome = Result<Settlement, Reason>;

impl StatementCase<'_> {
    pub(super) async fn settle_object(
        &self,
        session: &mut dyn StatementSession,
        object: &ObjectStatement,
        record: Option<StatementRecord>,
    ) -> Result<Finding, TargetError> {
        let statement = self.statement;
        let outcome = if statement.is_skipped {
            Ok(Settlement::Skipped)
        } else if statement.is_echo {
            self.echo(session).await?
        } else {
            let outcome = match self.replicate_object(session, object, record).await {
                Err(TargetError::Refused(why)) if why.code == StopCode::MissingPrivilege => Err(why),
                outcome => outcome?,
            };
            outcome.map_err(|why| self.object_waits(why.context(&object.objects[0])))
        };
        let how = match outcome {
            Ok(how) => how,
            Err(waiting) => return Ok(waiting),
        };
        session.settle(self.entry(&statement.change.ddl.statement), how).await?;
        let (direction, scn, object) = (self.args.direction(), statement.scn, &object.objects[0]);
        tracing::info!(direction, %scn, %object, ?how, "finished handling a statement from the source");
        Ok(Finding::Settled)
    }

    fn object_waits(&self, why: Reason) -> Finding {
        let statement = self.statement;
        if statement.is_passed {
            waits(
                statement,
                HoldKind::Unrunnable,
                why.context("the statement was passed, but cannot run yet"),
            )
        } else if why.code == StopCode::DdlUnrunnable {
            waits(statement, HoldKind::Unrunnable, why)
        } else {
            waits(statement, HoldKind::Passable { destroys: false }, why)
        }
    }

    async fn replicate_object(
        &self,
        session: &mut dyn StatementSession,
        object: &ObjectStatement,
        record: Option<StatementRecord>,
    ) -> Result<ObjectOutcome, TargetError> {
        let StatementCase { args, holding, statement, .. } = *self;
        let (None, Some(settings)) = (object.obstacle, &statement.settings) else {
            let why = object.obstacle.unwrap_or("the settings of its session are not known");
            let why =
                StopCode::DdlUnrunnable.because(format!("Weft cannot run the statement, because {why}"));
            return Ok(Err(why.and(self.by_hand())));
        };
        let target = session.objects(&question(object)).await?;
        // DROP TRIGGER does not name its table.
        if object.verb == ObjectVerb::Drop && target.has_foreign_trigger(&holding.filter.tables) {
            return Ok(Ok(Settlement::Needless));
        }
        fence(args, session).await?;
        let history = history_of(args, statement.time);
        let has_run = match (record, &holding.history) {
            (Some(StatementRecord::Begun(_)), Some(_)) => {
                history.ids(&object.objects).contains(&statement.id)
            }
            (Some(StatementRecord::Begun(before)), None) => before != target.digest(),
            _ => false,
        };
        if has_run {
            return Ok(Ok(Settlement::Ran));
        }
        if !statement.is_passed
            && let Some(outcome) = self.object_objection(session, object, (&target, &history)).await?
        {
            return Ok(outcome);
        }
        let replaces = statement.is_passed
            && object.verb == ObjectVerb::Create
            && !target.definitions.is_empty()
            && !self.has_objects_of_source(object, &target).await;
        let Some(refusal) = self.run_object(session, object, settings, replaces).await? else {
            return Ok(Ok(Settlement::Ran));
        };
        let target = session.objects(&question(object)).await?;
        // A copy has created the object, or a script was run at both sites. Definitions do not show an event's status, which an
        // ALTER may have changed.
        let may_be_done = object.verb != ObjectVerb::Alter || target.definitions.is_empty();
        if may_be_done && self.has_objects_of_source(object, &target).await {
            return Ok(Ok(Settlement::Needless));
        }
        Ok(Err(StopCode::DdlFailed.because(refusal.into_text())))
    }

    /// None: the statement runs without an operator.
    async fn object_objection(
        &self,
        session: &mut dyn StatementSession,
        object: &ObjectStatement,
        (target, history): (&ObjectLook, &ObjectHistory),
    ) -> Result<Option<ObjectOutcome>, TargetError> {
        let StatementCase { args, holding, statement, .. } = *self;
        let needs_approval = |why: String| Some(Err(StopCode::DdlNeedsApproval.because(why)));
        if holding.two_way {
            let accounted = session.accounted(history.ids(&object.objects)).await?;
            if let Some(change) = history.concurrent((statement.id, object), &accounted) {
                if !change.needs_equal_objects || self.has_objects_of_source(object, target).await {
                    return Ok(Some(Ok(change.settlement)));
                }
                let (from, to) = (&args.source, &args.target_name);
                return Ok(needs_approval(format!(
                    "it was also changed at {to}, by a statement that {from} has not run. To give both sites the \
                     definition of {from}, pass this statement. To keep that of {to}, pass its statement at {from} instead"
                )));
            }
        }
        if let Some(why) = object.doubt {
            return Ok(needs_approval(format!("the statement needs approval, because {why}")));
        }
        Ok(match &object.table {
            Some(table) => self.trigger_objection(object, table, target).await,
            None => None,
        })
    }

    async fn trigger_objection(
        &self,
        object: &ObjectStatement,
        table: &TableName,
        target: &ObjectLook,
    ) -> Option<ObjectOutcome> {
        let StatementCase { args, holding, statement, .. } = *self;
        let source = match holding.source.objects(&args.source, &question(object)).await {
            Ok(source) => source,
            Err(why) => {
                let why = format!("Weft cannot check whether the trigger would fire twice: {why}");
                return Some(Err(StopCode::DdlInProgress.because(why).and("Weft retries automatically")));
            }
        };
        fires_twice(args, [&source, target], table, false)?;
        let later = holding.source.altered_by(&args.source, table, statement.scn).await;
        let why =
            fires_twice(args, [&source, target], table, later.is_ok_and(|origins| !origins.is_empty()))?;
        Some(match source.has_same_objects(target) {
            true => Ok(Settlement::Needless),
            false => Err(StopCode::DdlNeedsApproval
                .because(why)
                .and("Pass the statement if that does no harm, and skip it otherwise")),
        })
    }

    async fn run_object(
        &self,
        session: &mut dyn StatementSession,
        object: &ObjectStatement,
        settings: &SessionSettings,
        replaces: bool,
    ) -> Result<Option<StatementRefusal>, TargetError> {
        let StatementCase { holding, statement, epoch, .. } = *self;
        let (schema, mut settings) =
            (&statement.change.ddl.schema, object.settings_elsewhere(settings.clone()));
        // Most kinds of object cannot be replaced in one statement. The DROP goes to no other site.
        if replaces {
            let mut settings = settings.clone();
            sign(&mut settings, None);
            if let Some(refusal) = session.run(self.entry(&object.dropping()), schema, &settings).await? {
                return Ok(Some(refusal));
            }
        }
        sign(&mut settings, Some(statement.id));
        let before = session.objects(&question(object)).await?.digest();
        let text = object.text();
        let line = holding.side.as_ref().map(|side| side.id);
        session.begin(self.entry(&text), &before, (line, epoch)).await?;
        session.run(self.entry(&text), schema, &settings).await
    }

    async fn has_objects_of_source(&self, object: &ObjectStatement, target: &ObjectLook) -> bool {
        let source = self.holding.source.objects(&self.args.source, &question(object)).await;
        source.is_ok_and(|source| source.has_same_objects(target))
    }
}

fn question(object: &ObjectStatement) -> ObjectQuestion {
    ObjectQuestion {
        objects: object.objects.clone(),
        prints: false,
        tables: object.table.iter().cloned().collect(),
    }
}
