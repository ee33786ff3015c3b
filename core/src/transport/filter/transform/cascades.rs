//! Finds transforms that prevent a target or a feed from repeating the [cascades](crate::transport::cascade) of a
//! foreign key. It also translates a foreign key to the target's names.

use super::{TableTransform, Transforms};
use crate::common::catalog::is_same_column;
use crate::common::tables::TableName;
use crate::transport::cascade::{CascadeKey, ReferentialAction};

/// Why the receiver of a table's changes cannot repeat the cascades of one of its keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CascadeObstacle {
    /// The receiver does not get the parent table.
    ParentExcluded,
    /// The `where` of this table hides removals, or depends on a column that the cascade changes.
    Filtered(TableName),
    /// This column of the key is masked.
    Masked(TableName, String),
}

impl CascadeObstacle {
    /// What is wrong.
    pub fn what(&self, key: &CascadeKey) -> String {
        let cause = match self {
            CascadeObstacle::ParentExcluded => format!("the parent table {} is not included", key.parent),
            CascadeObstacle::Filtered(table) => format!("table {table} has a where filter"),
            CascadeObstacle::Masked(table, column) => format!("column {column} of table {table} is masked"),
        };
        format!(
            "foreign key {} of table {} has {}, and the server does not log the rows that this changes. They cannot be \
             derived from the parent's changes either, because {cause}",
            key.name,
            key.child,
            key.rules().join(" ")
        )
    }

    /// What to do.
    pub fn fix(&self, key: &CascadeKey) -> String {
        let remedy = match self {
            CascadeObstacle::ParentExcluded => format!("include table {}", key.parent),
            CascadeObstacle::Filtered(table) => format!("remove the where filter of table {table}"),
            CascadeObstacle::Masked(_, column) => format!("remove the mask of column {column}"),
        };
        format!("{remedy}, or exclude table {}", key.child)
    }
}

impl Transforms {
    /// The key with the names that its tables and columns have at the target.
    pub fn key_at_target(&self, key: &CascadeKey) -> CascadeKey {
        let at_target = |table: &TableName, columns: &[String]| match self.of(table) {
            Some(transform) => {
                let columns = columns.iter().map(|name| transform.target_column(name).to_owned());
                (transform.target().clone(), columns.collect())
            }
            None => (table.clone(), columns.to_vec()),
        };
        let (child, columns) = at_target(&key.child, &key.columns);
        let (parent, parent_columns) = at_target(&key.parent, &key.parent_columns);
        CascadeKey { child, columns, parent, parent_columns, ..key.clone() }
    }

    /// What prevents repeating this key's cascades, if anything does. The key has the source's names, and the
    /// receiver gets its child table.
    pub fn obstacle_to(&self, key: &CascadeKey, has_parent: bool) -> Option<CascadeObstacle> {
        if !has_parent {
            return Some(CascadeObstacle::ParentExcluded);
        }
        if self.of(&key.parent).is_some_and(|parent| parent.condition.is_some()) {
            return Some(CascadeObstacle::Filtered(key.parent.clone()));
        }
        let updates = key.on_update.is_some() || key.on_delete == Some(ReferentialAction::SetNull);
        if updates && self.of(&key.child).is_some_and(|child| is_filtered_by(child, &key.columns)) {
            return Some(CascadeObstacle::Filtered(key.child.clone()));
        }
        [(&key.parent, &key.parent_columns), (&key.child, &key.columns)].into_iter().find_map(
            |(table, columns)| {
                let transform = self.of(table)?;
                let masked =
                    columns.iter().find(|name| transform.mask(transform.target_column(name)).is_some())?;
                Some(CascadeObstacle::Masked(table.clone(), masked.clone()))
            },
        )
    }
}

fn is_filtered_by(transform: &TableTransform, columns: &[String]) -> bool {
    let mut is_used = false;
    if let Some(condition) = &transform.condition {
        let mut note = |used: &str| is_used |= columns.iter().any(|name| is_same_column(name, used));
        condition.expr.for_each_column(&mut note);
    }
    is_used
}
