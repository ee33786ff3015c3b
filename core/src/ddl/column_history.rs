//! What a target has to know of a column's `ALTER`s at the source, while its own table is not like the source's.
//!
//! The peer protocol has no field for it, so it travels as a comment behind the column's default. A build that does not know
//! the comment takes no value for that default, and waits where it lacks the column.

use std::borrow::Borrow;

use serde::{Deserialize, Serialize};

use super::added::default_as_added;
use super::filling::{filling_of, find_clause, history_of};
use super::words::Words;
use crate::catalog::{CatalogEntry, CatalogItem, Column, is_same_column};
use crate::scn::Scn;
use crate::tables::TableName;

const OPENS: &str = " /* weft ";
const CLOSES: &str = " */";

/// The entry with its columns' histories, and the defaults that they were added with.
pub fn with_histories<E: Borrow<CatalogEntry>>(catalog: &[E], mut entry: CatalogEntry) -> CatalogEntry {
    if let CatalogItem::Table(table) = &mut entry.what {
        let history = history_of(catalog, &table.name);
        let until_then: Vec<&CatalogEntry> =
            history.iter().copied().filter(|one| one.began <= entry.began).collect();
        for column in &mut table.columns {
            column.default = default_as_added(&until_then, &table.name, column);
            ColumnHistory::of(&history, &table.name, &column.name, entry.began).tell(column);
        }
    }
    entry
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ColumnHistory {
    /// The newest first. A target that lacks the column may have it under one of these: then NULL has to wait too.
    pub former_names: Vec<String>,
    /// It has its type from an `ALTER`, and no later one made it anything but a string of any length. A target with another type
    /// may have that `ALTER` before it, which is to give each value back as it was written.
    pub is_retyped: bool,
}

impl ColumnHistory {
    /// Of the column that had this name `then`.
    pub(super) fn of(catalog: &[&CatalogEntry], table: &TableName, name: &str, then: Scn) -> ColumnHistory {
        let (before, since): (Vec<&CatalogEntry>, Vec<&CatalogEntry>) =
            catalog.iter().partition(|entry| entry.began <= then);
        let added = filling_of(&before, table, name).map(|(scn, _)| scn);
        let mut history = ColumnHistory::default();
        for entry in before.iter().rev().filter(|entry| Some(entry.began) > added) {
            let name = history.former_names.last().map_or(name, String::as_str);
            let gave_name =
                |clause: Words<'_>| Redefinition::read(clause).filter(|one| is_same_column(&one.new, name));
            if let Some(Redefinition { old, new, type_name }) = find_clause(entry, table, gave_name) {
                history.is_retyped |= type_name.is_some();
                history.former_names.extend((!is_same_column(&old, &new)).then_some(old));
            }
        }
        let gave_type = |clause: Words<'_>| {
            Redefinition::read(clause).filter(|one| is_same_column(&one.old, name))?.type_name
        };
        let mut later = since.iter().filter_map(|entry| find_clause(entry, table, gave_type));
        history.is_retyped &=
            later.all(|kind| kind.starts_with("var") || kind.ends_with("text") || kind.ends_with("blob"));
        history
    }

    /// Puts it behind the column's default.
    pub fn tell(&self, column: &mut Column) {
        if *self != ColumnHistory::default() {
            let default = column.default.as_deref().unwrap_or("NULL");
            column.default = Some(format!("{default}{OPENS}{}{CLOSES}", serde_json::json!(self)));
        }
    }

    /// The reverse: the default of a column as a source has told it, and what stood behind that.
    pub fn told(column: &Column) -> (Option<&str>, ColumnHistory) {
        let told = column.default.as_deref();
        let parted = told.and_then(|told| {
            let (default, history) = told.strip_suffix(CLOSES)?.rsplit_once(OPENS)?;
            Some((Some(default), serde_json::from_str(history).ok()?))
        });
        parted.unwrap_or((told, ColumnHistory::default()))
    }
}

/// `MODIFY`, `CHANGE` or `RENAME COLUMN`.
struct Redefinition {
    old: String,
    new: String,
    /// In lower case; None: it stays.
    type_name: Option<String>,
}

impl Redefinition {
    fn read(mut clause: Words<'_>) -> Option<Redefinition> {
        let keeps_name = clause.begins(&["MODIFY"]);
        let is_one =
            clause.accept(&["MODIFY", "CHANGE"]) || clause.accept(&["RENAME"]) && clause.begins(&["COLUMN"]);
        is_one.then(|| clause.skip(&["COLUMN", "IF", "EXISTS"]))?;
        let old = clause.name()?;
        clause.accept(&["TO"]);
        let new = if keeps_name { old } else { clause.name()? };
        Some(Redefinition {
            old: old.to_owned(),
            new: new.to_owned(),
            type_name: clause.name().map(str::to_lowercase),
        })
    }
}
