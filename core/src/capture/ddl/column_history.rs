//! The history of a column's `ALTER`s at the source, which a target needs while its own table has a different
//! definition.
//!
//! The peer protocol has no field for it, so it is sent as a comment after the column's default. A build that
//! does not know the comment matches no value with that default, and waits if it lacks the column.

use std::borrow::Borrow;

use serde::{Deserialize, Serialize};

use super::added_default::default_as_added;
use super::lineage::provenance::Provenance;
use super::lineage::{Lineage, TrackedColumn, VacatedName, history_of};
use crate::common::catalog::{CatalogEntry, CatalogItem, Column, TableVersion};
use crate::common::scn::Scn;
use crate::common::time::Micros;

const OPENS: &str = " /* weft ";
const CLOSES: &str = " */";

/// Adds the columns' histories, and the defaults that they were added with, to the entry for rows after
/// `after`. For a column that gave up its name at an SCN, `lingers_until` returns until when rows may still
/// use that name for it.
pub fn with_histories<E: Borrow<CatalogEntry>>(
    catalog: &[E],
    mut entry: CatalogEntry,
    after: Scn,
    lingers_until: &dyn Fn(Scn) -> Micros,
) -> CatalogEntry {
    if let CatalogItem::Table(table) = &mut entry.what {
        // A table version stays in use across statements that do not change it.
        let then = entry.began.max(after);
        let catalog = history_of(catalog, &table.name, then);
        let lineage = Lineage::of(&catalog, &table.name, then);
        for column in &mut table.columns {
            let tracked = lineage.column(&column.name, then);
            column.default =
                default_as_added(&catalog, tracked.and_then(|tracked| tracked.filling.clone()), column);
            // The flag lets a build that knows no histories do without the column too. Newer builds undo it
            // in `as_received`.
            let is_only_dropped =
                !column.generated && tracked.is_some_and(|tracked| tracked.name().is_none());
            column.generated |= is_only_dropped;
            let (before, since): (Vec<&VacatedName>, Vec<&VacatedName>) =
                lineage.handovers(&column.name).partition(|one| one.handed_over <= Some(then));
            let mut history = ColumnHistory {
                is_only_dropped,
                handovers_before: before.len(),
                handovers_since: since.len(),
                lingers_until_us: before.last().map_or(0, |last| lingers_until(last.since).0),
                ..tracked.map(|tracked| ColumnHistory::of(tracked, then)).unwrap_or_default()
            };
            history.later_names.retain(|name| lineage.handovers(name).next().is_none());
            history.tell(column);
        }
    }
    entry
}

/// Restores a table that was received from a source, so that only columns that the server computes are
/// flagged as generated.
pub fn as_received(mut table: TableVersion) -> TableVersion {
    for column in table.columns.iter_mut().filter(|column| column.generated) {
        column.generated = !ColumnHistory::told(column).1.is_only_dropped;
    }
    table
}

