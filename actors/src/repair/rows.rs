//! The types in which a repair describes rows: how they differ, which must be rewritten, and the result.
//! Nodes send them to each other as JSON.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use weft_core::apply::verify::RowKey;
use weft_core::common::version::Version;

/// How a row differs from that of the first instance. Two instances with the same row have equal values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RowDelta {
    Same,
    Missing,
    /// The first instance lacks the row. These are the hashes of its columns.
    Extra(Vec<Option<String>>),
    /// The columns that differ, with their hashes.
    Changed(BTreeMap<String, Option<String>>),
}

/// The row and the version that one instance has for a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredRow {
    /// The row for the conflict log, or None if there is no row.
    pub json: Option<String>,
    pub version: Option<Version>,
}

/// Rows that are restated in one transaction.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RestatedGroup {
    pub version: Version,
    pub rows: Vec<RestatedRow>,
    /// All rows are deleted first, because a one-way target does not make room for a unique value by itself.
    pub clears: bool,
    /// The group may share its transaction with other small groups.
    pub is_small: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RestatedRow {
    pub key: RowKey,
    /// The row's version when it was judged.
    pub judged: Option<Version>,
    /// The rows that it replaces, by instance.
    pub replaces: Vec<(String, StoredRow)>,
}

/// A row that differed. Instances are given by their full names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct RepairKey {
    /// The primary key's values by column.
    pub key: BTreeMap<String, String>,
    /// The instances that lack the row.
    pub missing_at: Vec<String>,
    /// The columns that differ from the row at the first instance.
    pub columns: Vec<String>,
    /// The instance that has the correct row. If it lacks the row, the row is deleted elsewhere. Null means that the
    /// row is left unchanged.
    pub right: Option<String>,
    /// The instances at which the repair changes the row.
    pub wrong: Vec<String>,
    /// Which instance has the correct row and why, or what to do.
    pub why: String,
    pub repaired: bool,
}

impl RepairKey {
    /// `id = 7, part = a`.
    pub fn named(&self) -> String {
        key_text(&self.key)
    }
}

/// Writes a key as `id = 7, part = a`.
pub fn key_text(columns: &BTreeMap<String, String>) -> String {
    columns.iter().map(|(name, value)| format!("{name} = {value}")).collect::<Vec<_>>().join(", ")
}
