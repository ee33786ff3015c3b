//! Fetches the facts about a statement on a [stored object](weft_core::capture::ddl::objects), and runs it at the target.

use weft_core::apply::hold::settle::{
    ObjectOutcome, StatementOutcome, StatementRefusal, object_question, trigger_outcome,
};
use weft_core::capture::binlog::settings::SessionSettings;
use weft_core::capture::ddl::objects::definition::ObjectListing;
use weft_core::capture::ddl::objects::history::ObjectHistory;
use weft_core::capture::ddl::objects::signature::sign;
use weft_core::capture::ddl::objects::statement::ObjectStatement;
use weft_core::capture::ddl::settlement::{Settlement, StatementRecord};
use weft_core::common::stop::StopCode;
use weft_core::common::tables::TableName;

use super::StatementRunner;
use crate::direction::fence::fence;
use crate::direction::objects::{fires_twice, history_of};
use crate::ports::TargetError;
use crate::ports::holding::StatementSession;

impl StatementRunner<'_> {
    pub(super) async fn settle_object(
        &self,
        session: &mut dyn StatementSession,
        object: &ObjectStatement,
        record: Option<StatementRecord>,
    ) -> Result<StatementOutcome, TargetError> {
        let outcome = match self.replicate_object(session, object, record).await {
            Err(TargetError::Refused(why)) if why.code == StopCode::MissingPrivilege => Err(why),
            outcome => outcome?,
        };
        Ok(match outcome {
            Ok(how) => StatementOutcome::Settled(how),
            Err(why) => self.case().wait_for_object(object, why),
        })
    }

    async fn replicate_object(
        &self,
        session: &mut dyn StatementSession,
        object: &ObjectStatement,
        record: Option<StatementRecord>,
    ) -> Result<ObjectOutcome, TargetError> {
        let StatementRunner { args, statement, .. } = *self;
        let case = self.case();
        let settings = match case.object_settings(object) {
            Ok(settings) => settings,
            Err(why) => return Ok(Err(why)),
        };
        let target = session.objects(&object_question(object)).await?;
        if case.drops_foreign_trigger(object, &target) {
            return Ok(Ok(Settlement::Needless));
        }
        fence(args, session).await?;
        let history = history_of(args, statement.time);
        if case.object_has_run(object, record.as_ref(), (&target, &history)) {
            return Ok(Ok(Settlement::Ran));
        }
        if !statement.is_passed
            && let Some(outcome) = self.object_objection(session, object, (&target, &history)).await?
        {
            return Ok(outcome);
        }
        let replaces =
            case.may_replace(object, &target) && !self.has_objects_of_source(object, &target).await;
        let Some(refusal) = self.run_object(session, object, settings, replaces).await? else {
            return Ok(Ok(Settlement::Ran));
        };
        let target = session.objects(&object_question(object)).await?;
        if object.may_be_in_place(&target) && self.has_objects_of_source(object, &target).await {
            return Ok(Ok(Settlement::Needless));
        }
        Ok(Err(StopCode::DdlFailed.because(refusal.into_text())))
    }

    /// Returns None if the statement runs without an operator.
    async fn object_objection(
        &self,
        session: &mut dyn StatementSession,
        object: &ObjectStatement,
        (target, history): (&ObjectListing, &ObjectHistory),
    ) -> Result<Option<ObjectOutcome>, TargetError> {
        if self.holding.two_way {
            let accounted = session.accounted(history.ids(&object.objects)).await?;
            if let Some(change) = history.concurrent((self.statement.id, object), &accounted) {
                let are_equal =
                    change.needs_equal_objects && self.has_objects_of_source(object, target).await;
                return Ok(Some(self.case().concurrent_outcome(change, are_equal)));
            }
        }
        if let Some(why) = object.needs_approval() {
            return Ok(Some(Err(why)));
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
        target: &ObjectListing,
    ) -> Option<ObjectOutcome> {
        let StatementRunner { args, holding, statement, .. } = *self;
        let source = match holding.source.objects(&args.source, &object_question(object)).await {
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
        Some(trigger_outcome(why, &source, target))
    }

    async fn run_object(
        &self,
        session: &mut dyn StatementSession,
        object: &ObjectStatement,
        settings: &SessionSettings,
        replaces: bool,
    ) -> Result<Option<StatementRefusal>, TargetError> {
        let StatementRunner { holding, statement, epoch, .. } = *self;
        let (schema, mut settings) =
            (&statement.change.ddl.schema, object.settings_elsewhere(settings.clone()));
        // Most kinds of object cannot be replaced in one statement. The DROP is not replicated to any other site.
        if replaces {
            let mut settings = settings.clone();
            sign(&mut settings, None);
            if let Some(refusal) = session.run(self.entry(&object.dropping()), schema, &settings).await? {
                return Ok(Some(refusal));
            }
        }
        sign(&mut settings, Some(statement.id));
        let before = session.objects(&object_question(object)).await?.digest();
        let text = object.text();
        let line = holding.held_queue.as_ref().map(|held_queue| held_queue.id);
        session.begin(self.entry(&text), &before, (line, epoch)).await?;
        session.run(self.entry(&text), schema, &settings).await
    }

    async fn has_objects_of_source(&self, object: &ObjectStatement, target: &ObjectListing) -> bool {
        let source = self.holding.source.objects(&self.args.source, &object_question(object)).await;
        source.is_ok_and(|source| source.has_same_objects(target))
    }
}
