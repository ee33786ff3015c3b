//! Turns writes to paths into changes of rows. Hashes, increments and members of JSON columns depend on a row's
//! current values, so each change is computed while its row is locked.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use serde_json::{Map, Value};

use super::error::TreeError;
use super::new_value::{NewValue, PathWrites};
use super::path::{TreeKey, TreePath};
use super::table::TreeTable;
use super::value::TreeValue;
use crate::outputs::gateway::value::WireType;
use crate::outputs::gateway::write::{ClientValue, Edited, RowEdit, RowValues, WriteError, WriteTable};

/// The keys of a path that name the table and the row.
const ROW_DEPTH: usize = 2;

/// Groups writes by the name of their table and the key of their row. The groups are sorted, so that concurrent
/// updates lock their rows in the same order.
///
/// # Errors
/// A write would replace the root or a table.
pub fn group_by_row(writes: PathWrites) -> Result<BTreeMap<(String, TreeKey), PathWrites>, TreeError> {
    let mut groups: BTreeMap<_, PathWrites> = BTreeMap::new();
    for (path, value) in writes {
        let table = path.table()?;
        let key =
            path.keys().get(1).ok_or(TreeError::Unsupported("replacing a whole table; write its rows"))?;
        groups.entry((table, key.clone())).or_default().push((path, value));
    }
    Ok(groups)
}

/// The writes of one request to one row.
#[derive(Debug)]
pub struct RowWrites {
    table: TreeTable,
    primary_key: Vec<String>,
    writes: PathWrites,
    /// The hash that the path of the only write must have.
    hash: Option<String>,
    /// The values of the latest attempt.
    resolved: Mutex<Vec<(TreePath, TreeValue)>>,
}

/// A value to put at a path below a row or a column.
type Placed<'a> = (&'a [TreeKey], &'a TreeValue);

impl RowWrites {
    /// Takes one group of [`group_by_row`].
    pub fn new(
        table: TreeTable,
        key: &TreeKey,
        writes: PathWrites,
        hash: Option<String>,
    ) -> Result<RowWrites, TreeError> {
        let primary_key = table.primary_key(key).ok_or_else(|| TreeError::ImpossibleKey {
            table: table.spec.name.table.to_string(),
            key: key.as_str().to_owned(),
        })?;
        Ok(RowWrites { table, primary_key, writes, hash, resolved: Mutex::default() })
    }

    /// Returns the row's primary key.
    pub fn key(&self) -> RowValues {
        let parts = self.table.key_columns().zip(&self.primary_key);
        parts.map(|(column, text)| (self.name(column), ClientValue::Text(text.clone()))).collect()
    }

