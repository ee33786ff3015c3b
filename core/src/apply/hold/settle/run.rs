//! Decides whether and how a DDL statement on tables runs at the target, and which hold follows if it cannot.

use super::facts::{StatementRefusal, TableAtServer, TablesAtTarget};
use super::sizes::TableSizes;
use super::{PASSED_BUT_CANNOT_RUN, StatementCase, StatementOutcome};
use crate::apply::hold::release::{Hold, HoldKind};
use crate::capture::binlog::settings::SessionSettings;
use crate::capture::ddl::approval::{DdlContext, StatementFate, blocks_writes, judge, tool_command};
use crate::capture::ddl::history::Precedent;
use crate::capture::ddl::row_move::BoundaryCrossing;
use crate::capture::ddl::settlement::Settlement;
use crate::capture::ddl::statement::Locking;
use crate::capture::ddl::time_zone::SourceZone;
use crate::common::instance::InstanceId;
use crate::common::stop::{Reason, StopCode};
use crate::common::tables::TableName;
use crate::common::time::Micros;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StatementPlan {
    /// The statement would change nothing.
    Needless,
    Run,
    Wait(StatementObstacle),
}

/// Why a statement has not run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StatementObstacle {
    why: Reason,
    /// Weft is able to run the statement, so an operator may pass it.
    is_passable: bool,
    /// Later rows may overtake the statement.
    defers: bool,
    /// See [`StatementRefusal::OtherShape`].
    has_other_shape: bool,
}

impl StatementObstacle {
    fn passable(why: Reason) -> StatementObstacle {
        StatementObstacle { why, is_passable: true, defers: false, has_other_shape: false }
    }
}

impl<'a> StatementCase<'a> {
    /// The plan for a statement that has not run at the target before.
    pub fn plan(&self, target: &TablesAtTarget, sizes: &TableSizes) -> StatementPlan {
        let StatementCase { rules, statement } = *self;
        if sizes.lacks_schema || statement.change.changes_nothing(&sizes.deleted) {
            return StatementPlan::Needless;
        }
        let around = DdlContext {
            source: rules.source,
            target: rules.target,
            two_way: rules.two_way,
            tables: &rules.filter.tables,
            settings: statement.settings.as_ref(),
            key: &target.first.key,
            precedent: &target.precedent,
            trips_delete_guard: rules
                .fuse
                .is_some_and(|fuse| sizes.deleted.iter().any(|rows| *rows > fuse.rows)),
            has_rows: sizes.has_rows,
            exceeded_limit: sizes.exceeded_limit,
        };
        match judge(&statement.change, &around) {
            StatementFate::Unrunnable(why) => StatementPlan::Wait(StatementObstacle {
                is_passable: false,
                ..StatementObstacle::passable(why.and(self.by_hand()))
            }),
            StatementFate::Hold(why) if !statement.is_passed => {
                StatementPlan::Wait(StatementObstacle::passable(why))
            }
            StatementFate::Hold(_) | StatementFate::Run => StatementPlan::Run,
        }
    }

    /// Returns Some if the statement must run in a time zone that only the source's server can name.
    pub fn source_zone(&self, look: &TableAtServer) -> Option<SourceZone> {
        let logged = self.statement.settings.as_ref()?.time_zone.as_deref();
        SourceZone::needed(&self.statement.change, logged, &look.timestamps)
            .filter(|_| look.definition.is_some())
    }

    /// The session settings for a statement whose plan is to run. `zone` is the name of its [`StatementCase::source_zone`].
    pub fn settings(&self, zone: Option<String>) -> SessionSettings {
        let StatementCase { rules, statement } = *self;
        let mut settings = statement.settings.clone().expect("a statement without settings is never run");
        if zone.is_some() {
            settings.time_zone = zone;
        }
        // The source has checked the foreign keys. Checking them again would lock the table. It would also fail for a child
        // whose parent was deleted at another site, or is not in the channel.
        settings.checks_foreign_keys &=
            (statement.is_passed || !rules.two_way) && !statement.change.is_alter();
        if !statement.change.uses_time() {
            settings.time = Micros::ZERO;
        }
        settings
    }

