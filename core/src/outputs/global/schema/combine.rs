//! Computes the definition of a merged table from those of its shards. What lets the table accept more rows happens
//! as soon as one shard has it, and everything else when all shards have it.

use super::column::{ColumnId, ColumnSpec};
use super::initial::AddedValue;
use super::table::{IndexKind, IndexSpec, TableSpec};
use crate::common::catalog::is_same_column;

/// The definition that follows `merged`. `altered` is a shard's definition before and after the latest statement.
pub(super) fn next(
    merged: &TableSpec,
    shards: &[&TableSpec],
    altered: Option<(&TableSpec, &TableSpec)>,
) -> TableSpec {
    let Some(first) = shards.first() else { return merged.clone() };
    let has_one_key = shards.iter().all(|shard| shard.primary_key() == first.primary_key());
    // A shard with another primary key has no influence until all have that key.
    let has_say = |shard: &TableSpec| has_one_key || shard.primary_key() == merged.primary_key();
    let speaking: Vec<&TableSpec> = shards.iter().copied().filter(|shard| has_say(shard)).collect();
    let mut next = merged.clone();
    for column in &merged.columns {
        if shards.iter().all(|shard| shard.column(column.id).is_none()) {
            next.drop_column(column.id);
        }
    }
    for column in &mut next.columns {
        *column = next_column(column, shards, &speaking);
    }
    rename_columns(&mut next, shards);
    speaking.iter().for_each(|shard| add_columns(&mut next, shard, shards));
    let order = |table: &TableSpec| Vec::from_iter(table.columns.iter().map(|column| column.id));
    let wanted = order(first);
    if next.columns.len() == wanted.len() && shards.iter().all(|shard| order(shard) == wanted) {
        next.columns.sort_by_key(|column| wanted.iter().position(|id| *id == column.id));
    }
    update_indexes(&mut next, shards, altered.filter(|(_, after)| has_say(after)), has_one_key);
    next
}

/// The column at the first shard, if all shards have it and `are_alike` holds for each of them.
fn agreed<'a>(
    id: ColumnId,
    shards: &[&'a TableSpec],
    are_alike: impl Fn(&ColumnSpec, &ColumnSpec) -> bool,
) -> Option<&'a ColumnSpec> {
    let first = shards.first()?.column(id)?;
    shards
        .iter()
        .all(|shard| shard.column(id).is_some_and(|column| are_alike(first, column)))
        .then_some(first)
}

/// The next definition of a merged column, under its old name.
fn next_column(merged: &ColumnSpec, shards: &[&TableSpec], speaking: &[&TableSpec]) -> ColumnSpec {
    let renamed = |column: &ColumnSpec| ColumnSpec {
        name: merged.name.clone(),
        added: merged.added.clone(),
        ..column.clone()
    };
    if let Some(common) = agreed(merged.id, shards, ColumnSpec::is_defined_like) {
        return if common.is_defined_like(merged) { merged.clone() } else { renamed(common) };
    } else if let Some(common) = agreed(merged.id, shards, ColumnSpec::stores_like) {
        return if common.stores_like(merged) { merged.clone() } else { renamed(common) };
    }
    let mut wide = merged.clone();
    for column in speaking.iter().filter_map(|shard| shard.column(merged.id)) {
        let nullable = wide.nullable || column.nullable;
        if column.holds(&wide) && (!wide.holds(column) || column.nullable && !wide.nullable) {
            wide = ColumnSpec { nullable, ..renamed(column) };
        } else if wide.holds(column) {
            wide.nullable = nullable;
        }
    }
    wide
}

/// Gives each column the name that it has at all shards, unless a column that keeps its name has that one.
fn rename_columns(next: &mut TableSpec, shards: &[&TableSpec]) {
    let new_name =
        |column: &ColumnSpec| agreed(column.id, shards, |a, b| a.name == b.name).map(|one| one.name.clone());
    let mut names: Vec<Option<String>> = next.columns.iter().map(new_name).collect();
    loop {
        let is_taken = |name: &String| {
            next.columns
                .iter()
                .zip(&names)
                .any(|(column, new)| new.is_none() && is_same_column(&column.name, name))
        };
        let Some(at) = names.iter().position(|name| name.as_ref().is_some_and(is_taken)) else { break };
        names[at] = None;
    }
    for (column, name) in next.columns.iter_mut().zip(names) {
        if let Some(name) = name {
            column.name = name;
        }
    }
}

fn add_columns(next: &mut TableSpec, shard: &TableSpec, shards: &[&TableSpec]) {
    let mut at = 0;
    for (number, column) in shard.columns.iter().enumerate() {
        if let Some(known) = next.columns.iter().position(|known| known.id == column.id) {
            at = known + 1;
            continue;
        }
        let is_everywhere = agreed(column.id, shards, ColumnSpec::stores_like).is_some();
        if next.named(&column.name).is_none() && (is_everywhere || column.added != AddedValue::Unknown) {
            let is_last = shard.columns[number..].iter().all(|later| next.column(later.id).is_none());
            at = if is_last { next.columns.len() } else { at };
            next.columns.insert(at, column.clone());
            at += 1;
        }
    }
}

fn update_indexes(
    next: &mut TableSpec,
    shards: &[&TableSpec],
    altered: Option<(&TableSpec, &TableSpec)>,
    has_one_key: bool,
) {
    let is_everywhere = |index: &IndexSpec| shards.iter().all(|shard| shard.has_index_like(index));
    let was_dropped = |index: &IndexSpec| {
        altered
            .is_some_and(|(before, after)| before.indexes.contains(index) && !after.indexes.contains(index))
    };
    next.indexes.retain(|index| match index.kind {
        IndexKind::Primary => !has_one_key || is_everywhere(index),
        IndexKind::Unique => is_everywhere(index) && !was_dropped(index),
        _ => shards.iter().any(|shard| shard.has_index_like(index)) && !was_dropped(index),
    });
    let (before, shard) = altered.unwrap_or((shards[0], shards[0]));
    for index in &shard.indexes {
        let is_due = is_everywhere(index) || !index.is_unique() && !before.indexes.contains(index);
        // The length of a key, and whether it needs a prefix, depend on the types of its columns.
        let fits = |id| next.column(id).zip(shard.column(id)).is_some_and(|(a, b)| a.encodes_like(b));
        let is_new = !next.has_index_like(index) && !next.has_index_named(&index.name);
        if is_due && is_new && index.columns().all(fits) {
            next.indexes.push(index.clone());
        }
    }
}
