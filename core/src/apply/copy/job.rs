//! The job that copies one table: its steps and its progress.
//!
//! A job is planned once from the state of the table at both instances, and is stored at the target as JSON.
//!
//! | The target has | Create | Fill | Compare |
//! |---|---|---|---|
//! | no table | yes | yes | if the table is [shared](CopyConditions::is_shared) |
//! | no rows | | yes | if the table is shared |
//! | less than half of the source's rows | | yes | yes |
//! | more rows than that | | | yes |

use serde::{Deserialize, Serialize};

use super::chunk::KeyCursor;
use super::definition::PrintedTable;
use super::deletes::DeleteGuard;
use crate::apply::verify::ComparisonCursor;
use crate::common::flavour::Flavour;
use crate::common::scn::Scn;
use crate::common::tables::{TableFilter, TableName};

/// The state of a table at one instance.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InspectedTable {
    /// `SHOW CREATE TABLE`, with [exact defaults](super::defaults).
    pub definition: String,
    /// The default collation of the table's schema.
    pub collation: String,
    /// The server's estimate of the row count. It is 0 only if the table is empty.
    pub rows: u64,
    /// Why the table cannot be copied, and what the operator should do.
    pub obstacle: Option<String>,
    /// It has neither a primary key nor a unique key that serves as one.
    #[serde(default)]
    pub is_keyless: bool,
    /// Its rows are changed by cascades that the server does not log.
    #[serde(default)]
    pub has_unlogged_cascades: bool,
}

impl InspectedTable {
    /// Returns whether the table has a unique key other than the primary key.
    pub fn has_unique_key(&self) -> bool {
        PrintedTable::read(&self.definition).is_some_and(|table| table.has_unique_key())
    }

    /// See [`PrintedTable::auto_increment`].
    pub fn auto_increment(&self) -> Option<u64> {
        PrintedTable::read(&self.definition)?.auto_increment()
    }
}

/// Some tables of an instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inspection {
    pub flavour: Flavour,
    /// The tables in the order of the request, with `None` for a table that does not exist.
    pub tables: Vec<Option<InspectedTable>>,
}

/// The facts about the topology and the operator's request that affect the plan for a table.
#[derive(Debug, Clone, Copy, Default)]
pub struct CopyConditions {
    /// Rows also reach the target by another path, or once did. An empty table at the target then proves
    /// nothing.
    pub is_shared: bool,
    /// Several sources each contribute their own rows, so the target equals none of them.
    pub is_fan_in: bool,
    /// An instance other than the source is authoritative.
    pub source_yields: bool,
}

/// The steps of a job, in the order in which they run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CopyStep {
    /// Create the table if it is missing.
    Prepare,
    /// Restart the channel's directions after a gap of lost changes.
    Bridge,
    Fill,
    Compare,
    Done,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableJob {
    /// The table's name at the source.
    pub table: TableName,
    /// The table's name at the target.
    pub into: TableName,
    pub step: CopyStep,
    /// The job was stopped at `step`, by an operator or because the table was dropped.
    pub is_stopped: bool,
    /// It is stopped because the source no longer has the table, while the target still does.
    #[serde(default)]
    pub is_dropped: bool,
    /// The job has taken the source's statements up to this SCN (inclusive) into account. It is `None` until
    /// that SCN is known.
    #[serde(default)]
    pub followed_to: Option<Scn>,
    /// The job waits until the source's statement with this SCN was run or skipped at the target.
    #[serde(default)]
    pub waits_for: Option<Scn>,
    /// The name under which the copy was ordered, if the table was renamed since.
    #[serde(default)]
    pub renamed_from: Option<TableName>,
    #[serde(default)]
    pub deletes: DeleteGuard,
    /// The target had no such table.
    pub makes: bool,
    /// The target's existing table is first renamed to this name.
    pub aside: Option<TableName>,
    pub bridges: bool,
    pub fills: bool,
    pub compares: bool,
    /// The full name of the instance that the operator declared authoritative.
    pub right: Option<String>,
    /// The instances that get the source's rows through the target have been asked to fill their tables too.
    pub is_announced: bool,
    /// The target's table has a secondary unique key or cascades, and was not compared to its end yet.
    #[serde(default)]
    pub may_clash: bool,
    /// If the table has no key, a [reload](super::reload) may replace the rows that the target has.
    #[serde(default)]
    pub may_replace: bool,
    pub filled_to: Option<KeyCursor>,
    pub compared_to: ComparisonCursor,
    pub rows_expected: u64,
    pub rows_filled: u64,
    pub rows_compared: u64,
    pub rows_mended: u64,
}

/// A job as the target stores it.
#[derive(Debug, Clone)]
pub struct StoredJob {
    /// Increases with each request to copy the table, so that the progress of an earlier job cannot overwrite this one.
    pub order: u64,
    pub job: TableJob,
}

/// What the target stores about the copies of one direction.
#[derive(Debug, Default)]
pub struct StoredJobs {
    /// The tables that `start = "copy"` has already planned.
    pub planned: TableFilter,
    pub jobs: Vec<StoredJob>,
}

