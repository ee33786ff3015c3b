//! Matches the columns of incoming rows to the target's columns while columns are being renamed, using the
//! [lineages](crate::capture::ddl::lineage) of both tables.
//!
//! A name is *handed over* when one column gives it up and another column gets it.
//!
//! | The name was handed over | The value |
//! |---|---|
//! | as often at the target as at the source before the row | goes to the column of that name, or to that column's later name. |
//! | at both sites since the row was written | follows its column to a new name, or is dropped with it. |
//! | at only one site, recently | waits, because only an operator knows whether the other site will follow. |
//! | at only one site, long ago | goes to the column of that name. The other site's history starts later, or lacks an unlogged statement. |

use crate::capture::ddl::column_history::{ColumnHistory, is_dispensable};
use crate::capture::ddl::lineage::Lineage;
use crate::common::catalog::{Column, TableVersion};
use crate::common::scn::Scn;
use crate::common::stop::{Reason, StopCode};
use crate::common::tables::{TableName, quote};
use crate::common::time::Micros;

/// A table at the target.
pub struct TargetNames<'a> {
    pub table: &'a TableVersion,
    /// This is empty if the target's binlog is not captured.
    pub lineage: &'a Lineage,
    /// Given the SCN at which a column of the target gave up its name, returns until when rows may still mean
    /// that column.
    pub lingers_until: &'a dyn Fn(Scn) -> Micros,
    pub alters: TargetAlters,
}

/// What is known of the target's `ALTER`s.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TargetAlters {
    /// They are the source's own statements, replicated one way, so they are in order with the rows.
    InStep,
    Captured,
    Unknown,
}

/// Why rows must wait until the column names agree.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NamesDiffer {
    #[error(
        "the name {column} was given to another column of {table} {ahead}, but not {behind}. Alter the \
         table {behind} in the same way, and Weft continues automatically. If the columns are already as \
         they should be at all sites, confirm that by running this at each site, with binary logging on: \
         {word}; then run weft repair for the table"
    )]
    HandedOver { table: TableName, column: String, ahead: &'static str, behind: &'static str, word: String },
    #[error(
        "the name {column} was given to another column of {table} at the source. Alter the table at the \
         target in the same way, and confirm that by running this at the source, with binary logging on: \
         {word}; Weft then continues automatically. If the target's table was altered before the older \
         rows had arrived, run weft repair for it"
    )]
    HandedOverUnseen { table: TableName, column: String, word: String },
    #[error(
        "{table} at the target has no column {column}, which was previously called {former} at the source. \
         Alter the table at the target in the same way, and Weft continues automatically"
    )]
    Renamed { table: TableName, column: String, former: String },
    #[error(
        "column {column} of {table} is a generated column at the target, but stores values at the source. \
         Alter the table at the target to match the source, and Weft continues automatically"
    )]
    Computed { table: TableName, column: String },
}

impl NamesDiffer {
    pub fn reason(&self) -> Reason {
        let (code, table) = match self {
            NamesDiffer::HandedOver { table, .. }
            | NamesDiffer::HandedOverUnseen { table, .. }
            | NamesDiffer::Renamed { table, .. } => (StopCode::ColumnRenamed, table),
            NamesDiffer::Computed { table, .. } => (StopCode::TableDiffers, table),
        };
        code.because(self.to_string()).about([table])
    }
}

const AT_TARGET: &str = "at the target";
const AT_SOURCE: &str = "at the source";