    /// The texts to try in order, until one runs. The substitute is for a target that lacks a table outside the channel, or
    /// may not use it. An entry None means that nothing has to run.
    pub fn attempts(&self, sizes: &TableSizes) -> Vec<Option<String>> {
        let StatementCase { rules, statement } = *self;
        let crossing = self.crossing();
        let locking = Locking::of(rules.two_way, statement.is_passed, sizes.exceeded_limit.is_some());
        let mut attempts = Vec::new();
        if crossing.as_ref().is_none_or(|crossing| crossing.may_run_as_written) {
            attempts.push(Some(statement.change.text(statement.id, &statement.tables, locking)));
        }
        if let Some(crossing) = crossing {
            attempts.push(crossing.substitute.map(|text| statement.id.sign(&text)));
        }
        attempts
    }

    /// The table on which other schema changes must be locked out first. An `ALTER` that is still running at the target is
    /// in no history yet, and the server would run this statement right after it.
    pub fn table_to_reserve(&self) -> Option<&'a TableName> {
        let StatementCase { rules, statement } = *self;
        statement.tables.first().filter(|_| statement.change.alters_or_renames() && rules.has_history)
    }

    /// Refuses the statement if the target's history has changed between the plan and the reservation of the table.
    pub fn overtaken(&self, planned_with: &Precedent, now: &Precedent) -> Option<StatementRefusal> {
        let target = self.rules.target;
        (now != planned_with).then(|| {
            StatementRefusal::Other(format!(
                "the table was altered at {target} at the same time. Weft retries automatically"
            ))
        })
    }

    /// What it means that the target has refused the statement.
    pub fn refused(
        &self,
        refusal: StatementRefusal,
        look: &TableAtServer,
        sizes: &TableSizes,
    ) -> StatementObstacle {
        // In a table without a primary key, the rows that follow may be identified by the new index.
        let defers = matches!(refusal, StatementRefusal::Duplicates(_))
            && self.statement.change.is_of_indexes()
            && !look.key.is_empty();
        let has_other_shape = matches!(refusal, StatementRefusal::OtherShape(_));
        let why = match (refusal, sizes.exceeded_limit) {
            (StatementRefusal::WouldLock(why), Some(limit)) => {
                StopCode::DdlNeedsApproval.because(blocks_writes(self.rules.target, limit)).and(why)
            }
            (refusal, _) => StopCode::DdlFailed.because(refusal.into_text()),
        };
        StatementObstacle { why, is_passable: true, defers, has_other_shape }
    }

    /// Whether equal table definitions at both sites could show that the statement needs no running.
    pub fn may_be_in_place(&self, look: &TableAtServer) -> bool {
        self.statement.change.shows_in_definition() && look.definition.is_some()
    }

    /// Settles a statement that has not run, although its table has the same definition at both sites. `altered_by` lists the
    /// origins of the source's later statements on the table, and is None if the source could not be asked.
    pub fn with_equal_tables(
        &self,
        obstacle: &StatementObstacle,
        precedent: &Precedent,
        altered_by: Option<&[InstanceId]>,
    ) -> Option<Settlement> {
        let target = self.rules.filter.target;
        let is_latest_at_source =
            altered_by.is_some_and(|origins| origins.iter().all(|origin| *origin == target));
        Settlement::of_equal_tables(precedent, is_latest_at_source, obstacle.has_other_shape)
    }

    /// Holds the statement, with everything that an operator needs to know about it.
    pub fn wait(&self, obstacle: StatementObstacle, sizes: &TableSizes) -> StatementOutcome {
        let StatementCase { rules, statement } = *self;
        let StatementObstacle { mut why, is_passable, defers, .. } = obstacle;
        if let Some(command) = tool_command(&statement.change) {
            why =
                why.and(format!("To alter the table at {} with the same tool, run: {command}", rules.target));
        }
        if let Some(copies) = self.crossing().and_then(|crossing| crossing.announcement(rules.target)) {
            why = why.and(copies);
        }
        if statement.is_passed {
            why = why.context(PASSED_BUT_CANNOT_RUN);
        }
        let kind = match is_passable && !statement.is_passed {
            true => HoldKind::Passable { destroys: statement.change.destroys(rules.tables) },
            false => HoldKind::Unrunnable,
        };
        let rows: Option<u64> = (!sizes.deleted.is_empty()).then(|| sizes.deleted.iter().sum());
        let hold = Hold { rows, ..statement.hold(kind, why) };
        if defers { StatementOutcome::Deferred(hold) } else { StatementOutcome::Held(hold) }
    }

    fn crossing(&self) -> Option<BoundaryCrossing> {
        BoundaryCrossing::in_channel(&self.statement.change.ddl, self.statement.scn, self.rules.tables)
    }
}
