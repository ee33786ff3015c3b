//! What both ways of writing rows take.

use std::sync::Arc;

use weft_core::catalog::TableVersion;
use weft_core::sink::step::RowWrite;

/// Rows that follow each other, of one version of one table, written in one way.
pub(super) struct RowGroup<'a> {
    pub table: Arc<TableVersion>,
    pub rows: &'a [RowWrite],
    /// The target's table has generated columns.
    pub has_generated: bool,
}
