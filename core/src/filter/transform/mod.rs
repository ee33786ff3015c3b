//! The user's transforms: a table goes under another name, with columns under other names, some rows
//! of it stay behind, some values are masked.
//!
//! A [`Transformer`] turns each delivery into what the source would have sent, had it been made like the
//! target: the target's names and keys, only the rows that are wanted, masked values in the images.
//! Everything behind it, the scheduler, the marks and the ledger included, knows nothing of transforms.
//!
//! What becomes of a change under a condition (`where`), by whether it holds for the row before and after:
//!
//! | change | before | after | becomes |
//! |---|---|---|---|
//! | insert | | yes | insert |
//! | delete | yes | | delete |
//! | update | yes | yes | update |
//! | update | no | yes | insert: the row moves in |
//! | update | yes | no | delete: the row moves out |
//! | every other | | | nothing |
//!
//! A condition that is unknown does not hold.

mod cascades;
mod compare;
pub mod condition;
mod fit;
mod follow;
pub mod mask;
pub mod parse;
mod rewrite;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

pub use cascades::CascadeObstacle;
pub use fit::{Fitted, TransformError};
pub use follow::{Exposure, Followed};
pub use rewrite::Transformer;

use crate::catalog::is_same_column;
use crate::scn::Scn;
use crate::tables::{TableFilter, TableName};
use mask::Mask;
use parse::Expr;

/// What is done to the rows of one table.
#[derive(Clone, PartialEq, Eq)]
pub struct TableTransform {
    /// At the source.
    pub table: TableName,
    /// At the target; None: the same name.
    pub rename_table: Option<TableName>,
    /// Names at the source to names at the target.
    pub rename_columns: BTreeMap<String, String>,
    /// Over the source's columns.
    pub condition: Option<Condition>,
    /// By the column's name at the target.
    pub masks: BTreeMap<String, Mask>,
    pub review: Review,
}

/// Where an operator has decided that masks and filters must not follow the data into the table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Review {
    /// The transform takes the DDL up to this SCN (inclusive) into account.
    pub through: Option<Scn>,
    /// Columns that are delivered unchanged, by their names at the target.
    pub unmasked: BTreeSet<String>,
}

/// Sinks store a [digest](crate::feed::select::FeedView::digest) of this text, so an empty review must not change it.
impl fmt::Debug for TableTransform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TableTransform { table, rename_table, rename_columns, condition, masks, review } = self;
        let mut fields = f.debug_struct("TableTransform");
        fields
            .field("table", table)
            .field("rename_table", rename_table)
            .field("rename_columns", rename_columns);
        fields.field("condition", condition).field("masks", masks);
        if *review != Review::default() {
            fields.field("review", review);
        }
        fields.finish()
    }
}

/// A condition, as it was written and as it was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Condition {
    pub text: String,
    pub expr: Expr,
}

impl TableTransform {
    /// A transform that changes nothing.
    pub fn new(table: TableName) -> TableTransform {
        let (rename_table, rename_columns, condition, masks, review) = Default::default();
        TableTransform { table, rename_table, rename_columns, condition, masks, review }
    }

    fn hides_data(&self) -> bool {
        self.condition.is_some() || !self.masks.is_empty()
    }

    fn has_reviewed(&self, statement: Scn) -> bool {
        self.review.through.is_some_and(|through| statement <= through)
    }

    /// The table's name at the target.
    pub fn target(&self) -> &TableName {
        self.rename_table.as_ref().unwrap_or(&self.table)
    }

    /// A column's name at the target.
    pub fn target_column<'a>(&'a self, name: &'a str) -> &'a str {
        let renamed = self.rename_columns.iter().find(|(from, _)| is_same_column(from, name));
        renamed.map_or(name, |(_, to)| to.as_str())
    }

    /// The reverse of [`TableTransform::target_column`].
    pub fn source_column<'a>(&'a self, name: &'a str) -> &'a str {
        let renamed = self.rename_columns.iter().find(|(_, to)| is_same_column(to, name));
        renamed.map_or(name, |(from, _)| from.as_str())
    }

    /// The way back: the target's names become the source's.
    fn inverted(&self) -> TableTransform {
        TableTransform {
            rename_table: self.rename_table.is_some().then(|| self.table.clone()),
            rename_columns: self.rename_columns.iter().map(|(from, to)| (to.clone(), from.clone())).collect(),
            ..TableTransform::new(self.target().clone())
        }
    }

    /// How the column of this name at the target is masked.
    pub fn mask(&self, target_column: &str) -> Option<Mask> {
        let masked = self.masks.iter().find(|(name, _)| is_same_column(name, target_column));
        masked.map(|(_, mask)| *mask)
    }
}

/// The transforms of one direction: at most one a table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Transforms {
    pub list: Vec<TableTransform>,
}

impl Transforms {
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// The transforms of the other direction of a channel that goes both ways: names alone can be
    /// turned back.
    pub fn inverted(&self) -> Transforms {
        Transforms { list: self.list.iter().map(TableTransform::inverted).collect() }
    }

    /// The tables as the target calls them, where the source's are chosen by `tables`. A target's own
    /// table of a renamed one's old name is none of them.
    pub fn at_target(&self, tables: &TableFilter) -> TableFilter {
        let renamed = || self.list.iter().filter(|transform| transform.rename_table.is_some());
        let (taken_out, taken_in): (Vec<String>, Vec<String>) = renamed()
            .map(|transform| (format!("!{}", transform.target()), transform.target().to_string()))
            .unzip();
        let kept = tables.globs.iter().filter(|glob| !taken_out.contains(glob)).cloned();
        let old = renamed().map(|transform| format!("!{}", transform.table));
        TableFilter { globs: kept.chain(taken_in).chain(old).collect() }
    }

    /// The tables that go out of the source: not those that have a renamed one's new name there, or
    /// two tables would become one.
    pub fn at_source(&self, tables: &TableFilter) -> TableFilter {
        let taken = self.list.iter().filter_map(|transform| transform.rename_table.as_ref());
        let out = taken.map(|name| format!("!{name}")).filter(|glob| !tables.globs.contains(glob));
        TableFilter { globs: tables.globs.iter().cloned().chain(out).collect() }
    }

    /// What is done to the table of this name at the source.
    pub fn of(&self, table: &TableName) -> Option<&TableTransform> {
        self.list.iter().find(|transform| transform.table == *table)
    }

    /// What is done to the table that has this name at the target.
    pub fn into_target(&self, table: &TableName) -> Option<&TableTransform> {
        self.list.iter().find(|transform| transform.target() == table)
    }
}
