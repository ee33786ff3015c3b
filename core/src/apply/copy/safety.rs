//! The rules that keep a copy from losing or exposing rows: when a job may replace the target's rows, and when it must
//! compare them or wait. Each error says why the table waits, and what the operator can do.

#[cfg(test)]
mod tests;

use super::deletes::SurplusRows;
use super::job::{CopyConditions, CopyStep, TableJob};
use super::pair::TablePair;
use crate::apply::hold::queue::{HeldQueue, HeldQueues};
use crate::capture::quoting::shell_word;
use crate::common::instance::DirectionName;
use crate::common::scn::Scn;
use crate::common::tables::TableName;
use crate::transport::cascade::{CascadeGraph, LinkedTable};
use crate::transport::filter::transform::Transforms;

/// What the configuration means for the copy of one table.
#[derive(Debug, Clone)]
pub struct CopyContext {
    pub direction: DirectionName,
    pub is_two_way: bool,
    pub terms: CopyConditions,
    /// The source passes on changes of the table that it gets from another instance.
    pub is_relayed: bool,
    pub transforms: Transforms,
}

/// What to do with the target's table before any rows are copied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TargetPreparation {
    /// Rename it to `aside`, and create it again.
    Replace {
        aside: TableName,
        statement: String,
    },
    Create {
        statement: String,
    },
    /// It exists. Raise its AUTO_INCREMENT counter to `count_from`, if that is given.
    Keep {
        count_from: Option<u64>,
    },
}

impl CopyContext {
    /// Whether anything but this direction writes the table at the target.
    fn has_other_writers(&self) -> bool {
        self.is_two_way || self.terms.is_shared
    }

    /// Updates the job from the table's current state, and returns what to do at the target.
    ///
    /// # Errors
    /// The table cannot be copied as it is.
    pub fn prepare(&self, job: &mut TableJob, pair: &TablePair) -> Result<TargetPreparation, String> {
        let (terms, is_empty) = (self.terms, job.aside.is_some() || pair.is_target_empty());
        let filters_rows = self.transforms.of(&job.table).is_some_and(|own| own.condition.is_some());
        let is_replica = !self.has_other_writers() && !filters_rows;
        job.may_replace |= is_empty || is_replica || job.right.as_ref() == Some(&self.direction.from);
        let cascades = pair.source.has_unlogged_cascades && !terms.is_fan_in;
        (job.compares, job.may_clash) = (job.compares || cascades, cascades);
        // A reload would disturb the target's other writers. But a source that relays the table may yet get rows by a
        // copy, and the channel does not bring those.
        let skips_reload = pair.is_keyless_and_empty() && self.has_other_writers() && !self.is_relayed;
        job.fills &= !skips_reload;
        // Only a job that compares counts the rows that a reload would delete. Without a reload, the comparison finds
        // the rows that the source gets before the channel has started.
        job.compares |= pair.source.is_keyless && !terms.is_fan_in && (skips_reload || !is_empty);
        if let Some(aside) = job.aside.clone() {
            let like = || format!("CREATE TABLE {} LIKE {}", job.into.quoted(), aside.quoted());
            let statement = pair.statement.clone().filter(|_| pair.by_hand.is_none()).unwrap_or_else(like);
            return Ok(TargetPreparation::Replace { aside, statement });
        }
        if let Some(old) = job.renamed_from.as_ref().filter(|old| self.rename_exposes_data(old, &job.table)) {
            return Err(format!(
                "the table was renamed from {old}, which has a mask or a where filter; give the new name a \
                 transform with the same mask and where, and run weft apply"
            ));
        }
        if let Some(why) = pair.obstacle(&self.direction.to) {
            return Err(why);
        }
        let Some(target) = &pair.target else {
            let statement = pair.statement.clone().expect("a table that cannot be created has an obstacle");
            (job.fills, job.filled_to, job.rows_filled) = (!skips_reload, None, 0);
            return Ok(TargetPreparation::Create { statement });
        };
        job.may_clash |= target.has_unique_key();
        // Whoever created the table meanwhile may have put anything into it.
        job.compares |= job.makes && target.rows > 0 && !terms.is_fan_in;
        // Otherwise the first rows that are inserted at the target would take the keys of the source's oldest rows.
        let is_behind = |next: &u64| self.is_two_way && job.fills && Some(*next) > target.auto_increment();
        Ok(TargetPreparation::Keep { count_from: pair.source.auto_increment().filter(is_behind) })
    }

    fn rename_exposes_data(&self, old: &TableName, new: &TableName) -> bool {
        let is_reviewed = self.transforms.of(new).is_some_and(|own| own.review.through.is_some());
        hides_data(&self.transforms, old) && !hides_data(&self.transforms, new) && !is_reviewed
    }

