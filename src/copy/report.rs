//! What a copy is asked for, and how far it is: the JSON of `/v1/copies`.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::words::{counted, time_left};

/// What is to be copied. Instances go by their full names.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CopyOrder {
    pub channel: String,
    /// The instance that gets the rows.
    pub to: String,
    /// Only these.
    #[serde(default)]
    pub tables: Vec<String>,
    /// Who is right where versions do not tell: what it lacks is deleted. Without it the source is, and rows of one side
    /// alone come to the other.
    pub right: Option<String>,
    /// One way: the target's tables are set aside and made again.
    #[serde(default)]
    pub anew: bool,
    /// Only say what would be done.
    #[serde(default)]
    pub dry_run: bool,
}

/// What is to be stopped; null: any.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CopyChoice {
    pub channel: Option<String>,
    pub to: Option<String>,
    pub table: Option<String>,
}

/// What an order does to a table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct PlannedTable {
    /// Its name at the source.
    pub table: String,
    /// The source's estimate.
    pub rows: u64,
    /// Such as `made and copied`.
    pub what: String,
    /// Why not, and what to do.
    pub refused: Option<String>,
}

impl fmt::Display for PlannedTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.refused {
            Some(why) => write!(f, "{} is refused: {why}", self.table),
            None => write!(f, "{} (about {}) will be {}", self.table, counted(self.rows, "row"), self.what),
        }
    }
}

/// The copies into one direction.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct DirectionCopy {
    pub channel: String,
    pub from: String,
    pub to: String,
    /// Nothing is left to do.
    pub ended: bool,
    /// Read and compared so far, and still to be by the source's estimate.
    pub rows: u64,
    pub rows_left: u64,
    pub rows_per_second: u64,
    /// Null: nothing moves.
    pub seconds_left: Option<u64>,
    /// What keeps all tables waiting.
    pub problem: Option<String>,
    pub tables: Vec<CopiedTable>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct CopiedTable {
    /// Its name at the source.
    pub table: String,
    pub state: CopyState,
    pub rows_copied: u64,
    pub rows_compared: u64,
    /// That differed, and are equal now.
    pub rows_repaired: u64,
    pub rows_left: u64,
    /// What it waits for.
    pub problem: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum CopyState {
    /// For its turn, or for what its problem says.
    Waiting,
    Copying,
    Comparing,
    Done,
    /// By an operator, or as the source has no such table any more.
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

impl DirectionCopy {
    /// How far it is, and what it waits for.
    pub fn line(&self) -> String {
        let done = self.tables.iter().filter(|table| table.state == CopyState::Done).count();
        let mut line =
            format!("{done} of {} done, {}", counted(self.tables.len(), "table"), counted(self.rows, "row"));
        if let Some(left) = self.seconds_left {
            line += &format!(", {} a second, {}", self.rows_per_second, time_left(left));
        }
        let of_table = |one: &CopiedTable| Some(format!("{} waits: {}", one.table, one.problem.as_ref()?));
        match self.tables.iter().find_map(of_table).or_else(|| self.problem.clone()) {
            Some(problem) if self.tables.is_empty() => problem,
            Some(problem) => format!("{line}; {problem}"),
            None => line,
        }
    }
}
