//! The JSON of `/v1/copies`: the requests that start, stop and approve table copies, and the reports of their
//! progress.

use std::fmt;

use serde::{Deserialize, Serialize};
use weft_core::apply::copy::deletes::SurplusRows;
use weft_core::common::phrases::{counted, time_left};
use weft_core::common::tables::STORED_OBJECTS;

/// A request for a copy. Instances are given by their full names.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CopyOrder {
    pub channel: String,
    /// The instance that receives the rows.
    pub to: String,
    /// Copy only these tables.
    #[serde(default)]
    pub tables: Vec<String>,
    /// The instance that has the correct rows where versions do not decide. Rows that it lacks are deleted. By default
    /// the source's rows are used, and rows that only one instance has are copied to the other.
    pub right: Option<String>,
    /// For a one-way channel: rename the target's tables, and create them again before copying.
    #[serde(default)]
    pub anew: bool,
    /// Only report what would be done.
    #[serde(default)]
    pub dry_run: bool,
}

/// Selects the copies to stop. A null field matches any.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CopyChoice {
    pub channel: Option<String>,
    pub to: Option<String>,
    pub table: Option<String>,
}

/// Selects the waiting copies whose deletes are approved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CopyApproval {
    pub channel: String,
    /// Approve only the copies into this instance.
    pub to: Option<String>,
    /// Approve only the copy of this table.
    pub table: Option<String>,
}

/// The rows of a table that a copy deletes at one instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct DeletedRows {
    /// The instance at which the rows are deleted.
    pub instance: String,
    pub rows: u64,
    /// The total number of rows in the table at that instance.
    pub table_rows: u64,
    /// False if the rows could not be counted in time. Both numbers are then estimates.
    pub is_exact: bool,
}

impl DeletedRows {
    /// Leaves out the instances that are known to lose nothing.
    pub fn of(counted: &[SurplusRows]) -> Vec<DeletedRows> {
        let some = counted.iter().filter(|surplus| surplus.rows > 0 || !surplus.is_exact).cloned();
        some.map(|SurplusRows { instance, rows, table_rows, is_exact }| DeletedRows {
            instance,
            rows,
            table_rows,
            is_exact,
        })
        .collect()
    }
}

impl fmt::Display for DeletedRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (DeletedRows { instance, rows, .. }, all) = (self, counted(self.table_rows, "row"));
        match (self.is_exact, rows) {
            (true, _) => write!(f, "{rows} of the {all} at {instance} will be deleted"),
            (false, 0) => write!(
                f,
                "the rows to be deleted at {instance} could not be counted in time, and the copy counts them first"
            ),
            (false, _) => write!(f, "an estimated {rows} of about {all} at {instance} will be deleted"),
        }
    }
}

/// What a requested copy will do with one table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct PlannedTable {
    /// The table's name at the source.
    pub table: String,
    /// The number of rows, as estimated by the source.
    pub rows: u64,
    /// A short description of what will happen to the table.
    pub what: String,
    /// Why the table cannot be copied, and what to do.
    pub refused: Option<String>,
    /// The rows that the copy would delete, for each instance that would lose any.
    #[serde(default)]
    pub deletes: Vec<DeletedRows>,
    /// True if the copy would delete more than a fifth of the table at some instance. It will then wait for approval.
    #[serde(default)]
    pub needs_approval: bool,
}

impl fmt::Display for PlannedTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(why) = &self.refused {
            return write!(f, "{} cannot be copied: {why}", self.table);
        } else if self.table.ends_with(STORED_OBJECTS) {
            return write!(f, "{}: those that the target lacks will be copied", self.table);
        }
        write!(f, "{} (about {}) will be {}", self.table, counted(self.rows, "row"), self.what)?;
        self.deletes.iter().try_for_each(|deleted| write!(f, "; {deleted}"))?;
        if self.needs_approval {
            f.write_str("; that is more than a fifth of the table, so the copy will wait for approval")?;
        }
        Ok(())
    }
}