    /// Returns whether the rows of a table without a key are to be [reloaded](super::reload). Otherwise the job's
    /// filling is done.
    ///
    /// # Errors
    /// A reload would delete the rows of other sources.
    pub fn before_reload(&self, job: &mut TableJob, pair: &TablePair) -> Result<bool, String> {
        if pair.is_keyless_and_empty() && (pair.is_target_empty() || self.terms.is_fan_in) {
            return Ok(false);
        }
        if self.terms.is_fan_in {
            return Err(keyless_fan_in(&self.direction.to));
        }
        if !std::mem::replace(&mut job.compares, true) {
            // The target has only what the channel has brought, so a second attempt need not count it either.
            let instance = self.direction.to.clone();
            job.deletes.add(SurplusRows { instance, rows: 0, table_rows: 0, is_exact: true });
        }
        Ok(job.may_replace)
    }

    /// Returns whether the completed reload proves that the tables are equal. Otherwise the job still compares them.
    pub fn after_reload(&self, job: &mut TableJob, pair: &TablePair) -> bool {
        if self.has_other_writers() {
            // Rows that were written at the target meanwhile may be missing there, or be there twice.
            job.may_replace = false;
            return false;
        }
        let is_equal = !pair.source.definition.contains(" REFERENCES ");
        job.compares &= !is_equal;
        is_equal
    }

    /// Sends the job of a table without a key, which was found to differ, back to its reload.
    ///
    /// # Errors
    /// The job may not replace the target's rows.
    pub fn reload_again(&self, job: &mut TableJob) -> Result<(), String> {
        if !job.may_replace {
            let (DirectionName { channel, from, to }, table) =
                (&self.direction, shell_word(&job.table.to_string()));
            return Err(format!(
                "the table has no primary key and differs between {from} and {to}, so it can only be replaced as a whole; \
                 to replace it at {to}, stop writing to it at {to} and run: weft copy start {channel} --to {to} --table \
                 {table} --right {from}"
            ));
        }
        (job.step, job.fills, job.is_announced) = (CopyStep::Fill, true, false);
        Ok(())
    }

    /// Whether a row without a version that only the target has must be one that a cascade has missed. The source is
    /// then right about that row, even in a two-way channel. `writers` is the number of instances that write the table.
    pub fn has_only_rows_of_source(&self, job: &TableJob, writers: usize, graph: &CascadeGraph) -> bool {
        let began_empty = job.may_replace && !self.terms.is_shared;
        self.is_two_way && writers == 2 && began_empty && is_cascaded_into(graph, &job.into)
    }
}

/// Whether the transforms mask columns of the table, or leave out some of its rows.
pub fn hides_data(transforms: &Transforms, table: &TableName) -> bool {
    transforms.of(table).is_some_and(|own| own.condition.is_some() || !own.masks.is_empty())
}

/// Why a table without a key cannot be copied to an instance that gets it from several sources, and what to do.
pub fn keyless_fan_in(to: &str) -> String {
    format!(
        "the table has no primary key, and a copy would delete the rows that {to} has from other sources; add a primary \
         key, or load the table from a dump"
    )
}

/// Whether deletes or updates of other rows cascade into the table.
pub fn is_cascaded_into(graph: &CascadeGraph, table: &TableName) -> bool {
    graph.table(table).is_some_and(LinkedTable::is_cascaded_into)
}

/// Returns one of the `incomplete` tables that must be compared before this one, because its cascades reach this one.
pub fn compared_first<'a>(
    graph: &CascadeGraph,
    table: &TableName,
    incomplete: &'a [TableName],
) -> Option<&'a TableName> {
    let below = graph.descendants(table);
    // Missing rows of a table at the top do no harm, because their deletes come from the source.
    incomplete.iter().find(|other| {
        is_cascaded_into(graph, other) && graph.descendants(other).contains(table) && !below.contains(*other)
    })
}

/// Whether the target has run or skipped the source's statement about a table. `watermark` is that of the direction,
/// and `held` has each held-table queue with its own watermark.
pub fn has_passed_statement<'a>(
    statement: Scn,
    table: &TableName,
    watermark: Option<Scn>,
    held: impl Iterator<Item = (&'a HeldQueue, Scn)>,
) -> bool {
    let behind = held.filter(|(_, watermark)| *watermark < statement.transaction());
    let is_held = HeldQueues(behind.map(|(line, _)| line.clone()).collect()).owner(table).is_some();
    watermark >= Some(statement.transaction()) && !is_held
}
