//! Reads the definitions of an instance's replicated tables, and converts them to the facts that the probes
//! use.

use std::collections::BTreeMap;

use mysql_async::Error;
use weft_core::common::tables::{TableFilter, TableName};
use weft_mysql::cascades::{self, Cascade};
use weft_mysql::checked_query::CheckedQuery;
use weft_mysql::collation::{self, CollationIds};
use weft_mysql::conn::Conn;
use weft_mysql::definition::create_table::forbids_overlaps;
use weft_mysql::definition::{
    Aspect, ColumnDefinition, Definitions, KeyDefinition, KeyPart, Reference, Scope, TableDefinition,
    TableStorage, transactional_engines,
};
use weft_mysql::foreign_keys::{as_parent, parent_key};
use weft_mysql::table_name_case::name_case;

use super::facts::{Collation, ColumnFacts, KeyColumnFacts, TableFacts, Unordered};
use super::name_index::NameIndex;

/// Schemas that are never replicated, as a list for `NOT IN`.
const INTERNAL: &str = "('mysql', 'information_schema', 'performance_schema', 'sys', 'weft')";

const CHECKED: [Aspect; 4] = [Aspect::Columns, Aspect::UniqueKeys, Aspect::Triggers, Aspect::References];

/// Facts of the tables that one of `filters` chooses, by name.
pub(super) async fn read(conn: &mut Conn, filters: &[TableFilter]) -> Result<Vec<TableFacts>, Error> {
    let chosen = chosen(conn, filters).await?;
    if chosen.is_empty() {
        return Ok(Vec::new());
    }
    let transactional = transactional_engines(conn).await?;
    let ids = collation::read(conn).await?;
    let case = name_case(conn).await?;
    let all = Definitions::read(conn, Scope::All, &CHECKED).await?;
    let unseen = TableDefinition::default();
    let mut tables = Vec::with_capacity(chosen.len());
    for (name, TableStorage { engine, is_versioned }) in &chosen {
        let table = all.get(name).unwrap_or(&unseen);
        let forbids_overlaps = forbids_overlaps(conn, name, key_types(table).into_iter()).await?;
        let keys = if table.references.is_empty() {
            Vec::new()
        } else {
            cascades::all_of_table(conn, name, case).await?
        };
        let (cascade_keys, restricting): (Vec<_>, Vec<_>) = keys.into_iter().partition(|key| key.acts());
        let mut period = table.columns.iter().filter(|column| column.period.is_some());
        let among_chosen = table.references.iter().filter(|key| chosen.contains_key(&key.parent));
        tables.push(TableFacts {
            name: name.clone(),
            engine: engine.clone(),
            transactional: transactional.contains(engine),
            is_versioned: *is_versioned,
            versioned_by_transaction: period.any(|column| column.column_type.starts_with("bigint")),
            forbids_overlaps,
            columns: table.data_columns().map(column).collect(),
            keys: key_columns(table, &ids),
            triggers: table.triggers.clone(),
            cascades: Cascade::all_of(&cascade_keys),
            cascade_keys,
            restricting_keys: Some(restricting),
            unordered: among_chosen.filter_map(|key| unordered(table, key, all.get(&key.parent)?)).collect(),
        });
    }
    Ok(tables)
}

/// Adds the triggers that only the account of this session sees. Servers hide them from an account that can only read a table.
pub(super) async fn add_hidden(conn: &mut Conn, tables: &mut [TableFacts]) -> Result<(), Error> {
    let all = Definitions::read(conn, Scope::All, &[Aspect::Triggers]).await?;
    for table in tables {
        let Some(seen) = all.get(&table.name) else { continue };
        if table.triggers.is_empty() {
            table.triggers.clone_from(&seen.triggers);
        }
    }
    Ok(())
}

/// Returns the sequences that one of `filters` selects, sorted by name.
pub(super) async fn sequences(conn: &mut Conn, filters: &[TableFilter]) -> Result<Vec<TableName>, Error> {
    let query = format!(
        "SELECT table_schema, table_name FROM information_schema.tables \
         WHERE table_type = 'SEQUENCE' AND table_schema NOT IN {INTERNAL} ORDER BY table_schema, table_name"
    );
    let rows: Vec<(String, String)> = conn.query(query).await?;
    let names = rows.into_iter().map(|(schema, name)| TableName::new(schema, name));
    let case = name_case(conn).await?;
    let filters = Vec::from_iter(filters.iter().map(|filter| case.filter(filter.clone())));
    Ok(names.filter(|name| filters.iter().any(|filter| filter.chooses(&case.name(name.clone())))).collect())
}

async fn chosen(
    conn: &mut Conn,
    filters: &[TableFilter],
) -> Result<BTreeMap<TableName, TableStorage>, Error> {
    let all = Definitions::read(conn, Scope::All, &[Aspect::Storage]).await?;
    let case = name_case(conn).await?;
    let tables = Vec::from_iter(all.base_tables());
    let index = NameIndex::of(tables.iter().map(|(name, _)| *name));
    let chosen = filters.iter().map(|filter| case.filter(filter.clone())).flat_map(|filter| {
        let candidates = index.candidates(&filter).into_iter().map(|at| tables[at]);
        candidates.filter(move |(name, _)| filter.chooses(&case.name((*name).clone())))
    });
    Ok(chosen.map(|(name, storage)| (name.clone(), storage.clone())).collect())
}

fn column(column: &ColumnDefinition) -> ColumnFacts {
    let ColumnDefinition { name, column_type, collation, nullable, auto_increment, generated, .. } =
        column.clone();
    ColumnFacts { name, column_type, collation, nullable, auto_increment, generated }
}

/// A key's parts with their columns; None: an expression. Without the end of a versioned table's period, which is in
/// all of its keys.
fn parts<'a>(
    table: &'a TableDefinition,
    key: &'a KeyDefinition,
) -> impl Iterator<Item = (&'a KeyPart, Option<&'a ColumnDefinition>)> {
    key.parts.iter().filter_map(|part| match &part.column {
        Some(name) => Some((part, Some(table.data_column(name)?))),
        None => Some((part, None)),
    })
}

fn key_columns(table: &TableDefinition, ids: &CollationIds) -> Vec<KeyColumnFacts> {
    let numbered = |name: String| Collation { id: ids.get(&name).copied().unwrap_or(0), name };
    let mut columns = Vec::new();
    for key in &table.unique_keys {
        columns.extend(parts(table, key).map(|(part, column)| KeyColumnFacts {
            key: key.name.clone(),
            column: part.column.clone().unwrap_or_default(),
            prefix: part.prefix.is_some() || column.is_none(),
            collation: column.and_then(|column| column.collation.clone()).map(numbered),
        }));
    }
    columns
}

/// The types of the columns of each unique key.
fn key_types(table: &TableDefinition) -> Vec<Vec<&str>> {
    let types = |key| parts(table, key).filter_map(|(_, column)| Some(&*column?.column_type)).collect();
    table.unique_keys.iter().map(types).collect()
}

/// Returns `None` if the child and the parent share a key, so that their changes can be ordered.
fn unordered(child: &TableDefinition, key: &Reference, parent: &TableDefinition) -> Option<Unordered> {
    let why = parent_key(key, &child.data_types(), &as_parent(parent)).err()?;
    Some(Unordered { constraint: key.name.clone(), parent: key.parent.clone(), why })
}