/// The copies of one direction.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct DirectionCopy {
    pub channel: String,
    pub from: String,
    pub to: String,
    /// True if no table is being copied or waiting. Tables in the state `stopped` are still incomplete.
    pub ended: bool,
    /// The number of rows copied or compared so far.
    pub rows: u64,
    /// The number of rows that remain, as estimated by the source.
    pub rows_left: u64,
    pub rows_per_second: u64,
    /// The estimated time until the end. It is null if the copy is making no progress.
    pub seconds_left: Option<u64>,
    /// Why all tables are waiting.
    pub problem: Option<String>,
    pub tables: Vec<CopiedTable>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct CopiedTable {
    /// The table's name at the source.
    pub table: String,
    pub state: CopyState,
    pub rows_copied: u64,
    pub rows_compared: u64,
    /// The number of rows that differed and are now equal.
    pub rows_repaired: u64,
    pub rows_left: u64,
    /// Why the table's copy is waiting or stopped.
    pub problem: Option<String>,
    /// The table's name when the copy was requested, if it has been renamed since.
    #[serde(default)]
    pub renamed_from: Option<String>,
    /// The rows that the copy counted before it began to delete them.
    #[serde(default)]
    pub deletes: Vec<DeletedRows>,
    /// True if the copy is waiting for `POST /v1/copies/approve`.
    #[serde(default)]
    pub needs_approval: bool,
}

/// The state of a table's copy. A `waiting` table waits for its turn, or for the reason in `problem`. A `stopped` table
/// is incomplete at the target, because an operator stopped the copy or the source no longer has the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum CopyState {
    /// For its turn, or for what its problem says.
    Waiting,
    Copying,
    Comparing,
    Done,
    /// By an operator, or because only the target still has the table. The target's table is incomplete.
    Stopped,
}

impl CopyState {
    pub fn as_str(self) -> &'static str {
        match self {
            CopyState::Waiting => "waiting",
            CopyState::Copying => "copying",
            CopyState::Comparing => "comparing",
            CopyState::Done => "done",
            CopyState::Stopped => "stopped",
        }
    }
}

impl CopiedTable {
    /// Whether its copy will not finish without an operator.
    pub fn needs_operator(&self) -> bool {
        self.state == CopyState::Stopped || self.needs_approval
    }
}

impl DirectionCopy {
    /// Whether all that remains is up to an operator.
    pub fn is_at_rest(&self) -> bool {
        let is_at_rest = |table: &CopiedTable| table.state == CopyState::Done || table.needs_operator();
        self.ended
            || self.problem.is_none()
                && self.tables.iter().any(|table| table.needs_approval)
                && self.tables.iter().all(is_at_rest)
    }

    /// Describes the progress on one line, with what the copy is waiting for.
    pub fn line(&self) -> String {
        let done = self.tables.iter().filter(|table| table.state == CopyState::Done).count();
        let mut line =
            format!("{done} of {} done, {}", counted(self.tables.len(), "table"), counted(self.rows, "row"));
        if let Some(left) = self.seconds_left {
            line += &format!(", {} rows per second, {}", self.rows_per_second, time_left(left));
        }
        let of_table = |one: &CopiedTable| {
            let verb = if one.state == CopyState::Stopped { "is stopped" } else { "is waiting" };
            Some(format!("{} {verb}: {}", one.table, one.problem.as_ref()?))
        };
        // A stopped table is named last, so that it does not hide why the others wait.
        let (stopped, others): (Vec<_>, Vec<_>) =
            self.tables.iter().partition(|table| table.state == CopyState::Stopped);
        let problem = others.into_iter().find_map(of_table).or_else(|| self.problem.clone());
        match problem.or_else(|| stopped.into_iter().find_map(of_table)) {
            Some(problem) if self.tables.is_empty() => problem,
            Some(problem) => format!("{line}; {problem}"),
            None => line,
        }
    }
}
