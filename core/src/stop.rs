//! Why a direction, a capture, a feed or an archive is stopped, or a table is held.
//!
//! Each such state has a [`Reason`]: a [`StopCode`] for decisions and for the manual, and a text for people.

mod code;
mod reason;
mod tagged;

use crate::scn::Scn;
pub use code::StopCode;
pub use reason::Reason;

/// What is left to do where changes were lost and no server has them: the end of every reason that says so.
/// `docs/operations.md` has the steps one by one.
pub const BEGIN_ANEW: &str = "begin anew: run `weft copy start CHANNEL --to INSTANCE`, which goes on from now and makes the \
                              tables equal (docs/operations.md, \"Begin anew\")";

/// Whether a reason says that changes were lost. Reasons cross the peer link as text.
pub fn is_gap(reason: &str) -> bool {
    reason.contains(BEGIN_ANEW)
}

/// Why a shard stops: what, where, how to go on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stop {
    /// The change that cannot be applied, where there is one.
    pub scn: Option<Scn>,
    /// One line: what, where and what to do.
    pub reason: String,
    pub kind: StopKind,
}

impl Stop {
    /// The session is gone. What it had not committed is offered again after a recovery.
    pub fn connection_lost() -> Stop {
        Stop {
            scn: None,
            reason: "the connection to the target was lost; the channel recovers by itself".into(),
            kind: StopKind::ConnectionLost,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum StopKind {
    /// The change does not fit the target (constraint, missing table or column, type).
    DoesNotFit,
    /// Another owner holds the direction.
    Fenced,
    /// The connection was lost: recover.
    ConnectionLost,
    /// Older than the ledger's horizon: copy the table again.
    TooOld,
    /// A destructive DDL.
    Ddl,
    /// The target refused (rights, read-only, disk).
    Refused,
    /// Source and target have one server id.
    SameServer,
    /// Weft met a state that cannot be: the shard died.
    Broken,
    /// Changes were scheduled without [the order](crate::channel::order) that their tables need: begin again at once.
    Unordered,
}

impl StopKind {
    /// Whether it is the matter of some tables' rows, which can wait while other tables go on.
    pub fn is_of_rows(self) -> bool {
        matches!(self, StopKind::DoesNotFit | StopKind::TooOld)
    }
}
