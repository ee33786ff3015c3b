//! Statements that change tables, on their way to other sites: what deletes no rows runs everywhere, and the
//! rest waits for an operator.
//!
//! | file | what |
//! |---|---|
//! | `clause` | what one clause of an `ALTER TABLE` does |
//! | `statement` | what a whole statement does, and its text for another site |
//! | `impact` | what it does to rows, to their keys, and to applications that write |
//! | `origin` | where it was run first: Weft signs what it runs, so that nothing goes round |
//! | `parents` | whether it may overtake changes of the tables that refer to its table |
//! | `history` | whether the target has run it already, or another one at the same time |
//! | `judge` | whether it runs or waits |
//! | `zone` | in which time zone |
//! | `settlement` | what becomes of it, and when it is done with although it is not run |
//! | `row_move` | statements that move rows into or out of a channel without row events |
//! | `doubt` | whether its tables must be compared afterwards |
//! | `column_edit` | what it does to columns |
//! | `lineage` | which column had which name when |
//! | `binary_types` | what a column is that the binlog calls BINARY |
//! | `filling` | what a new column holds in rows that were written without it |
//! | `added` | the same as a default, for a target that lacks the column |
//! | `column_history` | what else a target has to know of a column's `ALTER`s |
//! | `objects` | views, triggers, stored routines and events |
//! | `tools` | gh-ost and pt-online-schema-change, whose whole run is one `ALTER` |

pub mod added;
pub mod binary_types;
mod clause;
mod column_edit;
pub mod column_history;
pub mod doubt;
pub mod filling;
pub mod history;
mod impact;
pub mod judge;
pub mod lineage;
pub mod objects;
pub mod origin;
mod parents;
pub mod row_move;
pub mod settlement;
pub mod statement;
#[cfg(test)]
mod tests;
pub mod tools;
pub mod zone;

/// What a channel does with the statements of its source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DdlPolicy {
    /// They run at the target, or their tables wait.
    Replicate,
    /// Rows go on by the names of their columns.
    Ignore,
    /// One that takes rows or tables away stops the direction.
    #[default]
    Stop,
}
