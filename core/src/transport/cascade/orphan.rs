//! Decides what happens to an orphan, which is a row that has arrived in a two-way channel without its
//! parent.
//!
//! Usually nothing has to be done. The site that wrote the row gets the parent's removal and sends a
//! correction, or the parent arrives. So a record is looked at only after all sites have exchanged their
//! changes, and the replies to those.

use super::key::ReferentialAction;

/// How often all sites exchange their changes before an orphan is settled: the row travels, a request follows, then its reply.
pub const SETTLING_ROUNDS: usize = 3;

/// What is known of a recorded row after that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OrphanState {
    /// The row is gone, or so is its foreign key.
    Gone,
    /// It has a parent now, or refers to none.
    Adopted,
    /// Its parent is still missing.
    Orphaned { on_delete: Option<ReferentialAction>, was_evicted: bool, is_elsewhere: bool },
}

/// Why an orphan stays until an operator acts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OrphanProblem {
    /// Its own key or that of a descendant does not allow deleting the parent.
    Restricted,
    /// No application deleted the parent. It lost a unique value to a newer row.
    Evicted,
    /// Another site has the parent, so the parent's table differs.
    ParentElsewhere,
    /// Settling it ends with an error.
    Failed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OrphanFate {
    Forget,
    /// Another site may have deleted the row without logging that. If the sites differ in it, it is restated.
    Compare,
    /// The action is carried out as an application would, so that it cascades further. The row is recorded.
    Act(ReferentialAction),
    Alert(OrphanProblem),
}

impl OrphanProblem {
    /// As `weft.orphan` spells it.
    pub const fn as_str(self) -> &'static str {
        match self {
            OrphanProblem::Restricted => "restricted",
            OrphanProblem::Evicted => "evicted",
            OrphanProblem::ParentElsewhere => "parent-elsewhere",
            OrphanProblem::Failed => "failed",
        }
    }
}

pub fn settle(state: OrphanState) -> OrphanFate {
    match state {
        OrphanState::Gone => OrphanFate::Forget,
        OrphanState::Adopted => OrphanFate::Compare,
        OrphanState::Orphaned { is_elsewhere: true, .. } => OrphanFate::Alert(OrphanProblem::ParentElsewhere),
        OrphanState::Orphaned { was_evicted: true, .. } => OrphanFate::Alert(OrphanProblem::Evicted),
        OrphanState::Orphaned { on_delete: None, .. } => OrphanFate::Alert(OrphanProblem::Restricted),
        OrphanState::Orphaned { on_delete: Some(action), .. } => OrphanFate::Act(action),
    }
}
