//! Binds a transform to one version of the source's table. This checks the transform's column names and
//! masks, and derives the table that the target gets.

use std::sync::Arc;

use super::TableTransform;
use super::condition::{ConditionError, RowPredicate, find_column};
use super::mask::{Mask, MaskError, masked_column};
use crate::common::catalog::TableVersion;
use crate::common::tables::TableName;

/// Why a transform does not fit the source's table.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransformError {
    #[error("where = \"{text}\": {cause}")]
    Condition { text: String, cause: ConditionError },
    #[error("rename_columns: the table has no column {0}")]
    NoColumnToRename(String),
    #[error("rename_columns: two columns would be named {0}")]
    TwiceTheName(String),
    #[error("mask: the table has no column {0} (use the column's name at the target)")]
    NoColumnToMask(String),
    #[error("mask: column {0} cannot be masked, because it is in the primary key, which identifies the rows")]
    MaskedKey(String),
    #[error("mask: column {0} is in a unique key, and redact would make all its values equal")]
    RedactedUnique(String),
    #[error("mask: column {column}: {cause}")]
    Mask { column: String, cause: MaskError },
}

/// A transform that is bound to one version of the source's table.
#[derive(Debug, Clone)]
pub struct BoundTransform {
    /// The table as the target would have it. Masked columns are strings without a declared type, so that
    /// their rows are never replayed as binlog events.
    pub target: Arc<TableVersion>,
    pub(super) condition: Option<RowPredicate>,
    /// Parallel to the columns.
    pub(super) masks: Vec<Option<Mask>>,
}

impl BoundTransform {
    /// # Errors
    /// The transform does not fit the table.
    pub fn new(transform: &TableTransform, source: &TableVersion) -> Result<BoundTransform, TransformError> {
        let condition = transform.condition.as_ref().map(|condition| {
            RowPredicate::new(&condition.expr, source)
                .map_err(|cause| TransformError::Condition { text: condition.text.clone(), cause })
        });
        if let Some(name) = transform.rename_columns.keys().find(|name| find_column(source, name).is_none()) {
            return Err(TransformError::NoColumnToRename(name.clone()));
        }
        let mut target = source.clone();
        target.name = TableName::clone(transform.target());
        for column in &mut target.columns {
            column.name = transform.target_column(&column.name).to_owned();
        }
        for (at, column) in target.columns.iter().enumerate() {
            if find_column(&target, &column.name) != Some(at) {
                return Err(TransformError::TwiceTheName(column.name.clone()));
            }
        }
        let masks = masks(transform, &mut target)?;
        Ok(BoundTransform { target: Arc::new(target), condition: condition.transpose()?, masks })
    }
}

/// Returns the mask of each column, and gives the masked columns the type of masked values.
fn masks(transform: &TableTransform, target: &mut TableVersion) -> Result<Vec<Option<Mask>>, TransformError> {
    let mut masks = vec![None; target.columns.len()];
    for (name, mask) in &transform.masks {
        let at = find_column(target, name).ok_or_else(|| TransformError::NoColumnToMask(name.clone()))?;
        let name = target.columns[at].name.clone();
        let among = |key: &[u16]| key.iter().any(|column| usize::from(*column) == at);
        if among(&target.primary_key) {
            return Err(TransformError::MaskedKey(name));
        }
        if *mask == Mask::Redact && target.unique_keys.iter().any(|key| among(&key.columns)) {
            return Err(TransformError::RedactedUnique(name));
        }
        if let Err(cause) = mask.takes(&target.columns[at]) {
            return Err(TransformError::Mask { column: name, cause });
        }
        target.columns[at] = masked_column(&name);
        masks[at] = Some(*mask);
    }
    Ok(masks)
}
