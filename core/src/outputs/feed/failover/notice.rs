//! The notice that the reader of a feed receives when it continues at another site. It lists the changes that
//! the reader has and the new site may lack.

use serde::Serialize;

use crate::common::scn::Scn;

/// The field `failover` of the first line.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct FailoverNotice {
    /// Full names of the instances.
    pub from: String,
    pub to: String,
    /// Always true. It is there for people and programs that read the line.
    pub repeats: bool,
    pub unreceived: Vec<UnreceivedChanges>,
}

/// The lines of the old instance with this `source.origin`, and a `source.scn` from `first` to `last` (both inclusive).
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct UnreceivedChanges {
    pub origin: String,
    pub first: Scn,
    pub last: Scn,
}

impl UnreceivedChanges {
    /// Describes the transactions after `after`, up to and including `read`.
    pub fn new(origin: String, after: Scn, read: Scn) -> UnreceivedChanges {
        let first = Scn { log_pos: after.log_pos + 1, row: 0, ..after };
        UnreceivedChanges { origin, first, last: read.with_row(u32::MAX) }
    }
}
