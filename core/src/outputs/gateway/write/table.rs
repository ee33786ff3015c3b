//! Decides what one operation does to its row, and whether the user may do that.

use std::sync::Arc;

use super::value::BoundValue;
use super::{ClientValue, Edited, OperationKind, RowValues, StaleRow, WriteError, excerpt};
use crate::common::catalog::{Column, is_same_column};
use crate::outputs::gateway::app::ExposedTable;
use crate::outputs::gateway::layout::TableLayout;
use crate::outputs::gateway::value::row_hash;

/// A table to which clients write. Its columns are numbered as in the configuration.
#[derive(Debug, Clone)]
pub struct WriteTable {
    pub spec: Arc<ExposedTable>,
    pub layout: Arc<TableLayout>,
    /// The name of its AUTO_INCREMENT column.
    pub auto_increment: Option<String>,
}

/// A row that the transaction has locked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockedRow {
    /// The texts of the configured columns, as shapes send them.
    pub values: Vec<Option<String>>,
    pub is_readable: bool,
    pub is_writable: bool,
}

/// The statement to run for an operation. Columns are indexes into the configured ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RowPlan {
    Keep,
    Insert(Vec<(usize, BoundValue)>),
    Update(Vec<(usize, BoundValue)>),
    Delete,
}

impl WriteTable {
    /// The columns that clients may read.
    pub fn columns(&self) -> &[Column] {
        &self.layout.version.columns[..self.layout.exposed]
    }

    /// Returns the primary key of the operation's row. It is `None` if the server will generate it.
    ///
    /// # Errors
    /// The key is incomplete, or does not fit its columns.
    pub fn key(&self, action: &OperationKind) -> Result<Option<Vec<BoundValue>>, WriteError> {
        match action {
            OperationKind::Insert { values } => self.inserted_key(&self.bind(values)?, None),
            OperationKind::Update { key, .. }
            | OperationKind::Delete { key, .. }
            | OperationKind::Edit { key, .. } => {
                let bound = self.bind(key)?;
                let given =
                    self.layout.key().map(|at| given(&bound, at).cloned()).collect::<Option<Vec<_>>>();
                given
                    .filter(|given| given.len() == bound.len())
                    .map(Some)
                    .ok_or_else(|| self.incomplete_key())
            }
        }
    }

    /// Returns the primary key of a new row, or `None` if that takes an AUTO_INCREMENT value which is not known yet.
    ///
    /// # Errors
    /// Another part of the key is missing.
    pub fn inserted_key(
        &self,
        values: &[(usize, BoundValue)],
        generated: Option<u64>,
    ) -> Result<Option<Vec<BoundValue>>, WriteError> {
        let part = |at: usize| {
            let name = &self.spec.columns[at];
            let is_generated = self.auto_increment.as_ref().is_some_and(|own| is_same_column(own, name));
            match given(values, at) {
                None | Some(BoundValue::Int(0)) if is_generated => Ok(generated.map(BoundValue::UInt)),
                Some(value) => Ok(Some(value.clone())),
                None => Err(self.incomplete_key()),
            }
        };
        Ok(self.layout.key().map(part).collect::<Result<Vec<_>, _>>()?.into_iter().collect())
    }

    /// Decides what to do with the row that has the operation's key. The order of the checks keeps a user from learning
    /// anything about a hidden row, except that its key is taken.
    ///
    /// # Errors
    /// The operation is rejected.
    pub fn plan(&self, action: &OperationKind, row: Option<&LockedRow>) -> Result<RowPlan, WriteError> {
        let visible = row.filter(|row| row.is_readable);
        match action {
            OperationKind::Insert { values } => self.insert(values, row),
            OperationKind::Update { values, if_hash, .. } => {
                let row = self.target(visible, if_hash.as_deref())?;
                self.update(values, row)
            }
            OperationKind::Delete { if_hash, .. } => {
                self.target(visible, if_hash.as_deref()).map(|_| RowPlan::Delete)
            }
            OperationKind::Edit { key, edit } => {
                let visible =
                    visible.filter(|row| key.iter().all(|(name, value)| self.holds(row, name, value)));
                match (edit.edit(self, visible.map(|row| row.values.as_slice()))?, visible) {
                    (Edited::Keep, _) | (Edited::Delete, None) => Ok(RowPlan::Keep),
                    (Edited::Delete, Some(_)) => self.target(visible, None).map(|_| RowPlan::Delete),
                    (Edited::Put(values), Some(_)) => self.update(&values, self.target(visible, None)?),
                    (Edited::Put(mut values), None) => {
                        values.retain(|value| !key.contains(value) && value.1 != ClientValue::Default);
                        values.extend(key.iter().cloned());
                        self.insert(&values, row)
                    }
                }
            }
        }
    }