    /// Returns the values that were written, with their increments resolved.
    pub fn take_resolved(&self) -> Vec<(TreePath, TreeValue)> {
        std::mem::take(&mut *self.resolved.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Computes the change of a row that has these texts, or that is absent.
    pub fn change(&self, row: Option<&[Option<String>]>) -> Result<Edited, WriteError> {
        let text_of = |column: usize| row.and_then(|row| row[column].as_deref());
        let current = self.table.value_at(text_of, &[]);
        let at = |path: &TreePath| current.at(&path.keys()[ROW_DEPTH..]);
        if self.hash.as_ref().is_some_and(|hash| self.writes.iter().any(|(path, _)| at(path).hash() != *hash))
        {
            return Err(WriteError::Stale { row: None });
        }
        let resolve =
            |(path, value): &(TreePath, NewValue)| value.resolve(at(path)).map(|new| (path.clone(), new));
        let resolved: Vec<(TreePath, TreeValue)> =
            self.writes.iter().map(resolve).collect::<Result<_, _>>()?;
        let placed: Vec<Placed> =
            resolved.iter().map(|(path, value)| (&path.keys()[ROW_DEPTH..], value)).collect();
        let edited = match (row, placed.as_slice(), self.table.document_column()) {
            (None, _, _) if placed.iter().all(|(_, value)| value.is_absent()) => Edited::Keep,
            (Some(_), [([], TreeValue::Absent)], _) => Edited::Delete,
            (_, _, Some(document)) => {
                let value = self.column_after(document, text_of(document), &placed)?;
                Edited::Put(value.map(|value| (self.name(document), value)).into_iter().collect())
            }
            (_, [([], value)], None) => Edited::Put(self.replace_row(row, value)?),
            (_, _, None) => Edited::Put(self.update_columns(row, &placed)?),
        };
        *self.resolved.lock().unwrap_or_else(PoisonError::into_inner) = resolved;
        Ok(edited)
    }

    fn name(&self, column: usize) -> String {
        self.table.spec.columns[column].clone()
    }

    /// Writable columns that the new value omits get their defaults. One that is NULL stays so, because a client that
    /// writes back what it has read cannot include it.
    fn replace_row(&self, row: Option<&[Option<String>]>, value: &TreeValue) -> Result<RowValues, TreeError> {
        let TreeValue::Object(members) = value else { return Err(TreeError::RowIsNotObject) };
        let placed: Vec<Placed> =
            members.iter().map(|(key, member)| (std::slice::from_ref(key), member)).collect();
        let mut values = self.update_columns(row, &placed)?;
        let spec = &self.table.spec;
        for (column, (name, text)) in spec.columns.iter().zip(row.unwrap_or_default()).enumerate() {
            let is_writable =
                spec.write_columns.contains(name) && self.table.key_columns().all(|key| key != column);
            let is_omitted = !members.contains_key(&TreeKey::of_name(name));
            if is_writable && is_omitted && !self.table.column_value(column, text.as_deref()).is_absent() {
                values.push((name.clone(), ClientValue::Default));
            }
        }
        Ok(values)
    }

    /// Each path starts with a column.
    fn update_columns(
        &self,
        row: Option<&[Option<String>]>,
        placed: &[Placed],
    ) -> Result<RowValues, TreeError> {
        let mut by_column: BTreeMap<usize, Vec<Placed>> = BTreeMap::new();
        for (keys, value) in placed {
            let (name, inside) = keys.split_first().ok_or(TreeError::OverlappingPaths)?;
            let column = self.table.column(name).ok_or_else(|| TreeError::UnknownColumn {
                table: self.table.spec.name.table.to_string(),
                column: name.as_str().to_owned(),
            })?;
            by_column.entry(column).or_default().push((inside, *value));
        }
        let mut values = RowValues::new();
        for (column, placed) in by_column {
            let key_part = self.table.key_columns().zip(&self.primary_key).find(|(key, _)| *key == column);
            let text = key_part.map(|(_, text)| text).or_else(|| row?[column].as_ref());
            match self.column_after(column, text.map(String::as_str), &placed)? {
                Some(_) if key_part.is_some() => return Err(TreeError::KeyMismatch(self.name(column))),
                Some(value) => values.push((self.name(column), value)),
                // A new row must get NULL, and not the column's default.
                None if row.is_none() && key_part.is_none() => {
                    values.push((self.name(column), ClientValue::Null))
                }
                None => {}
            }
        }
        Ok(values)
    }

    /// Returns a column's new value, or `None` if the tree would show no difference. What the tree cannot show, such as
    /// an empty array, is therefore kept when a client writes back what it has read.
    fn column_after(
        &self,
        column: usize,
        text: Option<&str>,
        placed: &[Placed],
    ) -> Result<Option<ClientValue>, TreeError> {
        let current = self.table.column_value(column, text);
        let changes: Vec<&Placed> =
            placed.iter().filter(|(keys, value)| current.at(keys) != *value).collect();
        let wrong = |expected| TreeError::WrongType { column: self.name(column), expected };
        match changes.as_slice() {
            [] => Ok(None),
            [([], value)] => self.table.client_value(column, value).map(Some),
            _ if self.table.wire_type(column) != WireType::Json => Err(wrong("a value without members")),
            _ => {
                let stored = serde_json::from_str(text.unwrap_or("null"));
                let mut document: Value = stored.map_err(|_| wrong("a whole new document"))?;
                for (keys, value) in &changes {
                    put(&mut document, keys, value.to_document()?)?;
                }
                Ok(Some(ClientValue::Text(document.to_string())))
            }
        }
    }
}

/// Sets or removes one member of a stored document, and leaves the others as they are.
fn put(document: &mut Value, keys: &[TreeKey], value: Value) -> Result<(), TreeError> {
    let Some((key, inside)) = keys.split_first() else {
        *document = value;
        return Ok(());
    };
    if let (Value::Array(elements), Some(index)) = (&mut *document, key.index())
        && index <= elements.len()
    {
        if index == elements.len() {
            elements.push(Value::Null);
        }
        put(&mut elements[index], inside, value)?;
        if index + 1 == elements.len() && elements[index].is_null() {
            elements.pop();
        }
        return Ok(());
    }
    let mut members = match document.take() {
        Value::Object(members) => members,
        Value::Array(elements) => {
            elements.into_iter().enumerate().map(|(index, element)| (index.to_string(), element)).collect()
        }
        _ => Map::new(),
    };
    let name = key.name()?;
    let mut member = members.remove(&name).unwrap_or_default();
    put(&mut member, inside, value)?;
    if !member.is_null() {
        members.insert(name, member);
    }
    *document = Value::Object(members);
    Ok(())
}

impl RowEdit for RowWrites {
    fn edit(&self, table: &WriteTable, current: Option<&[Option<String>]>) -> Result<Edited, WriteError> {
        // DDL has changed the table since the writes were checked.
        if table.layout.types != self.table.layout.types {
            return Err(WriteError::Unavailable);
        }
        self.change(current)
    }
}

impl From<TreeError> for WriteError {
    fn from(error: TreeError) -> WriteError {
        WriteError::Invalid(error.to_string())
    }
}
