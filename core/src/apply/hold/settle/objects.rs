//! Whether a statement on a [stored object](crate::capture::ddl::objects) runs at the target, needs no running, or is held.

use super::{PASSED_BUT_CANNOT_RUN, StatementCase, StatementOutcome};
use crate::apply::hold::release::HoldKind;
use crate::capture::binlog::settings::SessionSettings;
use crate::capture::ddl::objects::definition::{ObjectListing, ObjectRequest};
use crate::capture::ddl::objects::history::{ConcurrentChange, ObjectHistory};
use crate::capture::ddl::objects::statement::{ObjectStatement, ObjectVerb};
use crate::capture::ddl::settlement::{Settlement, StatementRecord};
use crate::common::stop::{Reason, StopCode};

/// How the statement was settled, or why it waits.
pub type ObjectOutcome = Result<Settlement, Reason>;

/// What both servers are asked about the statement's objects.
pub fn object_question(object: &ObjectStatement) -> ObjectRequest {
    ObjectRequest {
        objects: object.objects.clone(),
        prints: false,
        tables: object.table.iter().cloned().collect(),
    }
}

/// The outcome for a trigger that would fire a second time at the target, as `why` explains.
///
/// # Errors
/// The target does not have the trigger yet, so an operator must decide.
pub fn trigger_outcome(why: String, source: &ObjectListing, target: &ObjectListing) -> ObjectOutcome {
    match source.has_same_objects(target) {
        true => Ok(Settlement::Needless),
        false => Err(StopCode::DdlNeedsApproval
            .because(why)
            .and("Pass the statement if that does no harm, and skip it otherwise")),
    }
}

impl ObjectStatement {
    /// Why the statement needs an operator's approval, whatever the state of the target.
    pub fn needs_approval(&self) -> Option<Reason> {
        let why = self.doubt?;
        Some(StopCode::DdlNeedsApproval.because(format!("the statement needs approval, because {why}")))
    }

    /// Whether equal objects at both sites show that a refused statement needs no running. That happens if a copy has created
    /// the object, or a script ran at both sites. Definitions do not show an event's status, which an `ALTER` may change.
    pub fn may_be_in_place(&self, target: &ObjectListing) -> bool {
        self.verb != ObjectVerb::Alter || target.definitions.is_empty()
    }
}

impl<'a> StatementCase<'a> {
    /// The settings of the session that ran the statement at the source.
    ///
    /// # Errors
    /// Weft cannot run the statement at all.
    pub fn object_settings(&self, object: &ObjectStatement) -> Result<&'a SessionSettings, Reason> {
        let statement = self.statement;
        let (None, Some(settings)) = (object.obstacle, &statement.settings) else {
            let why = object.obstacle.unwrap_or("the settings of its session are not known");
            let why =
                StopCode::DdlUnrunnable.because(format!("Weft cannot run the statement, because {why}"));
            return Err(why.and(self.by_hand()));
        };
        Ok(settings)
    }

    /// Whether the statement drops a trigger of a table outside the channel. `DROP TRIGGER` does not name its table.
    pub fn drops_foreign_trigger(&self, object: &ObjectStatement, target: &ObjectListing) -> bool {
        object.verb == ObjectVerb::Drop && target.has_foreign_trigger(&self.rules.filter.tables)
    }

    /// Whether an attempt that was interrupted has run the statement.
    pub fn object_has_run(
        &self,
        object: &ObjectStatement,
        record: Option<&StatementRecord>,
        (target, history): (&ObjectListing, &ObjectHistory),
    ) -> bool {
        match record {
            Some(StatementRecord::Begun(_)) if self.rules.has_history => {
                history.ids(&object.objects).contains(&self.statement.id)
            }
            Some(StatementRecord::Begun(before)) => *before != target.digest(),
            Some(StatementRecord::Settled) | None => false,
        }
    }

    /// The outcome for an object that the target has changed too. `are_equal` is read only if the change needs it.
    ///
    /// # Errors
    /// An operator must choose between the two definitions.
    pub fn concurrent_outcome(&self, change: ConcurrentChange, are_equal: bool) -> ObjectOutcome {
        if !change.needs_equal_objects || are_equal {
            return Ok(change.settlement);
        }
        let (from, to) = (self.rules.source, self.rules.target);
        Err(StopCode::DdlNeedsApproval.because(format!(
            "it was also changed at {to}, by a statement that {from} has not run. To give both sites the \
             definition of {from}, pass this statement. To keep that of {to}, pass its statement at {from} instead"
        )))
    }

    /// Whether the target's object is dropped first if it differs from the source's.
    pub fn may_replace(&self, object: &ObjectStatement, target: &ObjectListing) -> bool {
        self.statement.is_passed && object.verb == ObjectVerb::Create && !target.definitions.is_empty()
    }

    /// Holds the statement for this reason.
    pub fn wait_for_object(&self, object: &ObjectStatement, why: Reason) -> StatementOutcome {
        let why = why.context(&object.objects[0]);
        if self.statement.is_passed {
            self.unrunnable(why.context(PASSED_BUT_CANNOT_RUN))
        } else if why.code == StopCode::DdlUnrunnable {
            self.unrunnable(why)
        } else {
            StatementOutcome::Held(self.statement.hold(HoldKind::Passable { destroys: false }, why))
        }
    }
}
