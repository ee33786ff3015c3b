//! What each side gave to a merged row, and what was lost. As JSON it is part of the conflict log.

use serde::{Deserialize, Serialize};

/// Of the changes of one row that one transaction merged.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MergeAccount {
    /// How many came.
    pub changes: u32,
    /// Those in which the sides differed.
    pub columns: Vec<ColumnGiven>,
    pub lost: Vec<Loss>,
}

/// A column of the merged row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColumnGiven {
    pub column: String,
    /// What it holds now, or the beginning of that; None: NULL.
    pub value: Option<String>,
    pub from: MergeSide,
    /// Of a sum: what the incoming changes added.
    pub added: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MergeSide {
    Incoming,
    Local,
    Both,
}

/// A write that does not count.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    pub column: String,
    /// What was written, or of a sum what was to be added; None: NULL.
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
    /// Whether something is left out that no later write replaced.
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
