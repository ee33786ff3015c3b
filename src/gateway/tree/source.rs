//! Finds the table and the shape of a path, and reads its rows.

use std::sync::Arc;

use weft_core::common::scn::Scn;
use weft_core::outputs::gateway::app::ExposedTable;
use weft_core::outputs::gateway::claims::Claims;
use weft_core::outputs::gateway::error::GatewayError;
use weft_core::outputs::gateway::row::ShapeRow;
use weft_core::outputs::gateway::shape::{Shape, ShapeRequest};
use weft_core::outputs::gateway::tree::ROWS_MAX;
use weft_core::outputs::gateway::tree::table::TreeTable;
use weft_core::outputs::gateway::tree::view::TreeSelection;
use weft_core::transport::filter::transform::parse::{ComparisonOperator, Expr, Literal};

use crate::gateway::problem::{GatewayProblem, ProblemCode};
use crate::gateway::state::GatewayApp;

/// A snapshot starts again if DDL or a change of membership overtakes it.
const SNAPSHOT_ATTEMPTS: usize = 3;

/// The shape that contains the rows of a selection.
pub(super) struct SelectedShape {
    pub shape: Arc<Shape>,
    pub table: TreeTable,
    /// Whether the shape has the selection's equalities.
    pub is_narrowed: bool,
}

/// The rows of a shape as of one position.
pub(super) struct SelectedRows {
    pub of: SelectedShape,
    pub rows: Vec<Arc<ShapeRow>>,
    pub position: Scn,
}

/// Finds a table by its name without the schema.
pub(super) fn exposed<'a>(app: &'a GatewayApp, name: &str) -> Result<&'a Arc<ExposedTable>, GatewayProblem> {
    let found = app.spec.tables.iter().find(|table| table.name.table == name);
    found.ok_or_else(|| GatewayProblem::new(ProblemCode::NotFound, "the application has no such table"))
}

pub(super) async fn table(app: &GatewayApp, name: &str) -> Result<TreeTable, GatewayProblem> {
    let spec = exposed(app, name)?.clone();
    Ok(TreeTable { layout: app.reads.layout(&spec.name).await?, spec })
}

pub(super) async fn shape(
    app: &GatewayApp,
    claims: &Claims,
    selection: &TreeSelection,
) -> Result<SelectedShape, GatewayProblem> {
    let table = table(app, &selection.path.table()?).await?;
    let equality = |(column, text): (usize, String)| {
        Expr::Compare(table.spec.columns[column].clone(), ComparisonOperator::Equal, Literal::Text(text))
    };
    let equalities: Vec<Expr> = selection.equalities(&table).into_iter().map(equality).collect();
    let filter = (!equalities.is_empty()).then_some(Expr::All(equalities));
    let mut request = ShapeRequest { table: table.spec.name.to_string(), columns: None, filter };
    let shape = match app.reads.shape(&request, claims).await {
        // The text does not fit the column, or the column cannot be compared. The view filters the rows itself.
        Err(GatewayError::Invalid(_)) if request.filter.is_some() => {
            request.filter = None;
            app.reads.shape(&request, claims).await?
        }
        other => other?,
    };
    let table = TreeTable { spec: table.spec, layout: shape.layout.clone() };
    Ok(SelectedShape { shape, table, is_narrowed: request.filter.is_some() })
}

pub(super) async fn rows(
    app: &GatewayApp,
    claims: &Claims,
    selection: &TreeSelection,
) -> Result<SelectedRows, GatewayProblem> {
    for _ in 0..SNAPSHOT_ATTEMPTS {
        let of = shape(app, claims, selection).await?;
        match app.reads.rows(&of.shape, claims, ROWS_MAX).await {
            Ok((rows, position)) => return Ok(SelectedRows { of, rows, position }),
            Err(GatewayError::Reset(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(GatewayProblem::new(ProblemCode::Unavailable, "the table keeps changing; try again"))
}
