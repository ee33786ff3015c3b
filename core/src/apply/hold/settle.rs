//! Decides whether a DDL statement from the source runs at the target, needs no running, or is held.
//!
//! The direction actor fetches facts from both sites and asks a [`StatementCase`] what follows from them. Facts that are
//! expensive to fetch are fetched only if an earlier decision calls for them.
//!
//! DDL is not transactional. Weft therefore records a statement before running it, and completes the record afterwards,
//! in the only session that may run statements on that table. An incomplete record shows that this session has died. The
//! target's history, or else its table definitions, then show whether the statement ran.
//!
//! | File | Contents |
//! |---|---|
//! | `facts` | What the servers report. |
//! | `sizes` | Which rows must be counted, and what the counts mean. |
//! | `run` | Whether and how a statement on tables runs, and what follows if it cannot. |
//! | `objects` | The same for views, triggers, stored routines and events. |
//! | `aftermath` | Which tables must be copied or compared after a statement. |

mod aftermath;
mod facts;
mod objects;
mod run;
mod sizes;
#[cfg(test)]
mod tests;

use super::delete_guard::DeleteGuardLimit;
use super::intake::ArrivedStatement;
use super::release::{Hold, HoldKind};
use crate::capture::buffer::row_filter::RowFilter;
use crate::capture::ddl::DdlPolicy;
use crate::capture::ddl::approval::lacking_rows;
use crate::capture::ddl::history::Precedent;
use crate::capture::ddl::settlement::{Settlement, StatementRecord};
use crate::common::stop::{Reason, StopCode};
use crate::common::tables::TableFilter;
use crate::common::transaction::DdlKind;
pub use aftermath::TablesToCopy;
pub use facts::{StatementRefusal, TableAtServer, TablesAtTarget};
pub use objects::{ObjectOutcome, object_question, trigger_outcome};
pub use run::{StatementObstacle, StatementPlan};
pub use sizes::TableSizes;

const PASSED_BUT_CANNOT_RUN: &str = "the statement was passed, but cannot run yet";

/// The settings of a direction that matter for DDL.
#[derive(Debug, Clone, Copy)]
pub struct DdlRules<'a> {
    /// The full names of the instances.
    pub source: &'a str,
    pub target: &'a str,
    pub policy: DdlPolicy,
    pub two_way: bool,
    /// The tables that the direction applies.
    pub tables: &'a TableFilter,
    /// What the direction fetches from its source.
    pub filter: &'a RowFilter,
    pub fuse: Option<DeleteGuardLimit>,
    /// A statement may block writes to a table with up to this many rows. None means any table.
    pub ddl_rows_max: Option<u64>,
    /// The channel's tables are compared automatically.
    pub is_compared: bool,
    /// The target's binlog is captured, so the statements that ran there are known.
    pub has_history: bool,
}

/// A statement that a queue has reached, with the rules by which it is decided.
#[derive(Debug, Clone, Copy)]
pub struct StatementCase<'a> {
    pub rules: DdlRules<'a>,
    pub statement: &'a ArrivedStatement,
}

/// The result of one attempt to settle a statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StatementOutcome {
    Settled(Settlement),
    /// The statement and all later changes of its tables wait.
    Held(Hold),
    /// The statement waits, but later rows may overtake it.
    Deferred(Hold),
}

impl StatementOutcome {
    /// Returns Some if an approval would let the statement run, with whether the statement may destroy data.
    pub fn needs_approval(&self) -> Option<bool> {
        let (StatementOutcome::Held(hold) | StatementOutcome::Deferred(hold)) = self else { return None };
        match hold.kind {
            HoldKind::Passable { destroys } => Some(destroys),
            _ => None,
        }
    }
}

/// What a channel that does not replicate DDL does about a statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UnreplicatedAction {
    /// Continue after the statement, as if it had been settled in this way.
    Continue(Settlement),
    /// Continue as if it had run, and record it in the conflict log.
    Ignore,
    Hold(Reason),
    /// Hold its tables, unless the target has nothing that the statement would remove.
    HoldUnlessHarmless(Reason),
}

impl ArrivedStatement {
    /// A hold at this statement.
    pub fn hold(&self, kind: HoldKind, why: Reason) -> Hold {
        Hold { statement: Some(self.change.ddl.statement.clone()), ..Hold::new(self.scn, kind, why) }
    }
}

impl StatementCase<'_> {
    /// The decision for a channel whose policy is not `replicate`.
    pub fn unreplicated(&self) -> UnreplicatedAction {
        let StatementCase { rules, statement } = *self;
        if statement.is_skipped {
            UnreplicatedAction::Continue(Settlement::Skipped)
        } else if statement.change.ddl.kind != DdlKind::Destructive {
            UnreplicatedAction::Continue(Settlement::Ran)
        } else if let Some(why) = lacking_rows(&statement.change) {
            UnreplicatedAction::Hold(why)
        } else if rules.policy == DdlPolicy::Ignore {
            UnreplicatedAction::Ignore
        } else {
            let why = StopCode::DdlNotReplicated.because("the channel has ddl = \"stop\"");
            UnreplicatedAction::HoldUnlessHarmless(why.and(self.by_hand()))
        }
    }

    /// Whether the statement first ran at the target, so that it has only come back.
    pub fn is_from_target(&self) -> bool {
        self.statement.id.origin == self.rules.filter.target
    }

    /// Decides about the echo of a third site's statement that no direction has settled yet. The changes that follow the
    /// echo were written after the statement, so they wait until it, or an equal one, has run at the target.
    pub fn early_echo(&self, precedent: &Precedent) -> StatementOutcome {
        if let Some(how) = Settlement::of_early_echo(precedent) {
            return StatementOutcome::Settled(how);
        }
        let DdlRules { source, target, .. } = self.rules;
        self.unrunnable(StopCode::DdlInProgress.because(format!(
            "{source} replicated the statement from a third site, and it has not yet run at {target}"
        )))
    }

    /// The outcome for a statement that has, or may have, run at the target before. None means that it has not.
    pub fn earlier_run(
        &self,
        record: Option<&StatementRecord>,
        target: &TablesAtTarget,
    ) -> Option<StatementOutcome> {
        if let Some(how) = Settlement::by_history(&target.precedent) {
            return Some(StatementOutcome::Settled(how));
        }
        match record.filter(|_| !self.rules.has_history)? {
            StatementRecord::Begun(before) if *before != target.definitions => {
                Some(StatementOutcome::Settled(Settlement::Ran))
            }
            _ if self.statement.change.may_swap() => {
                let why = StopCode::DdlUnrunnable
                    .because("the statement was interrupted, and the tables do not show whether it ran");
                Some(self.unrunnable(why.and(self.by_hand())))
            }
            _ => None,
        }
    }

    /// Whether a migration's approval counts. Whoever gave it could not know of a concurrent schema change at the target.
    pub fn accepts_approval(&self, precedent: &Precedent) -> bool {
        !(self.rules.two_way && matches!(precedent, Precedent::Conflicting(..)))
    }

    fn unrunnable(&self, why: Reason) -> StatementOutcome {
        StatementOutcome::Held(self.statement.hold(HoldKind::Unrunnable, why))
    }

    fn by_hand(&self) -> String {
        format!(
            "If {} needs this change, make it yourself in a session with SET sql_log_bin = 0. Then skip \
             the statement",
            self.rules.target
        )
    }
}
