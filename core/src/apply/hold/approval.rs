//! The approval of a migration: the statements that an instance logs in a range of SCNs run everywhere as if an operator
//! had passed them.
//!
//! The range starts empty. Its caller renews the approval while the migration's command runs, and each renewal extends
//! the range to the current end of the binlog. A statement is therefore approved only once the command is known to have
//! been running after it. If the caller dies, the range simply stops growing, whatever the clocks say. What it already
//! contains stays approved, however late it reaches a site.

use serde::{Deserialize, Serialize};

use crate::common::scn::Scn;
use crate::common::time::Micros;

/// An approval that was not renewed for this many seconds cannot be renewed or finished any more.
pub const RENEWED_WITHIN_S: u64 = 60;

/// A row of `weft.migration`, at the instance where the migration runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Approval {
    pub id: String,
    pub channel: String,
    /// The name of the caller's token.
    pub who: String,
    /// It also covers statements that delete rows or drop tables.
    pub may_destroy: bool,
    /// When it was started, by the clock of the instance's node.
    pub started: Micros,
    /// The start of the range (exclusive).
    pub after: Scn,
    /// Its end (inclusive).
    pub through: Scn,
    pub state: ApprovalState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ApprovalState {
    Running,
    Finished,
    Expired,
}

/// Whether a statement is approved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Coverage {
    /// By the migration with this id.
    Approved(String),
    /// The next renewal would approve it.
    Undecided,
    NotApproved,
}

/// `approvals` are those of the instance where the statement first ran at `scn`, for channels that have its tables.
pub fn coverage<'a>(approvals: impl IntoIterator<Item = &'a Approval>, scn: Scn, destroys: bool) -> Coverage {
    let mut found = Coverage::NotApproved;
    for approval in approvals.into_iter().filter(|one| one.after < scn && (one.may_destroy || !destroys)) {
        if scn <= approval.through {
            return Coverage::Approved(approval.id.clone());
        } else if approval.state == ApprovalState::Running {
            found = Coverage::Undecided;
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scn(at: u64) -> Scn {
        Scn::of_transaction(1, 1, at)
    }

    fn approval(after: u64, through: u64, state: ApprovalState) -> Approval {
        let (id, channel, who) = (format!("from {after}"), "orders".to_owned(), "deploy".to_owned());
        let (after, through) = (scn(after), scn(through));
        Approval { id, channel, who, may_destroy: false, started: Micros::ZERO, after, through, state }
    }

    #[test]
    fn only_statements_between_the_start_and_the_last_renewal_are_approved() {
        let approved = Coverage::Approved("from 10".to_owned());
        for (state, later) in [
            (ApprovalState::Running, Coverage::Undecided),
            (ApprovalState::Finished, Coverage::NotApproved),
            (ApprovalState::Expired, Coverage::NotApproved),
        ] {
            let all = [approval(10, 20, state)];
            let found = [10, 11, 20, 21].map(|at| coverage(&all, scn(at), false));
            assert_eq!(
                found,
                [Coverage::NotApproved, approved.clone(), approved.clone(), later],
                "{state:?}"
            );
        }
    }

    #[test]
    fn an_abandoned_approval_does_not_hide_a_later_one() {
        let all = [approval(10, 20, ApprovalState::Running), approval(30, 40, ApprovalState::Finished)];
        assert_eq!(coverage(&all, scn(35), false), Coverage::Approved("from 30".to_owned()));
    }

    #[test]
    fn a_statement_that_deletes_rows_needs_an_approval_that_may_destroy() {
        let limited = approval(10, 20, ApprovalState::Running);
        assert_eq!(coverage([&limited], scn(15), true), Coverage::NotApproved);
        let full = Approval { may_destroy: true, ..limited };
        assert_eq!(coverage([&full], scn(15), true), Coverage::Approved("from 10".to_owned()));
    }
}
