//! The part of `GET /v1/status` that lists the tables that must still be compared, and those that are known
//! to differ.

use serde::{Deserialize, Serialize};

/// A table that may differ between the sites. It is listed until a comparison finds it equal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct UnverifiedStatus {
    pub channel: String,
    /// The instance that stores this entry.
    pub instance: String,
    /// The table's name at that instance. `*` means all tables of the channel, and `shop.*` those of a schema.
    pub table: String,
    /// A code for what happened, such as `skipped_change`.
    pub cause: String,
    /// A description of what happened.
    pub reason: String,
    /// When the table became unverified, in milliseconds since 1970.
    pub since_ms: u64,
    /// Why the table could not be compared yet, or null if nothing prevents it.
    pub problem: Option<String>,
}

/// A table in which a comparison found a difference. It is listed until a comparison finds it equal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct DifferenceStatus {
    pub channel: String,
    /// The instance that stores the finding.
    pub instance: String,
    /// The table's name at that instance.
    pub table: String,
    /// At least this many keys differ.
    pub rows: u64,
    /// When the difference was first found, in milliseconds since 1970.
    pub since_ms: u64,
    /// The table or column that only some instances have.
    pub problem: Option<String>,
}
