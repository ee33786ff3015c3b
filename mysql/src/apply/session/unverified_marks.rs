//! Marks tables as unverified while their rows are written. A mark is committed before those rows.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use weft_core::apply::applier::step::WriteOp;
use weft_core::capture::ddl::online_tools::TRIGGERS_BEGIN;
use weft_core::common::stop::StopCode;
use weft_core::common::tables::TableName;
use weft_core::common::unverified::{Doubt, DoubtCause};

use super::TargetSession;
use super::row_group::RowGroup;
use crate::apply::errors::StepFailure;
use crate::apply::sql::text_literal;
use crate::apply::unverified;

/// A cause that lasts would otherwise cost a connection and a line in the log for each batch.
const MARK_AGAIN_AFTER: Duration = Duration::from_secs(5);

/// What a session has already marked or looked into.
#[derive(Debug, Default)]
pub(super) struct SessionDoubts {
    marked: HashMap<(DoubtCause, TableName), Instant>,
    /// The kinds of statement for which the open transaction has looked for a table's triggers.
    looked_for: HashSet<(&'static str, TableName)>,
}

impl SessionDoubts {
    /// Its metadata locks are gone, so triggers can be created again.
    pub(super) fn transaction_ended(&mut self) {
        self.looked_for.clear();
    }
}

pub(super) async fn mark(
    session: &mut TargetSession,
    cause: DoubtCause,
    table: &TableName,
) -> Result<(), StepFailure> {
    let key = (cause, table.clone());
    if session.doubts.marked.get(&key).is_some_and(|marked| marked.elapsed() < MARK_AGAIN_AFTER) {
        return Ok(());
    }
    let marked = unverified::mark(&session.options, &Doubt::of(cause, [table.clone()])).await;
    marked.map_err(|error| StepFailure::refused(error.reason()))?;
    session.doubts.marked.insert(key, Instant::now());
    Ok(())
}

/// For rows that are about to be written by SQL, although a replicated trigger may have fired for them at the source.
///
/// Between MySQL and MariaDB all rows go by SQL, so an operator has had to accept that for each trigger.
pub(super) async fn mark_if_triggers_fire(
    session: &mut TargetSession,
    run: &RowGroup<'_>,
) -> Result<(), StepFailure> {
    if !minds_triggers(session) {
        return Ok(());
    }
    let (table, first) = (&run.table.name, &run.rows[0]);
    let event = match first.op {
        WriteOp::Insert { .. } => "INSERT",
        WriteOp::Update { .. } => "UPDATE",
        WriteOp::Delete { .. } | WriteOp::DeleteHolder { .. } => "DELETE",
    };
    let source = session.replayer.source(&first.delivery.format);
    if source.is_some_and(|source| source.flavour() != session.dialect.flavour()) {
        return Ok(());
    }
    mark_if_fired_by(session, event, table).await
}

/// For an `INSERT`, `UPDATE` or `DELETE` statement that is about to run, and that should fire none of the table's triggers.
/// Fails if a privilege would prevent that, unless an operator has accepted it.
pub(super) async fn mark_if_fired_by(
    session: &mut TargetSession,
    event: &'static str,
    table: &TableName,
) -> Result<(), StepFailure> {
    if !minds_triggers(session) || !session.doubts.looked_for.insert((event, table.clone())) {
        return Ok(());
    }
    // The triggers of pt-online-schema-change are meant to fire.
    let select = format!(
        "SELECT 1 FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = {} AND EVENT_OBJECT_TABLE = {} AND \
         EVENT_MANIPULATION = '{event}' AND LEFT(TRIGGER_NAME, {}) <> {}",
        text_literal(&table.schema),
        text_literal(&table.table),
        TRIGGERS_BEGIN.len(),
        text_literal(TRIGGERS_BEGIN)
    );
    if session.rows_of(table, &select, "looking for the triggers of").await?.is_empty() {
        return Ok(());
    }
    if refuses_triggers(session) {
        let reason = StopCode::MissingPrivilege.because(format!(
            "{table} has a trigger on {event} at {}, which would fire again for replicated rows, because Weft's account \
             may not apply row events. Grant it {}, or drop the trigger. If the trigger may fire for replicated rows, add \
             grant-replay to the accept key of channel {}",
            session.options.place(),
            session.dialect.replay_privileges().join(" and "),
            session.options.channel
        ));
        // The same question must be asked again if the transaction continues.
        session.doubts.looked_for.remove(&(event, table.clone()));
        return Err(StepFailure::refused(reason.about([table])));
    }
    mark(session, DoubtCause::TriggerFired, table).await
}

fn refuses_triggers(session: &TargetSession) -> bool {
    session.options.refuses_triggers && session.replayer.is_denied()
}

fn minds_triggers(session: &TargetSession) -> bool {
    session.options.replicates_triggers || refuses_triggers(session)
}
