//! The reasons for which a table can be *unverified*, which means that it may differ between the sites until
//! Weft has compared it.
//!
//! The code that notices such an event stores a [`Doubt`] in the instance before the doubtful change commits.
//! The node that serves the instance shows the tables as unverified, compares them, and clears the entry of
//! each one that is equal.

use serde::{Deserialize, Serialize};

use crate::common::tables::TableName;
use crate::common::time::Micros;

/// What happened to the tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DoubtCause {
    SkippedChange,
    SkippedStatement,
    TruncatePassed,
    VersionsLost,
    RowsDuringAlter,
    AppliedTwice,
    /// All sites have the same sums, so no comparison clears this one.
    MergedTwice,
    HistoryUncertain,
    HiddenWrite,
    AmbiguousRollback,
    RowsWithoutEvents,
    Renamed,
    RowNotFound,
    Rewound,
    CascadesUncertain,
    /// Two ways, what the trigger wrote is replicated back, so no comparison clears this one either.
    TriggerFired,
    /// No longer a doubt: a comparison has found a difference.
    Difference,
    /// A cause that a later release stored.
    #[serde(other)]
    Unknown,
}

impl DoubtCause {
    /// The name in `weft.unverified` and in the status.
    pub const fn as_str(self) -> &'static str {
        match self {
            DoubtCause::SkippedChange => "skipped_change",
            DoubtCause::SkippedStatement => "skipped_statement",
            DoubtCause::TruncatePassed => "truncate_passed",
            DoubtCause::VersionsLost => "versions_lost",
            DoubtCause::RowsDuringAlter => "rows_during_alter",
            DoubtCause::AppliedTwice => "applied_twice",
            DoubtCause::MergedTwice => "merged_twice",
            DoubtCause::HistoryUncertain => "history_uncertain",
            DoubtCause::HiddenWrite => "hidden_write",
            DoubtCause::AmbiguousRollback => "ambiguous_rollback",
            DoubtCause::RowsWithoutEvents => "rows_without_events",
            DoubtCause::Renamed => "renamed",
            DoubtCause::RowNotFound => "row_not_found",
            DoubtCause::Rewound => "rewound",
            DoubtCause::TriggerFired => "trigger_fired",
            DoubtCause::CascadesUncertain => "cascades_uncertain",
            DoubtCause::Difference => "difference",
            DoubtCause::Unknown => "unknown",
        }
    }

    /// The reverse of [`DoubtCause::as_str`].
    pub fn named(name: &str) -> DoubtCause {
        let name = serde::de::value::StrDeserializer::<serde::de::value::Error>::new(name);
        DoubtCause::deserialize(name).unwrap_or(DoubtCause::Unknown)
    }

    /// Completes the sentence "The table is unverified because ...".
    pub const fn reason(self) -> &'static str {
        match self {
            DoubtCause::SkippedChange => "an operator skipped a change",
            DoubtCause::SkippedStatement => "an operator skipped a statement",
            DoubtCause::TruncatePassed => "a TRUNCATE was replicated while both sites accepted writes",
            DoubtCause::VersionsLost => {
                "the saved row versions were lost, so conflicts may have been resolved differently at each site"
            }
            DoubtCause::RowsDuringAlter => "rows were in flight while an ALTER TABLE computed new values",
            DoubtCause::AppliedTwice => "changes may have been applied twice after a promotion",
            DoubtCause::MergedTwice => {
                "increments from before the channel's start may have been added again after a promotion"
            }
            DoubtCause::HistoryUncertain => "Weft could not tell exactly which transactions a server has",
            DoubtCause::HiddenWrite => {
                "a write was logged as a statement and may have changed tables through a view, trigger or routine"
            }
            DoubtCause::AmbiguousRollback => {
                "the binlog does not show which rows a rollback to a savepoint undid"
            }
            DoubtCause::RowsWithoutEvents => {
                "rows entered or left the table without row events in the binlog"
            }
            DoubtCause::Renamed => "a table that differed no longer exists, and this may be its new name",
            DoubtCause::RowNotFound => "it has no primary key, and an update or delete found no equal row",
            DoubtCause::Rewound => {
                "it has no primary key, so its changes were not applied again after a rewind"
            }
            DoubtCause::CascadesUncertain => {
                "a cascade may not have changed the same rows at the target as at the source"
            }
            DoubtCause::TriggerFired => {
                "its rows were applied as SQL statements, which fired triggers that should not have fired"
            }
            DoubtCause::Difference => "a comparison found a difference",
            DoubtCause::Unknown => "a later release of Weft marked it",
        }
    }
}

/// Tables that must be compared, by their names at the instance that stores the mark.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Doubt {
    pub cause: DoubtCause,
    /// Empty means all tables. `schema.*` means all tables of that schema.
    pub tables: Vec<TableName>,
}

impl Doubt {
    /// A doubt about these tables, or about all tables if none is named.
    pub fn of(cause: DoubtCause, tables: impl IntoIterator<Item = TableName>) -> Doubt {
        let mut tables: Vec<TableName> = tables.into_iter().collect();
        tables.sort();
        tables.dedup();
        Doubt { cause, tables }
    }

    pub fn of_all(cause: DoubtCause) -> Doubt {
        Doubt { cause, tables: Vec::new() }
    }
}

/// One stored mark: a row of `weft.unverified`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredDoubt {
    /// None means every channel from or to the instance.
    pub channel: Option<String>,
    /// None means every table of the channel.
    pub table: Option<TableName>,
    pub cause: DoubtCause,
    /// When the table was first marked, by the server's clock.
    pub since: Micros,
    /// Rises whenever the table is marked again. A comparison clears only the value that it read before it began.
    pub marked: Micros,
    /// For a difference: how many keys differ.
    pub rows: u64,
    /// For a difference: the table or column that only some instances have.
    pub problem: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_causes_are_read_back_and_those_of_a_later_release_still_count() {
        use DoubtCause::*;
        for cause in [
            SkippedChange,
            SkippedStatement,
            TruncatePassed,
            VersionsLost,
            RowsDuringAlter,
            AppliedTwice,
            MergedTwice,
            HistoryUncertain,
            HiddenWrite,
            AmbiguousRollback,
            RowsWithoutEvents,
            Renamed,
            RowNotFound,
            Rewound,
            CascadesUncertain,
            TriggerFired,
            Difference,
        ] {
            assert_eq!(DoubtCause::named(cause.as_str()), cause);
        }
        assert_eq!(DoubtCause::named("not_invented_yet"), Unknown);
    }
}
