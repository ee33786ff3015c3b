//! Transforms, which rename a table or its columns, filter its rows, or mask its values on the way to the
//! target.
//!
//! A [`Transformer`] rewrites each delivery as if the source had the target's table. The result has the
//! target's names and keys, only the wanted rows, and masked values in its images. Later stages, including
//! the scheduler, the marks and the ledger, know nothing of transforms.
//!
//! Under a `where` condition, the result of a change depends on whether the condition is true before and
//! after it:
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
//! A condition whose result is unknown (NULL) counts as false.

mod cascades;
pub(crate) mod compare;
pub mod condition;
mod fit;
mod follow;
pub mod mask;
pub mod parse;
mod rewrite;
mod tokens;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

pub use cascades::CascadeObstacle;
pub use fit::{BoundTransform, TransformError};
pub use follow::{Exposure, Followed};
pub use rewrite::Transformer;

use crate::common::catalog::is_same_column;
use crate::common::scn::Scn;
use crate::common::tables::{TableFilter, TableName};
use mask::Mask;
use parse::Expr;

/// What is done to the rows of one table.
#[derive(Clone, PartialEq, Eq)]
pub struct TableTransform {
    /// The table's name at the source.
    pub table: TableName,
    /// Its name at the target, or `None` if that is the same.
    pub rename_table: Option<TableName>,
    /// Names at the source to names at the target.
    pub rename_columns: BTreeMap<String, String>,
    /// The `where` condition, which uses the source's column names.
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

/// Sinks store a [digest](crate::outputs::feed::select::FeedView::digest) of this text, so an empty review must not change it.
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

/// A `where` condition, as text and parsed.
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

    /// The transform for the opposite direction, which turns the target's names into the source's.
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

/// The transforms of one direction, with at most one for each table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Transforms {
    pub list: Vec<TableTransform>,
}

impl Transforms {
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// The transforms for the other direction of a two-way channel. Only renames can be reversed.
    pub fn inverted(&self) -> Transforms {
        Transforms { list: self.list.iter().map(TableTransform::inverted).collect() }
    }

    /// Translates a filter of the source's tables to the target's names. A table of the target that has a
    /// renamed table's old name is excluded.
    pub fn at_target(&self, tables: &TableFilter) -> TableFilter {
        let renamed = || self.list.iter().filter(|transform| transform.rename_table.is_some());
        let (taken_out, taken_in): (Vec<String>, Vec<String>) = renamed()
            .map(|transform| (format!("!{}", transform.target()), transform.target().to_string()))
            .unzip();
        let kept = tables.globs.iter().filter(|glob| !taken_out.contains(glob)).cloned();
        let old = renamed().map(|transform| format!("!{}", transform.table));
        TableFilter { globs: kept.chain(taken_in).chain(old).collect() }
    }

    /// The source's tables that are replicated. A table that has another one's new name is excluded, or the
    /// two would become one at the target.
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