impl TableJob {
    /// Plans a job as the table in the module's documentation shows. `target_rows` is `None` if the target
    /// has no such table.
    pub fn plan(
        table: TableName,
        into: TableName,
        (rows, target_rows): (u64, Option<u64>),
        terms: CopyConditions,
    ) -> TableJob {
        let there = target_rows.unwrap_or_default();
        TableJob {
            table,
            into,
            step: CopyStep::Prepare,
            is_stopped: false,
            is_dropped: false,
            followed_to: None,
            waits_for: None,
            renamed_from: None,
            deletes: DeleteGuard::default(),
            makes: target_rows.is_none(),
            aside: None,
            bridges: false,
            fills: !terms.source_yields && (there == 0 || there < rows / 2 || terms.is_fan_in),
            compares: !terms.is_fan_in && (there > 0 || terms.is_shared || terms.source_yields),
            right: None,
            is_announced: false,
            may_clash: false,
            may_replace: false,
            filled_to: None,
            compared_to: ComparisonCursor::default(),
            rows_expected: rows,
            rows_filled: 0,
            rows_compared: 0,
            rows_mended: 0,
        }
    }

    /// Creates the views, triggers, routines and events of a schema that the target lacks, in one step.
    pub fn of_stored_objects(schema: &str) -> TableJob {
        let name = TableName::stored_objects_of(schema);
        TableJob {
            step: CopyStep::Fill,
            ..TableJob::plan(name.clone(), name, (0, Some(0)), CopyConditions::default())
        }
    }

    /// Makes this job replace `before`, and takes over the steps that `before` had not finished.
    #[must_use]
    pub fn succeeding(mut self, before: &TableJob) -> TableJob {
        if before.is_open() {
            self.bridges |= before.has_pending_step(CopyStep::Bridge);
            self.fills |= before.has_pending_step(CopyStep::Fill) && self.right.is_none();
            self.compares |= before.compares && self.aside.is_none();
            // The earlier job's table may have been renamed, and its copy must still follow.
            self.followed_to = before.followed_to.into_iter().chain(self.followed_to).min();
            self.waits_for = before.waits_for.filter(|_| !self.bridges);
        }
        self
    }

    pub fn is_open(&self) -> bool {
        self.step != CopyStep::Done && !self.is_stopped
    }

    /// Whether the target may still lack rows: the job is open, or was stopped.
    pub fn is_unfinished(&self) -> bool {
        self.step != CopyStep::Done
    }

    /// Whether it would delete so many rows that it waits for an operator.
    pub fn needs_approval(&self) -> bool {
        self.is_open() && self.deletes.needs_approval()
    }

    /// Returns whether the job is at this step or has yet to reach it.
    pub fn has_pending_step(&self, step: CopyStep) -> bool {
        let takes = match step {
            CopyStep::Prepare | CopyStep::Done => true,
            CopyStep::Bridge => self.bridges,
            CopyStep::Fill => self.fills,
            CopyStep::Compare => self.compares,
        };
        takes && self.is_open() && self.step <= step
    }

    /// Returns whether stale rows, which the comparison has yet to repair, may collide with replicated
    /// changes.
    pub fn expects_stale_rows(&self) -> bool {
        self.has_pending_step(CopyStep::Compare) && self.may_clash && !self.needs_approval()
    }

    /// Restarts the comparison after it has reached the end of the table.
    pub fn compare_again(&mut self) {
        (self.may_clash, self.compared_to, self.rows_compared) = (false, ComparisonCursor::default(), 0);
    }

    /// Completes the current step and moves to the next one.
    pub fn advance(&mut self) {
        if self.step == CopyStep::Fill {
            self.rows_expected = self.rows_filled;
        } else if self.step == CopyStep::Bridge {
            // The statements in the gap are lost, and the comparison makes up for them.
            (self.followed_to, self.waits_for) = (None, None);
        }
        let later = [CopyStep::Bridge, CopyStep::Fill, CopyStep::Compare];
        self.step = later
            .into_iter()
            .find(|step| *step > self.step && self.has_pending_step(*step))
            .unwrap_or(CopyStep::Done);
    }

    /// Estimates how many rows remain to be filled and compared.
    pub fn rows_left(&self) -> u64 {
        let steps = [(CopyStep::Fill, self.rows_filled), (CopyStep::Compare, self.rows_compared)];
        let owed = steps.into_iter().filter(|(step, _)| self.has_pending_step(*step));
        owed.map(|(_, done)| self.rows_expected.saturating_sub(done)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::CopyStep::*;
    use super::*;

    fn job(there: Option<u64>, terms: CopyConditions) -> TableJob {
        TableJob::plan(TableName::new("a", "t"), TableName::new("a", "t"), (100, there), terms)
    }

    fn steps(mut job: TableJob) -> Vec<CopyStep> {
        let next = || {
            job.advance();
            job.is_open().then_some(job.step)
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn what_the_target_has_decides_the_steps() {
        let plain = CopyConditions::default();
        for (there, terms, wanted) in [
            (None, plain, &[Fill][..]),
            (Some(0), plain, &[Fill]),
            (Some(1), plain, &[Fill, Compare]),
            (Some(90), plain, &[Compare]),
            (None, CopyConditions { is_shared: true, ..plain }, &[Fill, Compare]),
            (Some(900), CopyConditions { is_shared: true, is_fan_in: true, ..plain }, &[Fill]),
            (Some(1), CopyConditions { source_yields: true, ..plain }, &[Compare]),
        ] {
            assert_eq!(steps(job(there, terms)), wanted, "{there:?} {terms:?}");
        }
    }

    #[test]
    fn a_second_order_does_not_drop_the_comparison_behind_a_gap() {
        let gap = TableJob { bridges: true, ..job(Some(90), CopyConditions::default()) };
        let fill = || job(Some(0), CopyConditions::default());
        assert_eq!(steps(fill().succeeding(&gap)), [Bridge, Fill, Compare]);
        assert_eq!(steps(fill().succeeding(&TableJob { step: Done, ..gap })), [Fill]);
    }
}
