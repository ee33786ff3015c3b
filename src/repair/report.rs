//! The request for a repair and its result, as the JSON of `/v1/repairs`.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
pub use weft_actors::repair::rows::RepairKey;
use weft_actors::repair::rows::key_text;

/// For each table, at most this many repaired keys are listed, and as many unrepaired ones.
const LISTED_MAX: u64 = 100;

/// A request for a repair.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RepairOrder {
    pub channel: String,
    /// Repair only this table.
    pub table: Option<String>,
    /// Repair only these rows of the table. Each key is an object such as `{"id": "7"}`, or a string such as `id = 7`.
    #[serde(default)]
    pub keys: Vec<OrderedKey>,
    /// The full name of the instance that has the correct rows. It is used for rows whose versions do not decide, and
    /// for all rows listed in `keys`.
    pub right: Option<String>,
    /// Use the rows of `right` for the whole `table`, regardless of their versions. This undoes newer changes made at
    /// other sites.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub undo: bool,
    /// If false, the differences are only reported and nothing is changed.
    #[serde(default)]
    pub apply: bool,
}

/// The primary key of a row to repair.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(untagged, expecting = "expected a string such as \"id = 7\", or an object whose values are strings")]
pub enum OrderedKey {
    /// As a person types it. This is ambiguous if a value contains the name of another key column.
    Text(String),
    /// The values by column, as a comparison reports them.
    Columns(BTreeMap<String, String>),
}

impl fmt::Display for OrderedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OrderedKey::Text(text) => f.write_str(text),
            OrderedKey::Columns(columns) => f.write_str(&key_text(columns)),
        }
    }
}

/// One repair.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct RepairRun {
    /// The repair's number on this node. Numbers restart at 1 when the node restarts.
    pub id: u64,
    pub order: RepairOrder,
    pub state: RepairState,
    /// When the repair started, in milliseconds since 1970.
    pub started_ms: u64,
    pub ended_ms: Option<u64>,
    pub tables: Vec<RepairTable>,
    /// Why the repair ended before the last table.
    pub problem: Option<String>,
    /// The average number of rows compared per second since the start.
    pub rows_per_second: u64,
    /// The estimated time until the end. It is null before any progress and after the end.
    pub seconds_left: Option<u64>,
}

impl RepairRun {
    pub fn rows(&self) -> u64 {
        self.tables.iter().map(|table| table.rows).sum()
    }

    pub fn rows_left(&self) -> u64 {
        let open = self.tables.iter().filter(|table| !table.done);
        open.map(|table| table.rows_expected.saturating_sub(table.rows)).sum()
    }

    /// Fills in the speed so far and the estimated time left.
    #[must_use]
    pub fn timed(self, now_ms: u64) -> RepairRun {
        let spent_ms = self.ended_ms.unwrap_or(now_ms).saturating_sub(self.started_ms);
        let rows_per_second = self.rows() * 1_000 / spent_ms.max(1);
        let seconds_left = self.rows_left().checked_div(rows_per_second).filter(|_| self.ended_ms.is_none());
        RepairRun { rows_per_second, seconds_left, ..self }
    }
}

/// The state of a repair. `identical` means that no difference remains. `incomplete` means that no known difference
/// remains, but not everything could be compared. `stopped` means that an operator stopped it.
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
    /// The state of a run that has ended with these results.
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
    /// The table's name at the channel's first instance.
    pub table: String,
    pub done: bool,
    /// The number of rows compared so far.
    pub rows: u64,
    /// The number of rows, as estimated by the server.
    pub rows_expected: u64,
    /// The number of keys that differed.
    pub different: u64,
    /// How many of those keys were repaired and then found equal.
    pub repaired: u64,
    /// The first 100 keys that were repaired, and the first 100 that were not.
    pub keys: Vec<RepairKey>,
    pub problem: Option<String>,
}

impl RepairTable {
    /// Forgets the unrepaired keys before a retry, which will find them again.
    pub(super) fn forget_left(&mut self) {
        self.different = self.repaired;
        self.keys.retain(|key| key.repaired);
    }

    pub(super) fn add(&mut self, key: RepairKey) {
        self.different += 1;
        self.repaired += u64::from(key.repaired);
        let alike = if key.repaired { self.repaired } else { self.different - self.repaired };
        if alike <= LISTED_MAX {
            self.keys.push(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_ordered_as_text_or_by_its_columns() {
        let keys: Vec<OrderedKey> =
            serde_json::from_str(r#"["id = 7", {"a": "x, z = 9"}]"#).expect("two keys");
        let columns = BTreeMap::from([("a".to_owned(), "x, z = 9".to_owned())]);
        assert_eq!(keys, [OrderedKey::Text("id = 7".to_owned()), OrderedKey::Columns(columns)]);
    }

    #[test]
    fn the_time_left_is_that_of_the_tables_that_are_not_done() {
        let table = |done, rows| RepairTable { done, rows, rows_expected: 1_000, ..RepairTable::default() };
        let run = RepairRun {
            id: 1,
            order: serde_json::from_str(r#"{"channel": "orders"}"#).expect("an order"),
            state: RepairState::Running,
            started_ms: 5_000,
            ended_ms: None,
            tables: vec![table(true, 600), table(false, 400), table(false, 0)],
            problem: None,
            rows_per_second: 0,
            seconds_left: None,
        };
        let run = run.timed(15_000);
        assert_eq!((run.rows_per_second, run.seconds_left), (100, Some(16)));
        assert_eq!(RepairRun { ended_ms: Some(15_000), ..run }.timed(20_000).seconds_left, None);
    }
}
