//! Copies the [stored objects](weft_core::capture::ddl::objects) that the target lacks: views, triggers, routines and
//! events. Replicated statements on such objects use two of its functions too, to read the target's history
//! and to check triggers.
//!
//! A copy holds the schema's statement lock from before it reads the source until it has created the objects.
//! A statement that the source runs after the read therefore cannot run at the target before the creation.

use std::collections::BTreeSet;

use weft_core::apply::applier::merge::Merging;
use weft_core::capture::binlog::settings::SessionSettings;
use weft_core::capture::ddl::history::PAIRED_WITHIN_US;
use weft_core::capture::ddl::objects::definition::{ObjectDefinition, ObjectListing, ObjectRequest};
use weft_core::capture::ddl::objects::history::ObjectHistory;
use weft_core::capture::ddl::objects::scope::wanted_in;
use weft_core::capture::ddl::objects::signature::sign;
use weft_core::capture::ddl::objects::trigger::why_by_sql;
use weft_core::capture::ddl::origin::{OF_A_COPY, StatementId};
use weft_core::common::instance::InstanceId;
use weft_core::common::moment::Moment;
use weft_core::common::scn::Scn;
use weft_core::common::stop::StopCode;
use weft_core::common::tables::{TableName, quote};
use weft_core::common::time::Micros;

use super::args::DirectionArgs;
use super::fence::fence;
use crate::binlog::buffer_search::committed_by;
use crate::ports::TargetError;
use crate::ports::holding::{StatementEntry, StatementRefusal, StatementSession};

/// How far one attempt got.
#[derive(Debug, Default)]
pub struct CopiedObjects {
    pub created: usize,
    /// For each object that is still missing, why.
    pub waiting: Vec<String>,
}

/// The target's statements on stored objects, from a day before `time` on. Empty if it is not captured.
pub(super) fn history_of(args: &DirectionArgs, time: Micros) -> ObjectHistory {
    let holding = args.holding();
    let Some(buffer) = holding.history.as_deref() else { return ObjectHistory::default() };
    let since = committed_by(buffer, Moment::Time(time.minus(PAIRED_WITHIN_US))).ok().flatten();
    let of = (InstanceId::of(&args.target_name), since.unwrap_or_default());
    ObjectHistory::of(&buffer.catalog(), of, &holding.filter.tables)
}

/// Why a trigger on this table must not be created at the target, as a sentence. See [`why_by_sql`].
pub(super) fn fires_twice(
    args: &DirectionArgs,
    [source, target]: [&ObjectListing; 2],
    table: &TableName,
    is_altered_since: bool,
) -> Option<String> {
    let [at_source, at_target] =
        [source, target].map(|look| look.tables.iter().find(|one| one.name == *table));
    let merges = matches!(args.apply.merging, Merging::Here(..));
    let why = why_by_sql((at_source?, at_target?), merges, is_altered_since)?;
    Some(format!(
        "the rows of {table} are applied to {} as SQL statements, because {why}. The trigger would fire a second time for \
         each of them",
        args.target_name
    ))
}

/// Creates the objects of one schema that the target lacks. `queue` is their [name](TableName::stored_objects_of). The tables in
/// `unfinished` are still being copied, and get no triggers yet.
///
/// # Errors
/// An instance cannot be asked, or a statement on the schema's objects is running.
pub async fn copy(
    args: &DirectionArgs,
    queue: &TableName,
    unfinished: &BTreeSet<TableName>,
) -> Result<CopiedObjects, TargetError> {
    let holding = args.holding();
    let Some(mut session) = holding.target.statements(queue).await? else {
        let why = format!("a statement on a stored object is running at {}", args.target_name);
        return Err(TargetError::Busy(StopCode::DdlInProgress.because(why)));
    };
    let tables = &holding.filter.tables;
    let objects = [tables.clone(), tables.in_lower_case()].map(|tables| wanted_in(&tables, &queue.schema));
    let objects = objects.into_iter().find(|objects| !objects.is_empty()).unwrap_or_default();
    let mut question = ObjectRequest { objects, ..ObjectRequest::default() };
    let (source, target) = look(args, &mut *session, &question).await?;
    let missing = source.missing_at(&target, tables);
    if missing.is_empty() {
        return Ok(CopiedObjects::default());
    }
    let triggered: BTreeSet<TableName> = missing.iter().filter_map(|one| one.table.clone()).collect();
    (question.prints, question.tables) = (true, triggered.into_iter().collect());
    let (source, target) = look(args, &mut *session, &question).await?;
    let mut missing = source.missing_at(&target, tables);
    // The source may not have run the target's DROP yet.
    if holding.two_way {
        fence(args, &mut *session).await?;
        let history = history_of(args, args.clock.now());
        missing.retain(|one| !history.ends_with_drop(&one.object));
    }
    let mut copier =
        ObjectCopier { args, session, source: &source, target: &target, question: &question, unfinished };
    if !missing.is_empty()
        && let Some(why) = copier.create_schema(&queue.schema).await?
    {
        return Ok(CopiedObjects { created: 0, waiting: vec![why] });
    }
    copier.create_all(missing).await
}

