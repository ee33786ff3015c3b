//! A table of the schema history, as the HTTP API shows it.

use weft_core::capture::key::PRIMARY;
use weft_core::capture::schema_history::table_at::TableAt;

use crate::admin::instances::{ColumnView, ForeignKeyView, StatementView, TableView, UniqueKeyView};

pub(super) fn shown(one: &TableAt<'_>) -> TableView {
    let TableAt { table, seen, since } = one;
    let names = |columns: &[u16]| -> Vec<String> {
        columns.iter().filter_map(|at| Some(table.columns.get(usize::from(*at))?.name.clone())).collect()
    };
    let columns = table.columns.iter().map(|column| ColumnView {
        name: column.name.clone(),
        column_type: column.column_type.clone(),
        nullable: column.nullable,
        default: column.default.clone(),
        generated: column.generated,
    });
    let unique_keys =
        table.unique_keys.iter().filter(|key| key.server_name() != PRIMARY).map(|key| UniqueKeyView {
            name: key.server_name().to_owned(),
            columns: names(&Vec::from_iter(key.part_columns())),
        });
    let foreign_keys = table.foreign_keys.iter().map(|key| ForeignKeyView {
        columns: names(&key.columns),
        parent: key.parent.to_string(),
        parent_key: key.parent_key.clone(),
    });
    let since = since
        .iter()
        .map(|(scn, statement)| StatementView { scn: scn.to_string(), statement: (*statement).to_owned() });
    TableView {
        table: table.name.to_string(),
        seen: seen.to_string(),
        columns: columns.collect(),
        primary_key: names(&table.primary_key),
        unique_keys: unique_keys.collect(),
        foreign_keys: foreign_keys.collect(),
        exact: table.exact,
        since: since.collect(),
    }
}
