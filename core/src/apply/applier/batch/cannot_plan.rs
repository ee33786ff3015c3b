//! The errors that prevent planning a batch, and the stop that the shard reports for each of them.

use std::slice::from_ref;

use crate::capture::quoting::add_invisible_key;
use crate::common::byte_cursor::Malformed;
use crate::common::scn::Scn;
use crate::common::stop::{Reason, Stop, StopCode, StopKind};
use crate::common::tables::TableName;

/// Why a batch cannot be planned.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub(super) enum CannotPlan {
    #[error(
        "the change to {1} at SCN {0} is older than the target's conflict window, or than row versions \
         that the target's node has lost. Weft therefore cannot tell whether it is newer than the target's \
         row. {past}",
        past = past_old_rows(.1)
    )]
    TooOld(Scn, TableName),
    #[error(
        "a row of {1} at SCN {0} lacks a value of the table's primary key, so it could be lost or written twice. Define \
         the PRIMARY KEY on ordinary columns at all sites. {past}",
        past = past_old_rows(.1)
    )]
    NoKey(Scn, TableName),
    #[error(
        "{0} has no primary key, and the sites of a two-way channel cannot agree on which row an update or a delete \
         affects. Exclude the table from the channel with \"!{0}\", and run this at the site that has the correct rows: \
         {statement}; then drop the table at the other sites, include it again, and copy it with weft copy start (see \
         docs/reference/keyless-tables.md)",
        statement = add_invisible_key(.0)
    )]
    KeylessChange(TableName),
    #[error("the row at SCN {0} cannot be read: {1}. Skip this change, and then copy its table again")]
    Unreadable(Scn, Malformed),
    #[error(
        "at SCN {scn}, a value of the primary key column {column} of table {table} ends with a space. In this \
         column's collation, a two-way channel cannot tell that row from one without the space. Remove \
         trailing spaces from the column's values at all sites, after SET sql_log_bin = 0. {past}",
        past = past_old_rows(.table)
    )]
    TrailingSpace { scn: Scn, table: TableName, column: String },
    #[error(
        "at SCN {scn}, the unique key {key} of table {table} compares values that are not in the binlog, such as \
         those of an expression, so a two-way channel cannot resolve conflicts in it. Run weft check for the \
         remedy. If the key is only on a column prefix, an earlier release of Weft captured this change; \
         upgrade the nodes of the source's site. {past}",
        past = past_old_rows(.table)
    )]
    Unseen { scn: Scn, table: TableName, key: String },
    #[error(
        "the change to {table} at SCN {scn} was captured by an earlier release of Weft, which could not \
         compare the table's keys as the server does. Upgrade the nodes of the source's site. {past}",
        past = past_old_rows(.table)
    )]
    OfEarlier { scn: Scn, table: TableName },
    /// The shard then applies the transactions one at a time. Each has only one definition of a table.
    #[error(
        "table {0} was altered between two changes of a row that are to be merged. Weft continues \
         automatically"
    )]
    AlteredMeanwhile(TableName),
    /// The shard then applies the transactions one at a time, so that the losing row is in the table when it
    /// loses.
    #[error("a row of {0} loses a conflict to another row in the same batch. Weft continues automatically")]
    LoserInBatch(TableName),
    /// The shard then applies the transactions one at a time, so that earlier changes do not wait with these
    /// rows.
    #[error(
        "rows of {0} have arrived before the change of their parent that caused them. Weft continues automatically"
    )]
    AheadOfRemoval(TableName),
    #[error("the change at SCN {0} cannot be applied: {1}")]
    Refused(Scn, Box<Reason>),
}

/// Advice for getting past rows that were logged before the table was fixed. Each of their transactions stops
/// the direction. The copy comes last, because it needs a running direction.
fn past_old_rows(table: &TableName) -> String {
    format!(
        "To continue, skip this change, and then copy the table again. If many such changes follow, \
         exclude the table from the channel with \"!{table}\" instead, either permanently or until the \
         direction has caught up"
    )
}

impl CannotPlan {
    /// The stop that the shard reports for this error.
    pub fn stop(&self) -> Stop {
        let (scn, code, tables) = match self {
            CannotPlan::AlteredMeanwhile(table)
            | CannotPlan::LoserInBatch(table)
            | CannotPlan::AheadOfRemoval(table) => (None, StopCode::TargetBusy, from_ref(table)),
            CannotPlan::KeylessChange(table) => (None, StopCode::NoPrimaryKey, from_ref(table)),
            CannotPlan::TooOld(scn, table) => (Some(*scn), StopCode::ConflictWindow, from_ref(table)),
            CannotPlan::NoKey(scn, table)
            | CannotPlan::TrailingSpace { scn, table, .. }
            | CannotPlan::Unseen { scn, table, .. }
            | CannotPlan::OfEarlier { scn, table } => (Some(*scn), StopCode::UnusableKey, from_ref(table)),
            CannotPlan::Unreadable(scn, _) => (Some(*scn), StopCode::RowUnreadable, &[][..]),
            CannotPlan::Refused(scn, reason) => (Some(*scn), reason.code, &reason.tables[..]),
        };
        let kind = if code == StopCode::ConflictWindow { StopKind::TooOld } else { StopKind::DoesNotFit };
        Stop { scn, reason: code.because(self.to_string()).about(tables), kind }
    }
}
