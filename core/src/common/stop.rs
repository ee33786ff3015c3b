//! Why a direction, a capture, a feed or an archive is stopped, or a table is held.
//!
//! Each such state has a [`Reason`]: a [`StopCode`] for decisions and for the manual, and a text for people.

mod code;
mod reason;
mod tagged;

use crate::common::scn::Scn;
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
    /// The connection to the target was lost. Its uncommitted changes are applied again after recovery.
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
    /// Another node has taken over the direction.
    Fenced,
    /// The connection was lost, and the direction must recover.
    ConnectionLost,
    /// The change is older than the ledger's horizon, so the table must be copied again.
    TooOld,
    /// A destructive DDL.
    Ddl,
    /// The target refused the write, because a privilege is missing, it is read-only, or its disk is full.
    Refused,
    /// A change may have been merged before a failover, and an operator must decide.
    InDoubt,
    /// The source and the target have the same server id.
    SameServer,
    /// An internal error ended the shard.
    Broken,
    /// Changes were scheduled without [the order](crate::transport::channel::ordered_tables) that their tables need. The
    /// direction restarts at once.
    Unordered,
}

impl StopKind {
    /// Whether the stop concerns only the rows of some tables, which can be held while other tables keep
    /// replicating.
    pub fn is_of_rows(self) -> bool {
        matches!(self, StopKind::DoesNotFit | StopKind::TooOld)
    }
}