    /// Checks a row that was read back after it was written. Defaults, triggers and conversions have then had their effect.
    ///
    /// # Errors
    /// The write rule does not allow the new row, or the row is not found under its key.
    pub fn confirm(&self, row: Option<LockedRow>) -> Result<LockedRow, WriteError> {
        match row {
            Some(row) if row.is_writable => Ok(row),
            Some(_) => Err(self.forbidden()),
            None => {
                Err(WriteError::Invalid("the database would store the row under a different key".to_owned()))
            }
        }
    }

    /// The columns and texts of a row's primary key.
    pub fn key_texts(&self, row: &LockedRow) -> Vec<(String, String)> {
        let part = |at: usize| (self.spec.columns[at].clone(), row.values[at].clone().unwrap_or_default());
        self.layout.key().map(part).collect()
    }

    fn target<'a>(
        &self,
        visible: Option<&'a LockedRow>,
        if_hash: Option<&str>,
    ) -> Result<&'a LockedRow, WriteError> {
        let row = visible.ok_or(WriteError::NotFound)?;
        if !row.is_writable {
            return Err(self.forbidden());
        }
        let Some(expected) = if_hash else { return Ok(row) };
        let hash = row_hash(row.values.iter().map(Option::as_deref)).to_string();
        if hash == expected {
            return Ok(row);
        }
        let values = self.spec.columns.iter().cloned().zip(row.values.iter().cloned()).collect();
        Err(WriteError::Stale { row: Some(StaleRow { values, hash }) })
    }

    /// An existing row is refused here and not left to the server. A trigger could otherwise store the new row under
    /// another key, and the existing one would be read back in its place.
    fn insert(&self, values: &RowValues, existing: Option<&LockedRow>) -> Result<RowPlan, WriteError> {
        let bound = self.bind(values)?;
        bound.iter().try_for_each(|(at, _)| self.check_writable(*at))?;
        match existing {
            Some(_) => Err(WriteError::Constraint("a row with this key exists already".to_owned())),
            None => Ok(RowPlan::Insert(bound)),
        }
    }

    /// Values that equal the row's are left out, so a client may send back a whole row that it has read.
    fn update(&self, values: &RowValues, row: &LockedRow) -> Result<RowPlan, WriteError> {
        let bound = self.bind(values)?.into_iter().zip(values);
        let changed =
            bound.filter(|(_, (name, value))| !self.holds(row, name, value)).map(|(bound, _)| bound);
        let changed: Vec<(usize, BoundValue)> = changed.collect();
        for (at, _) in &changed {
            self.check_writable(*at)?;
            if self.layout.key().any(|key| key == *at) {
                let detail = "an update cannot change the primary key; delete the row and insert a new one";
                return Err(WriteError::Invalid(detail.to_owned()));
            }
        }
        Ok(if changed.is_empty() { RowPlan::Keep } else { RowPlan::Update(changed) })
    }

    fn holds(&self, row: &LockedRow, column: &str, value: &ClientValue) -> bool {
        self.position(column).is_some_and(|at| match (value, row.values[at].as_deref()) {
            (ClientValue::Null, None) => true,
            (ClientValue::Text(text), Some(own)) => text == own,
            (ClientValue::Bool(truth), Some(own)) => own.parse::<bool>() == Ok(*truth),
            _ => false,
        })
    }

    fn position(&self, column: &str) -> Option<usize> {
        self.spec.columns.iter().position(|own| is_same_column(own, column))
    }

    /// A hidden column gets the same error as one that does not exist.
    fn bind(&self, values: &RowValues) -> Result<Vec<(usize, BoundValue)>, WriteError> {
        let mut bound: Vec<(usize, BoundValue)> = Vec::with_capacity(values.len().min(self.layout.exposed));
        for (name, value) in values {
            let Some(at) = self.position(name) else {
                return Err(WriteError::Invalid(format!(
                    "table {} has no column {}",
                    self.spec.name,
                    excerpt(name)
                )));
            };
            if bound.iter().any(|(earlier, _)| *earlier == at) {
                return Err(WriteError::Invalid(format!("column {} is given twice", self.spec.columns[at])));
            }
            bound.push((at, BoundValue::of(&self.columns()[at], value)?));
        }
        Ok(bound)
    }

    fn check_writable(&self, at: usize) -> Result<(), WriteError> {
        let name = &self.spec.columns[at];
        if self.spec.write_columns.contains(name) {
            return Ok(());
        }
        Err(WriteError::Forbidden(format!("column {name} of table {} is read-only", self.spec.name)))
    }

    fn forbidden(&self) -> WriteError {
        WriteError::Forbidden(format!("the write rule of table {} does not allow this row", self.spec.name))
    }

    fn incomplete_key(&self) -> WriteError {
        let names = Vec::from_iter(self.layout.key().map(|at| self.spec.columns[at].as_str())).join(", ");
        WriteError::Invalid(format!(
            "the key of table {} must have exactly these columns: {names}",
            self.spec.name
        ))
    }
}

fn given(values: &[(usize, BoundValue)], column: usize) -> Option<&BoundValue> {
    let value = values.iter().find(|(at, _)| *at == column).map(|(_, value)| value);
    value.filter(|value| !matches!(value, BoundValue::Null | BoundValue::Default))
}