/// Whether a target may lack this column, because it is generated or the source has dropped it.
pub fn is_dispensable(column: &Column) -> bool {
    column.generated || ColumnHistory::told(column).1.is_only_dropped
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ColumnHistory {
    /// The column's earlier names, newest first. A target that lacks the column may have it under one of
    /// these, in which case even a NULL must wait.
    pub former_names: Vec<String>,
    /// The type that an `ALTER` gave the column, unless a later one changed it to anything but a
    /// variable-length string. A target with another type may still have to run that `ALTER`, after which
    /// each value must be as it was written. The rows do not show the type, because those that a mark
    /// [carries](crate::capture::mark::Mark::carried) have the type of their origin.
    pub retyped_to: Option<String>,
    /// The column's later names, oldest first, except those that another column has had too.
    pub later_names: Vec<String>,
    /// Whether the column's last `ALTER` preceded the rows, and declared it as not generated.
    pub is_declared_plain: bool,
    /// Whether the column was dropped later but is not generated, so the rows have all its values.
    pub is_only_dropped: bool,
    /// How often the column's name passed to another column before the rows.
    pub handovers_before: usize,
    pub handovers_since: usize,
    /// Rows from before this time wait for a target that has not handed the name over as often.
    pub lingers_until_us: u64,
    /// The provenance of the whole table. Only the first column carries it.
    #[serde(skip_serializing_if = "Provenance::is_empty")]
    pub provenance: Provenance,
    /// See [`keep_former_key`]. Only the first column carries it, and it is never sent.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_former_key: bool,
}

/// Makes the target find the table's rows by their existing key, although it has since given the table
/// another primary key. See [`crate::apply::applier::rekey`].
pub fn keep_former_key(table: &mut TableVersion) {
    edit_first(table, |history| history.has_former_key = true);
}

pub fn keeps_former_key(table: &TableVersion) -> bool {
    table.columns.first().is_some_and(|first| ColumnHistory::told(first).1.has_former_key)
}

/// Changes what the first column carries for the whole table.
fn edit_first(table: &mut TableVersion, edit: impl FnOnce(&mut ColumnHistory)) {
    let Some(first) = table.columns.first_mut() else { return };
    let (default, mut history) = ColumnHistory::told(first);
    first.default = default.map(str::to_owned);
    edit(&mut history);
    history.tell(first);
}

impl Provenance {
    /// Stores the provenance in the table's definition, where nodes that do not know it ignore it.
    pub fn attach(self, table: &mut TableVersion) {
        if !self.is_empty() {
            edit_first(table, |history| history.provenance = self);
        }
    }

    /// The reverse of [`Provenance::attach`].
    pub fn attached_to(table: &TableVersion) -> Provenance {
        table.columns.first().map(|first| ColumnHistory::told(first).1.provenance).unwrap_or_default()
    }
}

impl ColumnHistory {
    pub(super) fn of(tracked: &TrackedColumn, then: Scn) -> ColumnHistory {
        let (had, later) = tracked.names.split_at(tracked.names.partition_point(|(since, _)| *since <= then));
        let (before, since) =
            tracked.definitions.split_at(tracked.definitions.partition_point(|(scn, _)| *scn <= then));
        let keeps_all =
            |kind: &str| kind.starts_with("var") || kind.ends_with("text") || kind.ends_with("blob");
        let retyping = before.last().filter(|_| since.iter().all(|(_, one)| keeps_all(&one.type_name)));
        let is_last = since.is_empty() && tracked.name().is_some();
        ColumnHistory {
            former_names: had.iter().rev().skip(1).filter_map(|(_, name)| name.clone()).collect(),
            later_names: later.iter().filter_map(|(_, name)| name.clone()).collect(),
            retyped_to: retyping.map(|(_, one)| one.type_name.clone()),
            is_declared_plain: is_last && before.last().is_some_and(|(_, one)| !one.is_generated),
            ..ColumnHistory::default()
        }
    }

    /// A former name of the column that `table` still has.
    pub fn former_name_in(&self, table: &TableVersion) -> Option<String> {
        self.former_names.iter().find(|name| table.column(name).is_some()).cloned()
    }

    /// Appends the history to the column's default, as a comment.
    pub fn tell(&self, column: &mut Column) {
        if *self != ColumnHistory::default() {
            let default = column.default.as_deref().unwrap_or("NULL");
            // A name must not look like the start of the comment.
            let history = serde_json::json!(self).to_string().replace('*', "\\u002a");
            column.default = Some(format!("{default}{OPENS}{history}{CLOSES}"));
        }
    }

    /// Splits the default of a received column into the real default and the history.
    pub fn told(column: &Column) -> (Option<&str>, ColumnHistory) {
        let told = column.default.as_deref();
        let parted = told.and_then(|told| {
            let (default, history) = told.strip_suffix(CLOSES)?.rsplit_once(OPENS)?;
            Some((Some(default), serde_json::from_str(history).ok()?))
        });
        parted.unwrap_or((told, ColumnHistory::default()))
    }
}
