//! Why a direction, a capture, a feed or an archive is stopped, or a table is held.
//!
//! Each such state has a [`Reason`]: a [`StopCode`] for decisions and for the manual, and a text for people.

mod code;
mod reason;
mod tagged;

use crate::scn::Scn;
pub use code::StopCode;
pub use reason::Reason;

/// Why a direction or one of its shards has stopped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stop {
    /// The change that cannot be applied, where there is one.
    pub scn: Option<Scn>,
    pub reason: Reason,
    pub kind: StopKind,
}

impl Stop {
    /// The session is gone. What it had not committed is offered again after a recovery.
    pub fn connection_lost() -> Stop {
        Stop {
            scn: None,
            reason: StopCode::DatabaseUnavailable
                .because("the connection to the target was lost. Weft reconnects automatically"),
            kind: StopKind::ConnectionLost,
        }
    }
}

/// How a direction treats a stop. It is also the label `reason` of the metric that counts stops.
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
    /// A change may have been merged before a failover, and an operator must decide.
    InDoubt,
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
