//! Decides which stored objects belong to a channel: the triggers of its tables, and all other objects in the
//! schemas that it replicates completely.

use super::{ObjectKind, StoredObject};
use crate::capture::binlog::classify::ALL_TABLES;
use crate::capture::ddl::online_tools::TRIGGERS_BEGIN;
use crate::common::tables::{TableFilter, TableName, may_be_chosen, selects_whole_schema};

/// A filter with this pattern asks for stored objects too. It excludes a table that no filter ever chooses, so the layout of
/// the peer protocol and of `weft.copy` stays as it is. A source refuses a pull whose patterns are not its own, and so a
/// source that would not send the statements is noticed.
const WITH_OBJECTS: &str = "!weft.stored-objects";

pub fn with_objects(mut tables: TableFilter) -> TableFilter {
    tables.globs.push(WITH_OBJECTS.to_owned());
    tables
}

pub fn has_objects(tables: &TableFilter) -> bool {
    tables.globs.iter().any(|glob| glob == WITH_OBJECTS)
}

/// Whether the object belongs to a channel with these tables. `table` is the table of a trigger. If that is
/// unknown, any trigger that could belong counts.
pub fn carries(tables: &TableFilter, object: &StoredObject, table: Option<&TableName>) -> bool {
    let schema = &object.name.schema;
    match (object.kind, table) {
        (ObjectKind::Trigger, _) if object.name.table.starts_with(TRIGGERS_BEGIN) => false,
        (ObjectKind::Trigger, Some(table)) => tables.chooses(table),
        (ObjectKind::Trigger, None) => may_be_chosen(tables, &TableName::stored_objects_of(schema)),
        _ => selects_whole_schema(tables, schema),
    }
}

/// What to ask a server for, to get the channel's objects in this schema. `tables` are in the case of that server's names.
pub fn wanted_in(tables: &TableFilter, schema: &str) -> Vec<StoredObject> {
    let all = ObjectKind::ALL.map(|kind| StoredObject { kind, name: TableName::new(schema, ALL_TABLES) });
    all.into_iter().filter(|object| carries(tables, object, None)).collect()
}
