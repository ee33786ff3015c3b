//! Why a batch cannot be planned: the reason that a stop gives.

use crate::cursor::Malformed;
use crate::scn::Scn;
use crate::stop::{Stop, StopKind};
use crate::tables::TableName;

/// Why a batch cannot be planned; each names the change.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub(super) enum CannotPlan {
    #[error(
        "the change of table {1} at SCN {0} is older than the target's conflict window, or than versions that its node has \
         lost, so that it cannot be decided; {past}",
        past = past_old_rows(.1)
    )]
    TooOld(Scn, TableName),
    #[error(
        "a row of {1} at SCN {0} has no primary key to tell it from others by: it would be lost or written twice; give \
         the table a PRIMARY KEY at all sites, {past}",
        past = past_old_rows(.1)
    )]
    NoKey(Scn, TableName),
    #[error("the row at SCN {0} cannot be read: {1}; skip this change, then copy its table again")]
    Unreadable(Scn, Malformed),
    #[error(
        "table {table} at SCN {scn} has column {column} in its key {key}, whose collation (number {collation} in \
         information_schema) Weft cannot compare as the server does: two ways the sites could end different; ALTER the \
         column at all sites to one that weft check names, {past}",
        past = past_old_rows(.table)
    )]
    Unweighed { scn: Scn, table: TableName, key: String, column: String, collation: u16 },
    #[error(
        "table {table} at SCN {scn} has unique key {key} over the beginning of a column, an expression or a generated \
         column that its server does not log, which Weft cannot compare as the server does: two ways the sites could end \
         different; make the key over whole columns at all sites, and plain ones, {past}",
        past = past_old_rows(.table)
    )]
    Unseen { scn: Scn, table: TableName, key: String },
    #[error(
        "the change of table {table} at SCN {scn} was captured by an earlier release of Weft, which could not compare the \
         table's keys as the server does; upgrade the nodes of the source's site, {past}",
        past = past_old_rows(.table)
    )]
    OfEarlier { scn: Scn, table: TableName },
    /// The shard then takes transactions one at a time, each of which has one version of a table.
    #[error("table {0} was altered between changes of one row that are to be merged; it goes on by itself")]
    AlteredMeanwhile(TableName),
    /// The same, so that the row is in the table when it is beaten.
    #[error("a row of {0} loses a conflict to one that comes with it; it goes on by itself")]
    LoserInBatch(TableName),
    #[error("at SCN {0}: {1}")]
    Refused(Scn, String),
}

/// Mending the table does nothing for rows that were logged before, and each of their transactions stops the direction. The copy
/// comes last, as it waits for a direction that runs.
fn past_old_rows(table: &TableName) -> String {
    format!(
        "skip this change, then copy the table again; where many follow, take the table out of the channel with \"!{table}\" in \
         place of the skip, for good or until the direction has caught up"
    )
}

impl CannotPlan {
    /// As the shard reports it.
    pub fn stop(&self) -> Stop {
        let (scn, kind) = match self {
            CannotPlan::AlteredMeanwhile(_) | CannotPlan::LoserInBatch(_) => {
                return Stop { scn: None, reason: self.to_string(), kind: StopKind::DoesNotFit };
            }
            CannotPlan::TooOld(scn, _) => (*scn, StopKind::TooOld),
            CannotPlan::NoKey(scn, _) | CannotPlan::Unweighed { scn, .. } => (*scn, StopKind::DoesNotFit),
            CannotPlan::Unseen { scn, .. } | CannotPlan::OfEarlier { scn, .. } => {
                (*scn, StopKind::DoesNotFit)
            }
            CannotPlan::Unreadable(scn, _) | CannotPlan::Refused(scn, _) => (*scn, StopKind::DoesNotFit),
        };
        Stop { scn: Some(scn), reason: self.to_string(), kind }
    }
}
