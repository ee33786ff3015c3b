//! The result of one user's membership subquery. It is an internal shape, which a snapshot fills and the window's
//! changes keep current.

use std::sync::Arc;

use hashbrown::HashMap;

use super::claims::Claims;
use super::error::GatewayError;
use super::layout::TableLayout;
use super::merge::RowDelta;
use super::row::ShapeRow;
use super::rule::{MEMBER_VALUES_MAX, MemberValues, bind_subquery, too_many_values};
use super::shape::{Shape, ShapeRequest};
use crate::common::scn::Scn;
use crate::outputs::feed::change::RowOperation;
use crate::transport::filter::transform::parse::Subquery;

/// The most rows that a subquery may select. Several of them may have the same value.
pub const MEMBER_ROWS_MAX: usize = 10 * MEMBER_VALUES_MAX;

#[derive(Debug)]
pub struct MemberRows {
    pub shape: Arc<Shape>,
    /// The rows are those at this position.
    pub position: Scn,
    column: usize,
    /// The selected column, by the row's key.
    rows: HashMap<String, Option<String>>,
}

/// The shape of a subquery's rows. `layout` is that of the membership table.
///
/// # Errors
/// A claim is missing or has the wrong type.
pub fn member_shape(
    subquery: &Subquery,
    layout: Arc<TableLayout>,
    claims: &Claims,
) -> Result<Shape, GatewayError> {
    let condition = Arc::new(bind_subquery(subquery, &layout.version, claims)?);
    Shape::new(layout, &ShapeRequest::default(), condition, Vec::new())
}

impl MemberRows {
    /// Starts from a whole snapshot of the subquery's [shape](member_shape).
    pub fn new(subquery: &Subquery, shape: Arc<Shape>, rows: &[Arc<ShapeRow>], position: Scn) -> MemberRows {
        let column = shape
            .layout
            .version
            .column(&subquery.column)
            .expect("a layout has the columns of its subqueries");
        let rows =
            rows.iter().map(|row| (row.key().to_owned(), row.text(column).map(str::to_owned))).collect();
        MemberRows { shape, position, column, rows }
    }

    /// Applies the changes up to a later position.
    pub fn advance(&mut self, changes: &[RowDelta], position: Scn) {
        for RowDelta { operation, row } in changes {
            match operation {
                RowOperation::Delete => self.rows.remove(row.key()),
                _ => self.rows.insert(row.key().to_owned(), row.text(self.column).map(str::to_owned)),
            };
        }
        self.position = position;
    }

    pub fn row_count(&self) -> usize {
        self.rows.len()
    }

    /// The distinct values.
    ///
    /// # Errors
    /// There are too many.
    pub fn values(&self) -> Result<MemberValues, GatewayError> {
        let mut values: MemberValues = self.rows.values().cloned().collect();
        values.sort_unstable();
        values.dedup();
        if values.len() > MEMBER_VALUES_MAX { Err(too_many_values()) } else { Ok(values) }
    }
}
