//! Matches each foreign key of a table to the unique key of the parent that it references.
//!
//! The scheduler orders changes by key hashes. With this match, a child row and its parent share a hash and
//! are applied in order.

use std::collections::BTreeMap;

use weft_core::common::catalog::ForeignKey;
use weft_core::common::tables::TableName;

use super::conn::Conn;
use super::definition::{Aspect, Definitions, KeyDefinition, Reference, Scope, TableDefinition};

/// A parent table, as far as the account can see it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ParentFacts {
    /// Unique keys over whole columns, with their columns in key order.
    pub keys: BTreeMap<String, Vec<String>>,
    /// `DATA_TYPE` by column.
    pub types: BTreeMap<String, String>,
}

/// Why a child row and its parent cannot share a key hash, so that their changes are not ordered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, serde::Serialize, serde::Deserialize)]
pub enum NoCommonKey {
    #[error("it refers to columns that are not a unique key")]
    NotUnique,
    #[error("its column {0} has a different type from the column that it refers to")]
    Types(String),
}

/// Returns the parent's key that has exactly the referenced columns, and the child's columns in that key's
/// order. `types` is the child's `DATA_TYPE` by column.
///
/// # Errors
/// See [`NoCommonKey`].
pub fn parent_key(
    reference: &Reference,
    types: &BTreeMap<String, String>,
    parent: &ParentFacts,
) -> Result<(String, Vec<String>), NoCommonKey> {
    let child_of = |column: &String| reference.columns.iter().find(|(_, referred)| referred == column);
    let is_it = |key: &&Vec<String>| {
        key.len() == reference.columns.len() && key.iter().all(|column| child_of(column).is_some())
    };
    // Prefers the primary key if several keys match, as the server does. Any of them would work.
    let primary = parent.keys.get_key_value("PRIMARY").filter(|(_, key)| is_it(key));
    let found = primary.or_else(|| parent.keys.iter().find(|(_, key)| is_it(key)));
    let (name, key) = found.ok_or(NoCommonKey::NotUnique)?;
    let children: Vec<&(String, String)> = key.iter().filter_map(child_of).collect();
    let alike = |(child, referred): &&&(String, String)| {
        kind_of(types.get(child)) == kind_of(parent.types.get(referred))
    };
    match children.iter().find(|columns| !alike(columns)) {
        Some((child, _)) => Err(NoCommonKey::Types(child.clone())),
        None => Ok((name.clone(), children.into_iter().map(|(child, _)| child.clone()).collect())),
    }
}

/// Maps types whose values hash alike to one name, so that a CHAR can reference a VARCHAR.
fn kind_of(data_type: Option<&String>) -> &str {
    match data_type.map_or("", String::as_str) {
        "char" => "varchar",
        other => other,
    }
}

/// Reads a table's foreign keys, each with the visible definition of its parent.
pub(super) async fn read(
    conn: &mut Conn,
    table: &TableName,
) -> Result<Vec<(Reference, ParentFacts)>, mysql_async::Error> {
    let child = Definitions::read(conn, Scope::Table(table), &[Aspect::References]).await?;
    let mut references = child.asked_as(table).references;
    // Sorting by bytes gives the same order on every server.
    references.sort_by(|a, b| a.name.cmp(&b.name));
    let mut parents: BTreeMap<TableName, ParentFacts> = BTreeMap::new();
    for Reference { parent, .. } in &references {
        if !parents.contains_key(parent) {
            let read =
                Definitions::read(conn, Scope::Table(parent), &[Aspect::UniqueKeys, Aspect::Columns]).await?;
            parents.insert(parent.clone(), as_parent(&read.asked_as(parent)));
        }
    }
    let with_parent = |one: Reference| {
        let parent = parents[&one.parent].clone();
        (one, parent)
    };
    Ok(references.into_iter().map(with_parent).collect())
}

/// An expression in a key is listed as a column with an empty name, which no foreign key can reference.
pub fn as_parent(table: &TableDefinition) -> ParentFacts {
    let key = |key: &KeyDefinition| {
        let whole = key.parts.iter().filter(|part| part.prefix.is_none());
        (key.name.clone(), whole.map(|part| part.column.clone().unwrap_or_default()).collect())
    };
    ParentFacts { keys: table.unique_keys.iter().map(key).collect(), types: table.data_types() }
}

/// Returns the foreign keys by which changes are ordered. A key that shares no hash with its parent is
/// omitted with a warning. A key whose parent the account cannot see is omitted too, because that parent is
/// not replicated with this table.
pub(super) fn known(
    table: &TableName,
    types: &BTreeMap<String, String>,
    places: &BTreeMap<&str, u16>,
    references: &[(Reference, ParentFacts)],
) -> Vec<ForeignKey> {
    let mut keys = Vec::new();
    for (reference, parent) in references.iter().filter(|(_, parent)| !parent.types.is_empty()) {
        match parent_key(reference, types, parent) {
            Ok((parent_key, columns)) => {
                let columns =
                    columns.iter().filter_map(|column| places.get(column.as_str()).copied()).collect();
                keys.push(ForeignKey { parent: reference.parent.clone(), parent_key, columns });
            }
            Err(why) => {
                let key = &reference.name;
                tracing::warn!(%table, key, parent = %reference.parent,
                    "this foreign key is ignored when changes are ordered, because {why}");
            }
        }
    }
    keys
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    fn types(all: &[(&str, &str)]) -> BTreeMap<String, String> {
        all.iter().map(|(column, kind)| ((*column).to_owned(), (*kind).to_owned())).collect()
    }

    #[test]
    fn a_reference_names_the_parent_s_key_in_the_key_s_order() {
        let reference = |own: &[&str], referred: &[&str]| Reference {
            name: "f".to_owned(),
            parent: TableName::new("shop", "p"),
            columns: text(own).into_iter().zip(text(referred)).collect(),
        };
        let all =
            [reference(&["p"], &["id"]), reference(&["x", "y"], &["n", "c"]), reference(&["y"], &["z"])];
        let parent = ParentFacts {
            keys: BTreeMap::from([
                ("PRIMARY".to_owned(), text(&["id"])),
                ("again".to_owned(), text(&["id"])),
                ("cn".to_owned(), text(&["c", "n"])),
            ]),
            types: types(&[("id", "int"), ("c", "varchar"), ("n", "int"), ("z", "int")]),
        };
        let child = types(&[("p", "int"), ("x", "int"), ("y", "char")]);
        assert_eq!(parent_key(&all[0], &child, &parent), Ok(("PRIMARY".to_owned(), text(&["p"]))));
        assert_eq!(parent_key(&all[1], &child, &parent), Ok(("cn".to_owned(), text(&["y", "x"]))));
        assert_eq!(parent_key(&all[2], &child, &parent), Err(NoCommonKey::NotUnique));
        let child = types(&[("p", "enum")]);
        assert_eq!(parent_key(&all[0], &child, &parent), Err(NoCommonKey::Types("p".to_owned())));
    }
}
