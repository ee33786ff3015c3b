//! What a repair is asked for, and what comes of it: the JSON of `/v1/repairs`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Keys that are listed of a table: so many of those that are mended, and as many of the others.
const LISTED_MAX: u64 = 100;

/// What is to be repaired.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RepairOrder {
    pub channel: String,
    /// Only this table.
    pub table: Option<String>,
    /// Only these rows of it, such as `id = 7`.
    #[serde(default)]
    pub keys: Vec<String>,
    /// Full name of the instance that is right where versions do not tell; of rows in `keys`, whatever they tell.
    pub right: Option<String>,
    /// Without it nothing is changed.
    #[serde(default)]
    pub apply: bool,
}

/// One repair.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct RepairRun {
    /// Rises from 1; of this node since it was started.
    pub id: u64,
    pub order: RepairOrder,
    pub state: RepairState,
    /// Milliseconds since 1970.
    pub started_ms: u64,
    pub ended_ms: Option<u64>,
    pub tables: Vec<RepairTable>,
    /// Why it ended before the last table.
    pub problem: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum RepairState {
    Running,
    /// Nothing is left that differs.
    Identical,
    Different,
    /// Nothing that was found is left, and not everything could be compared.
    Incomplete,
    /// By an operator.
    Stopped,
}

impl RepairState {
    /// Of a run that has ended with these tables.
    pub fn of(tables: &[RepairTable], broke_off: bool) -> RepairState {
        if tables.iter().any(|table| table.different > table.repaired) {
            RepairState::Different
        } else if broke_off || tables.iter().any(|table| table.problem.is_some()) {
            RepairState::Incomplete
        } else {
            RepairState::Identical
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct RepairTable {
    /// Its name at the channel's first instance.
    pub table: String,
    pub done: bool,
    /// Rows compared so far.
    pub rows: u64,
    /// Keys that differed.
    pub different: u64,
    /// Of these, how many were seen to be equal after their repair.
    pub repaired: u64,
    /// The first 100 that were, and the first 100 others.
    pub keys: Vec<RepairKey>,
    pub problem: Option<String>,
}

impl RepairTable {
    pub(super) fn add(&mut self, key: RepairKey) {
        self.different += 1;
        self.repaired += u64::from(key.repaired);
        let alike = if key.repaired { self.repaired } else { self.different - self.repaired };
        if alike <= LISTED_MAX {
            self.keys.push(key);
        }
    }
}

/// A row that differed. Instances go by their full names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct RepairKey {
    /// Values of the primary key by column.
    pub key: BTreeMap<String, String>,
    pub missing_at: Vec<String>,
    /// The columns that differ from the first instance's.
    pub columns: Vec<String>,
    /// Whose row all get, or whose lack of it; null: the row is left alone.
    pub right: Option<String>,
    /// Where it is changed.
    pub wrong: Vec<String>,
    /// Who is right and why, or what to do.
    pub why: String,
    pub repaired: bool,
}
