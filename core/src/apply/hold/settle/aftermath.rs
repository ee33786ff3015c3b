//! Which tables must be copied or compared after a statement. A statement that a person ran at the target, or that the
//! channel ignores, counts as having run.

use super::DdlRules;
use crate::capture::ddl::DdlPolicy;
use crate::capture::ddl::doubt::cause_of_doubt;
use crate::capture::ddl::row_move::BoundaryCrossing;
use crate::capture::ddl::settlement::Settlement;
use crate::capture::ddl::statement::SchemaChange;
use crate::common::scn::Scn;
use crate::common::tables::TableName;
use crate::common::unverified::{Doubt, DoubtCause};

/// The tables into which a statement wrote data that is not in the binlog, by their names at the source.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TablesToCopy {
    /// These got rows from outside the channel.
    pub entered: Vec<TableName>,
    /// Each server filled a new column of this table by itself. It is copied only if it has rows.
    pub filled: Option<TableName>,
    /// False if both sites ran the statement, because each has then brought rows of its own.
    pub source_is_right: bool,
}

impl DdlRules<'_> {
    pub fn tables_to_copy(&self, (scn, change): (Scn, &SchemaChange), how: Settlement) -> TablesToCopy {
        if matches!(how, Settlement::Skipped | Settlement::Echo(_)) {
            return TablesToCopy::default();
        }
        let crossing = BoundaryCrossing::in_channel(&change.ddl, scn, self.tables);
        let entered = crossing.map(|crossing| crossing.entered).unwrap_or_default();
        let is_filled = self.policy == DdlPolicy::Replicate
            && self.is_compared
            && how == Settlement::Ran
            && change.fills_differently();
        let filled = change
            .tables_in(self.tables)
            .last()
            .filter(|table| is_filled && !entered.contains(table))
            .cloned();
        TablesToCopy { entered, filled, source_is_right: how.twin().is_none() }
    }

    /// Why the statement's tables are unverified. If it is None, [`DdlRules::table_with_changed_keys`] still applies.
    pub fn doubt_cause(&self, change: &SchemaChange, how: Settlement) -> Option<DoubtCause> {
        match how {
            Settlement::Skipped => Some(DoubtCause::SkippedStatement),
            Settlement::Needless if change.may_delete_rows() => None,
            _ => cause_of_doubt(change, self.policy, self.two_way),
        }
    }

    /// A table that is unverified if it has no primary key, because another unique key may now identify the rows in flight.
    pub fn table_with_changed_keys<'c>(&self, change: &'c SchemaChange) -> Option<&'c TableName> {
        change.tables_in(self.tables).last().filter(|_| self.two_way && change.may_promote_key())
    }

    /// The mark to store, or None if the statement concerns no table of the channel. `at_target` translates a table's name.
    pub fn doubt(
        &self,
        change: &SchemaChange,
        cause: DoubtCause,
        at_target: impl Fn(&TableName) -> TableName,
    ) -> Option<Doubt> {
        let doubt = Doubt::of(cause, change.tables_in(self.tables).map(at_target));
        // A statement whose tables were not recognized may have changed any table.
        (!doubt.tables.is_empty() || change.ddl.tables.is_empty()).then_some(doubt)
    }
}