/// Looks up the objects at the source and at the target.
async fn look(
    args: &DirectionArgs,
    session: &mut dyn StatementSession,
    question: &ObjectRequest,
) -> Result<(ObjectListing, ObjectListing), TargetError> {
    let source =
        args.holding().source.objects(&args.source, question).await.map_err(TargetError::Unreachable)?;
    Ok((source, session.objects(&ObjectRequest { prints: false, ..question.clone() }).await?))
}

struct ObjectCopier<'a> {
    args: &'a DirectionArgs,
    session: Box<dyn StatementSession>,
    source: &'a ObjectListing,
    target: &'a ObjectListing,
    question: &'a ObjectRequest,
    unfinished: &'a BTreeSet<TableName>,
}

/// These methods return the reason if something was not created.
impl ObjectCopier<'_> {
    /// Creates the schema if it is missing. No table copy does that for a schema without tables.
    async fn create_schema(&mut self, schema: &str) -> Result<Option<String>, TargetError> {
        let (source, target) = (self.source, self.target);
        let (Some(collation), None) = (&source.schema_collation, &target.schema_collation) else {
            return Ok(None);
        };
        let text = format!(
            "{OF_A_COPY}CREATE DATABASE IF NOT EXISTS {} COLLATE {}",
            quote(schema),
            quote(collation)
        );
        let refusal = self.run(&text, schema, SessionSettings::plain(target.flavour, Micros::ZERO)).await?;
        Ok(refusal.map(|why| format!("the schema {schema} cannot be created: {why}")))
    }

    /// Views may use each other, so those that fail are tried again for as long as others succeed.
    async fn create_all(
        &mut self,
        mut missing: Vec<&ObjectDefinition>,
    ) -> Result<CopiedObjects, TargetError> {
        let mut created = 0;
        loop {
            let (mut left, mut waiting) = (Vec::new(), Vec::new());
            for definition in missing.iter().copied() {
                if let Some(why) = self.create(definition).await? {
                    left.push(definition);
                    waiting.push(format!("{} has not been created: {why}", definition.object));
                }
            }
            created += missing.len() - left.len();
            if left.is_empty() || left.len() == missing.len() {
                return Ok(CopiedObjects { created, waiting });
            }
            missing = left;
        }
    }

    async fn create(&mut self, definition: &ObjectDefinition) -> Result<Option<String>, TargetError> {
        let args = self.args;
        if let Some(table) = &definition.table {
            // The table of a trigger that is newer than the lookup was not checked, so it is left to the next
            // attempt.
            if self.unfinished.contains(table) || !self.question.tables.contains(table) {
                return Ok(Some(format!("the rows of {table} are copied first")));
            } else if let Some(why) = fires_twice(args, [self.source, self.target], table, false) {
                return Ok(Some(format!("{why}. {}", self.by_hand())));
            }
        }
        match definition.creation(self.source.flavour) {
            Ok((statement, settings)) => {
                let mut settings = statement.settings_elsewhere(settings);
                sign(&mut settings, None);
                self.run(&statement.text(), &definition.object.name.schema, settings).await
            }
            Err(why) => Ok(Some(format!("{why}. {}", self.by_hand()))),
        }
    }

    async fn run(
        &mut self,
        text: &str,
        schema: &str,
        settings: SessionSettings,
    ) -> Result<Option<String>, TargetError> {
        let id = StatementId { origin: self.args.apply.source, scn: Scn::ZERO };
        let refusal =
            self.session.run(StatementEntry { scn: Scn::ZERO, id, text }, schema, &settings).await?;
        Ok(refusal.map(StatementRefusal::into_text))
    }

    fn by_hand(&self) -> String {
        format!(
            "If {} needs it, create it yourself in a session with SET sql_log_bin = 0. Otherwise run weft copy stop",
            self.args.target_name
        )
    }
}
