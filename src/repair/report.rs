//! What a repair is asked for, and what comes of it: the JSON of `/v1/repairs`.

use std::collections::BTreeMap;
use std::fmt;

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
    /// Only these rows of it, each as `{"id": "7"}` or as the text `id = 7`.
    #[serde(default)]
    pub keys: Vec<OrderedKey>,
    /// Full name of the instance that is right where versions do not tell; of rows in `keys`, whatever they tell.
    pub right: Option<String>,
    /// Of the whole `table`, `right` is so whatever versions tell: newer changes of other sites are undone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub undo: bool,
    /// Without it nothing is changed.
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

fn key_text(columns: &BTreeMap<String, String>) -> String {
    columns.iter().map(|(name, value)| format!("{name} = {value}")).collect::<Vec<_>>().join(", ")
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
    /// Compared, since its start.
    pub rows_per_second: u64,
    /// While it runs, and has got anywhere.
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

    /// With its pace up to now.
    #[must_use]
    pub fn timed(self, now_ms: u64) -> RepairRun {
        let spent_ms = self.ended_ms.unwrap_or(now_ms).saturating_sub(self.started_ms);
        let rows_per_second = self.rows() * 1_000 / spent_ms.max(1);
        let seconds_left = self.rows_left().checked_div(rows_per_second).filter(|_| self.ended_ms.is_none());
        RepairRun { rows_per_second, seconds_left, ..self }
    }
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
    /// The server's estimate.
    pub rows_expected: u64,
    /// Keys that differed.
    pub different: u64,
    /// Of these, how many were seen to be equal after their repair.
    pub repaired: u64,
    /// The first 100 that were, and the first 100 others.
    pub keys: Vec<RepairKey>,
    pub problem: Option<String>,
}

impl RepairTable {
    /// Before it is compared once more, which finds those again that were not repaired.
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

impl RepairKey {
    /// `id = 7, part = a`.
    pub fn named(&self) -> String {
        key_text(&self.key)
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
