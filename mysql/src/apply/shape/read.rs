//! Reads the shapes of many tables at once from `information_schema`.

use std::collections::{BTreeMap, HashMap};
use std::mem::take;

use weft_actors::ports::ColumnFacts;
use weft_core::common::catalog::{Column, TableVersion};
use weft_core::common::tables::TableName;

use super::Shape;
use crate::collation::CollationCache;
use crate::conn::Conn;
use crate::definition::binlog_layout::{self, LoggedTable};
use crate::definition::create_table::DefinitionDigest;
use crate::definition::transactional_engines;

/// The shapes of locked tables, in any order, each found by its definition.
pub(super) async fn read(
    conn: &mut Conn,
    collations: &CollationCache,
    tables: &HashMap<DefinitionDigest, &TableName>,
) -> Result<Vec<Shape>, mysql_async::Error> {
    let mut schemas: BTreeMap<&str, Vec<(&TableName, DefinitionDigest)>> = BTreeMap::new();
    for (definition, table) in tables {
        schemas.entry(&table.schema).or_default().push((table, *definition));
    }
    let mut shapes = Vec::with_capacity(tables.len());
    let engines = transactional_engines(conn).await?;
    for (schema, tables) in schemas {
        let names: Vec<&str> = tables.iter().map(|(table, _)| table.table.as_str()).collect();
        let read = binlog_layout::read(conn, collations, schema, &names).await?;
        let shape = |((table, definition), read)| shape(table, definition, read, &engines);
        shapes.extend(tables.into_iter().zip(read).map(shape));
    }
    Ok(shapes)
}

/// The table as it is defined now, without taking its lock. None: it does not exist.
pub(in crate::apply) async fn present_table(
    conn: &mut Conn,
    table: &TableName,
) -> Result<Option<TableVersion>, mysql_async::Error> {
    let read =
        binlog_layout::read(conn, &CollationCache::default(), &table.schema, &[table.table.as_str()]).await?;
    Ok(read.into_iter().find(|read| !read.columns.is_empty()).map(|mut read| take_version(table, &mut read)))
}

fn take_version(name: &TableName, read: &mut LoggedTable) -> TableVersion {
    TableVersion {
        name: name.clone(),
        columns: take(&mut read.columns).into_iter().map(column).collect(),
        primary_key: take(&mut read.primary_key),
        unique_keys: take(&mut read.unique_keys),
        foreign_keys: Vec::new(),
        exact: true,
    }
}

fn shape(
    table: &TableName,
    definition: DefinitionDigest,
    mut read: LoggedTable,
    engines: &[String],
) -> Shape {
    let (is_transactional, table) = (engines.contains(&read.engine), take_version(table, &mut read));
    Shape {
        table,
        collations: read.collations,
        on_update_columns: read.on_update_columns,
        key_index: read.key_index,
        is_transactional,
        definition,
    }
}

fn column(facts: ColumnFacts) -> Column {
    let ColumnFacts { name, column_type, collation, nullable, default, generated } = facts;
    Column {
        name,
        type_code: 0,
        meta: 0,
        nullable,
        unsigned: column_type.contains("unsigned"),
        collation,
        column_type: Some(column_type),
        default,
        generated,
        labels: Vec::new(),
    }
}
