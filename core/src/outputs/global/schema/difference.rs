//! Computes the `ALTER TABLE` clauses that turn one definition into another.

use super::column::ColumnId;
use super::table::{IndexKind, TableSpec};
use crate::common::tables::quote;

pub(super) fn clauses(old: &TableSpec, new: &TableSpec) -> Vec<String> {
    let mut clauses = Vec::new();
    for index in old.indexes.iter().filter(|index| !new.indexes.contains(index)) {
        clauses.push(match index.kind {
            IndexKind::Primary => "DROP PRIMARY KEY".to_owned(),
            _ => format!("DROP INDEX {}", quote(&index.name)),
        });
    }
    let dropped = old.columns.iter().filter(|column| new.column(column.id).is_none());
    clauses.extend(dropped.map(|column| format!("DROP COLUMN {}", quote(&column.name))));
    // The old columns that have not been given their place yet, in their order.
    let mut rest: Vec<ColumnId> =
        old.columns.iter().map(|one| one.id).filter(|id| new.column(*id).is_some()).collect();
    for (at, column) in new.columns.iter().enumerate() {
        let place = match at.checked_sub(1) {
            _ if rest.first().is_none_or(|next| *next == column.id) => String::new(),
            Some(before) => format!(" AFTER {}", quote(&new.columns[before].name)),
            None => " FIRST".to_owned(),
        };
        rest.retain(|id| *id != column.id);
        let Some(was) = old.column(column.id) else {
            clauses.push(format!("ADD COLUMN {}{place}", column.sql()));
            continue;
        };
        match (was.name == column.name, place.is_empty() && was.is_defined_like(column)) {
            (true, true) => {}
            (true, false) => clauses.push(format!("MODIFY COLUMN {}{place}", column.sql())),
            (false, true) => {
                clauses.push(format!("RENAME COLUMN {} TO {}", quote(&was.name), quote(&column.name)))
            }
            (false, false) => {
                clauses.push(format!("CHANGE COLUMN {} {}{place}", quote(&was.name), column.sql()))
            }
        }
    }
    let added = new.indexes.iter().filter(|index| !old.indexes.contains(index));
    clauses.extend(added.map(|index| format!("ADD {}", new.index_sql(index))));
    clauses
}
