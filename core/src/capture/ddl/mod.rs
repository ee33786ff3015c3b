//! Analyzes DDL statements, and decides how they are replicated. In general, a statement that deletes no rows
//! runs at all sites, and any other waits for an operator.
//!
//! | file | contents |
//! |---|---|
//! | `clause` | classifies one clause of an `ALTER TABLE` |
//! | `statement` | parses a whole statement, and builds the text that a target runs |
//! | `impact` | a statement's effects on rows, on their keys, and on applications that write |
//! | `origin` | the signature that shows where a statement first ran, which prevents loops |
//! | `parents` | whether a statement may run before earlier changes of child tables |
//! | `history` | whether the target has already run the statement, or a conflicting one |
//! | `approval` | whether a statement runs or is held |
//! | `time_zone` | the time zone in which it runs |
//! | `settlement` | the outcomes of a statement, including those in which it need not run |
//! | `row_move` | statements that move rows into or out of a channel without row events |
//! | `doubt` | whether a statement's tables must be compared afterwards |
//! | `column_edit` | the columns that a statement adds, drops or changes |
//! | `lineage` | which column had which name at which SCN |
//! | `binary_types` | the real type of a column that the binlog shows as BINARY |
//! | `initial_value` | the value that a new column gets in rows that were written without it |
//! | `added_default` | that value as a column default, for a target that lacks the column |
//! | `column_history` | what else a target must know about a column's `ALTER`s |
//! | `objects` | views, triggers, stored routines and events |
//! | `online_tools` | gh-ost and pt-online-schema-change, whose whole run is replicated as one `ALTER` |

pub mod added_default;
pub mod approval;
pub mod binary_types;
pub(crate) mod clause;
pub(crate) mod column_edit;
pub mod column_history;
pub mod doubt;
pub mod history;
mod impact;
pub mod initial_value;
pub mod lineage;
pub mod objects;
pub mod online_tools;
pub mod origin;
mod parents;
pub mod row_move;
pub mod settlement;
pub mod statement;
#[cfg(test)]
mod tests;
pub mod time_zone;

/// What a channel does with the DDL statements of its source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DdlPolicy {
    /// Statements run at the target, or their tables are held.
    Replicate,
    /// Statements are ignored, and rows are applied by the names of their columns.
    Ignore,
    /// A statement that deletes rows or drops tables stops the direction.
    #[default]
    Stop,
}
