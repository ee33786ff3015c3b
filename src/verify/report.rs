//! The results of a comparison, by channel, table and row, and their output as text and JSON.

use std::fmt;

use serde_json::{Value, json};
use weft_core::common::tables::TableName;

use super::{PairToCompare, Verdict};
use crate::phrases::counted;

/// What was found in all channels.
#[derive(Debug, Default)]
pub struct Report {
    pub channels: Vec<ChannelReport>,
}

#[derive(Debug)]
pub struct ChannelReport {
    pub channel: String,
    pub left: String,
    pub right: String,
    pub tables: Vec<TableReport>,
    /// Why the channel was not compared to its end.
    pub problems: Vec<String>,
}

#[derive(Debug)]
pub struct TableReport {
    pub table: TableName,
    pub rows: u64,
    /// What only one side has: the table itself, or columns.
    pub shape: Vec<String>,
    pub differences: Vec<RowDifference>,
    /// Why the table or some of its keys could not be compared.
    pub problems: Vec<String>,
}

/// A row that is not the same on both sides.
#[derive(Debug, PartialEq, Eq)]
pub struct RowDifference {
    /// Names and values of the primary key's columns. Empty: the table has no key, and differs as a whole.
    pub key: Vec<(String, String)>,
    /// Full name of the instance that does not have the row; None: both have it.
    pub missing_at: Option<String>,
    /// The columns that differ, where both have the row.
    pub columns: Vec<String>,
    /// The values at each side, if they were requested.
    pub rows: Vec<ShownRow>,
}

/// What one instance has of a row that differs.
#[derive(Debug, PartialEq, Eq)]
pub struct ShownRow {
    /// Full name.
    pub at: String,
    /// By column, the beginning of the value; None: NULL.
    pub values: Vec<(String, Option<String>)>,
}

impl fmt::Display for ShownRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = |(name, value): &(String, Option<String>)| match value {
            Some(value) => format!("{name} = '{value}'"),
            None => format!("{name} is NULL"),
        };
        write!(f, "at {}: {}", self.at, self.values.iter().map(value).collect::<Vec<_>>().join(", "))
    }
}

/// What to type once rows of the channel were found to differ.
pub fn next_step(channel: &str) -> String {
    format!(
        "run weft repair {channel} to see which instance has the correct rows, and add --apply to repair them"
    )
}

impl fmt::Display for RowDifference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key: Vec<String> = self.key.iter().map(|(name, value)| format!("{name} = {value}")).collect();
        write!(f, "key ({}) ", key.join(", "))?;
        match &self.missing_at {
            Some(side) => write!(f, "is missing at {side}"),
            None => write!(f, "differs in {}", self.columns.join(", ")),
        }
    }
}

impl ChannelReport {
    /// Counts the differing keys, and the tables and columns that only one side has. Returns `None` if none
    /// were found but the comparison was incomplete.
    pub fn different(&self) -> Option<u64> {
        let found =
            self.tables.iter().map(|table| table.shape.len() + table.differences.len()).sum::<usize>();
        let is_whole = self.problems.is_empty() && self.tables.iter().all(|table| table.problems.is_empty());
        (is_whole || found > 0).then_some(found as u64)
    }

    pub(super) fn new(pair: &PairToCompare) -> ChannelReport {
        ChannelReport {
            channel: pair.channel.clone(),
            left: pair.left.0.clone(),
            right: pair.right.0.clone(),
            tables: Vec::new(),
            problems: Vec::new(),
        }
    }
}

impl TableReport {
    pub(super) fn new(table: TableName) -> TableReport {
        TableReport { table, rows: 0, shape: Vec::new(), differences: Vec::new(), problems: Vec::new() }
    }

    fn is_different(&self) -> bool {
        !self.shape.is_empty() || !self.differences.is_empty()
    }

    pub(super) fn summary(&self) -> String {
        let found = match self.differences.len() {
            0 if !self.problems.is_empty() => String::from("some rows could not be compared"),
            0 if !self.shape.is_empty() => String::from("identical in the columns that both instances have"),
            0 => String::from("identical"),
            1 if self.differences[0].key.is_empty() => String::from("the rows differ"),
            1 => String::from("1 key differs"),
            count => format!("{count} keys differ"),
        };
        format!("{}: {found} ({})", self.table, counted(self.rows, "row"))
    }
}

impl Report {
    pub fn verdict(&self) -> Verdict {
        let tables = || self.channels.iter().flat_map(|channel| &channel.tables);
        if tables().any(TableReport::is_different) {
            return Verdict::Different;
        }
        let whole = self.channels.iter().all(|channel| channel.problems.is_empty())
            && tables().all(|table| table.problems.is_empty());
        if whole { Verdict::Identical } else { Verdict::CouldNotCompare }
    }

    /// The last line.
    pub(super) fn summary(&self) -> String {
        let tables = || self.channels.iter().flat_map(|channel| &channel.tables);
        let rows: u64 = tables().map(|table| table.rows).sum();
        let keys: usize = tables().map(|table| table.differences.len()).sum();
        let mut compared = format!(
            "{}, {}",
            counted(tables().filter(|one| !one.table.is_stored_objects()).count(), "table"),
            counted(rows, "row")
        );
        if self.channels.len() > 1 {
            compared += &format!(", summed over {} pairs of instances", self.channels.len());
        }
        match self.verdict() {
            Verdict::Identical => format!("identical: {compared}"),
            Verdict::Different => format!("different: {} in {compared}", counted(keys, "key")),
            Verdict::CouldNotCompare => format!("could not compare all: {compared}"),
        }
    }

    pub fn to_json(&self) -> Value {
        let row = |difference: &RowDifference| {
            let key: serde_json::Map<String, Value> =
                difference.key.iter().map(|(name, value)| (name.clone(), json!(value))).collect();
            let mut row =
                json!({ "key": key, "missing_at": difference.missing_at, "columns": difference.columns });
            for ShownRow { at, values } in &difference.rows {
                row["values"][at] = values.iter().cloned().collect();
            }
            row
        };
        let table = |table: &TableReport| {
            json!({
                "table": table.table.to_string(),
                "rows": table.rows,
                "shape": table.shape,
                "differences": table.differences.iter().map(row).collect::<Vec<_>>(),
                "problems": table.problems,
            })
        };
        let channel = |channel: &ChannelReport| {
            json!({
                "channel": channel.channel,
                "left": channel.left,
                "right": channel.right,
                "tables": channel.tables.iter().map(table).collect::<Vec<_>>(),
                "problems": channel.problems,
            })
        };
        json!({
            "identical": self.verdict() == Verdict::Identical,
            "channels": self.channels.iter().map(channel).collect::<Vec<_>>(),
        })
    }
}
