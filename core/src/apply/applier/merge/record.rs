//! The record of one merge: what each side contributed to the row, and which values were lost. It is stored
//! as JSON in the conflict log.

use serde::{Deserialize, Serialize};

/// The record for the changes of one row that one transaction merged.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MergeAccount {
    /// The number of incoming changes.
    pub changes: u32,
    /// The columns in which the two sides differed.
    pub columns: Vec<ColumnGiven>,
    pub lost: Vec<Loss>,
}

/// A column of the merged row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColumnGiven {
    pub column: String,
    /// The column's new value, or the beginning of a long one. `None` means NULL.
    pub value: Option<String>,
    pub from: MergeSide,
    /// For a sum, the amount that the incoming changes added.
    pub added: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MergeSide {
    Incoming,
    Local,
    Both,
}

/// A written value that is not in the merged row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    pub column: String,
    /// The value that was written or, for a sum, the amount that was not added. `None` means NULL.
    pub value: Option<String>,
    pub of: MergeSide,
    pub cause: LossCause,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LossCause {
    /// The other side wrote the column later.
    LaterWrite,
    /// The merged row would have broken a CHECK, or the range of a generated column.
    Check,
    /// The sum would have left the range of its column.
    Range,
}

impl MergeAccount {
    /// Whether a value was left out for another reason than a later write.
    pub fn has_unfit(&self) -> bool {
        self.lost.iter().any(|loss| loss.cause != LossCause::LaterWrite)
    }
}

impl MergeSide {
    pub const fn as_str(self) -> &'static str {
        match self {
            MergeSide::Incoming => "incoming",
            MergeSide::Local => "local",
            MergeSide::Both => "both",
        }
    }
}

impl LossCause {
    pub const fn as_str(self) -> &'static str {
        match self {
            LossCause::LaterWrite => "later-write",
            LossCause::Check => "check",
            LossCause::Range => "range",
        }
    }
}