impl TargetNames<'_> {
    /// The source's table with the target's column names, for rows that were `written` at that time. Returns
    /// `None` if the names are the same.
    ///
    /// # Errors
    /// The rows have to wait.
    pub fn rename(
        &self,
        source: &TableVersion,
        written: Micros,
    ) -> Result<Option<TableVersion>, Box<NamesDiffer>> {
        let mut table = source.clone();
        let histories: Vec<ColumnHistory> =
            source.columns.iter().map(|one| ColumnHistory::told(one).1).collect();
        if self.alters != TargetAlters::InStep {
            for (column, history) in table.columns.iter_mut().zip(&histories) {
                // A column whose value is not needed does not make the rows wait.
                let is_needless =
                    is_dispensable(column) && self.column(&column.name).is_none_or(|there| there.generated);
                match self.follow_handovers(column, history, written) {
                    Err(_) if is_needless => leave_out(column),
                    followed => followed?,
                }
            }
        }
        for (at, history) in histories.iter().enumerate() {
            let is_followed = table.columns[at].name != source.columns[at].name;
            if !is_followed && let Some(name) = self.later_name(&table, at, history) {
                name.clone_into(&mut table.columns[at].name);
            }
            self.require_altered(&table, at, history)?;
        }
        Ok((table != *source).then_some(table))
    }

    fn follow_handovers(
        &self,
        column: &mut Column,
        history: &ColumnHistory,
        written: Micros,
    ) -> Result<(), Box<NamesDiffer>> {
        let name = column.name.clone();
        let here: Vec<_> = self.lineage.handovers(&name).collect();
        let Some(next) = here.get(history.handovers_before) else {
            let is_behind = here.len() < history.handovers_before && written.0 < history.lingers_until_us;
            return if is_behind { Err(self.handed_over(&name, AT_SOURCE, AT_TARGET)) } else { Ok(()) };
        };
        if history.handovers_before + history.handovers_since >= here.len() {
            match self.lineage.name_after(next) {
                Some(name) => name.clone_into(&mut column.name),
                None => leave_out(column),
            }
        } else if here.last().is_some_and(|last| written < (self.lingers_until)(last.since)) {
            return Err(self.handed_over(&name, AT_TARGET, AT_SOURCE));
        }
        Ok(())
    }

    /// The new name of a column that the target lacks under its old one, if either site has renamed it since.
    fn later_name<'a>(
        &'a self,
        source: &TableVersion,
        at: usize,
        history: &'a ColumnHistory,
    ) -> Option<&'a str> {
        let name = Some(&source.columns[at].name).filter(|name| self.column(name).is_none())?;
        let is_free = |name: &&str| source.column(name).is_none() && self.column(name).is_some();
        match self.lineage.vacancy(name) {
            Some(vacancy) => self.lineage.name_after(vacancy).filter(is_free),
            None => history.later_names.iter().map(String::as_str).find(is_free),
        }
    }

    fn require_altered(
        &self,
        source: &TableVersion,
        at: usize,
        history: &ColumnHistory,
    ) -> Result<(), Box<NamesDiffer>> {
        let (table, column) = (source.name.clone(), source.columns[at].name.clone());
        let is_in_key = source.primary_key.iter().any(|one| usize::from(*one) == at);
        match (self.column(&column), history.former_name_in(self.table)) {
            (Some(there), _) if there.generated && history.is_declared_plain => {
                Err(NamesDiffer::Computed { table, column }.into())
            }
            // Only a key column makes all rows wait, because rows can still be deleted without the others.
            (None, Some(former)) if is_in_key => Err(NamesDiffer::Renamed { table, column, former }.into()),
            _ => Ok(()),
        }
    }

    fn column(&self, name: &str) -> Option<&Column> {
        self.table.column(name).map(|at| &self.table.columns[at])
    }

    fn handed_over(&self, name: &str, ahead: &'static str, behind: &'static str) -> Box<NamesDiffer> {
        let (table, column) = (self.table.name.clone(), name.to_owned());
        // Any column would do, but a key column is least likely to be dropped by a migration.
        let key = self.table.primary_key.first().map(|at| &self.table.columns[usize::from(*at)].name);
        let any = quote(key.unwrap_or(&column));
        let word = format!("ALTER TABLE {} RENAME COLUMN {any} TO {any}", table.quoted());
        Box::new(match self.alters {
            TargetAlters::Unknown => NamesDiffer::HandedOverUnseen { table, column, word },
            _ => NamesDiffer::HandedOver { table, column, ahead, behind, word },
        })
    }
}

/// Makes the column match no column of the target, because no server accepts a name with a trailing space. It
/// is also marked as generated, so that the target may lack it.
fn leave_out(column: &mut Column) {
    column.name.push(' ');
    column.generated = true;
}

#[cfg(test)]
#[path = "names_tests.rs"]
mod tests;
