//! Whether a trigger would fire a second time at the target. Row events fire no triggers, but SQL statements do, and the
//! rows that the trigger wrote at the source arrive as well.

use serde::{Deserialize, Serialize};

use crate::common::flavour::Flavour;
use crate::common::tables::TableName;

/// What decides at one server whether a table's rows can be applied as row events.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplayedTable {
    pub name: TableName,
    pub flavour: Flavour,
    /// In order, each with its type and collation, and whether it is nullable and in the primary key.
    pub columns: Vec<String>,
    pub is_versioned: bool,
    /// It has generated columns, which the server leaves out of its binlog.
    pub omits_generated: bool,
    /// The server computes the generated columns of row events itself.
    pub computes_generated: bool,
    /// The account's privileges and the server's settings allow it.
    pub may_replay: bool,
}

/// Why the rows are applied as SQL statements, as a clause that follows "because". `merges`: the target merges conflicting
/// rows. `is_altered_since`: the source has altered the table after the point in question, so its columns prove nothing.
pub fn why_by_sql(
    (source, target): (&ReplayedTable, &ReplayedTable),
    merges: bool,
    is_altered_since: bool,
) -> Option<&'static str> {
    let causes = [
        (source.flavour != target.flavour, "one server is MySQL and the other is MariaDB"),
        (!target.may_replay, "the target does not let Weft apply row events (see weft check)"),
        (merges, "the target merges conflicting rows"),
        (target.is_versioned, "the table is system-versioned"),
        (
            source.omits_generated && !target.computes_generated,
            "the source does not log the table's generated columns",
        ),
        (
            !is_altered_since && source.columns != target.columns,
            "the table's columns differ between the sites",
        ),
    ];
    causes.into_iter().find_map(|(holds, why)| holds.then_some(why))
}
