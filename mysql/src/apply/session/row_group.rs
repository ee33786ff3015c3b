//! The group of rows that is written at once, either as row events or as SQL.

use std::sync::Arc;

use weft_core::apply::applier::step::RowWrite;
use weft_core::common::catalog::TableVersion;

/// Consecutive rows with the same table version and the same kind of write.
pub(super) struct RowGroup<'a> {
    pub table: Arc<TableVersion>,
    pub rows: &'a [RowWrite],
    /// The target's table has generated columns.
    pub has_generated: bool,
}
