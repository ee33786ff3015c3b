//! Runs the writes of one request to the tree as a transaction.

use std::sync::Arc;

use weft_core::outputs::gateway::claims::Claims;
use weft_core::outputs::gateway::tree::edit::{RowWrites, group_by_row};
use weft_core::outputs::gateway::tree::new_value::PathWrites;
use weft_core::outputs::gateway::tree::path::TreePath;
use weft_core::outputs::gateway::tree::value::TreeValue;
use weft_core::outputs::gateway::write::{
    OPERATIONS_MAX, Operation, OperationKind, WriteError, WriteRequest,
};

use super::source;
use crate::gateway::problem::{GatewayProblem, ProblemCode};
use crate::gateway::state::GatewayApp;
use crate::gateway::write::problem;

/// The changes of rows that make up one request.
pub(super) struct TreeWrite {
    request: WriteRequest,
    rows: Vec<Arc<RowWrites>>,
}

impl TreeWrite {
    /// Checks the paths against the application's tables. With a `hash`, there is only one path.
    pub async fn prepare(
        app: &GatewayApp,
        claims: &Claims,
        writes: PathWrites,
        hash: Option<String>,
    ) -> Result<TreeWrite, GatewayProblem> {
        if claims.subject().is_none() {
            return Err(problem(WriteError::Unauthorized, &app.instance));
        }
        let groups = group_by_row(writes)?;
        if groups.len() > OPERATIONS_MAX {
            let detail = format!("an update may change at most {OPERATIONS_MAX} rows");
            return Err(GatewayProblem::new(ProblemCode::TooLarge, detail));
        }
        let (mut operations, mut rows) = (Vec::new(), Vec::new());
        for ((name, key), writes) in groups {
            let table = source::table(app, &name).await?;
            let full_name = table.spec.name.to_string();
            let row = Arc::new(RowWrites::new(table, &key, writes, hash.clone())?);
            operations.push(Operation {
                table: full_name,
                action: OperationKind::Edit { key: row.key(), edit: row.clone() },
            });
            rows.push(row);
        }
        Ok(TreeWrite { request: WriteRequest { numbered: None, operations }, rows })
    }

    /// Returns when the transaction is committed or refused.
    pub async fn commit(&self, app: &GatewayApp, claims: &Arc<Claims>) -> Result<(), GatewayProblem> {
        let outcome = match &app.writer {
            _ if self.rows.is_empty() => Ok(()),
            Some(writer) => writer.write(claims.clone(), self.request.clone()).await.map(drop),
            None => Err(WriteError::Forbidden("all tables of the application are read-only".to_owned())),
        };
        outcome.map_err(|error| match error {
            WriteError::Unknown => {
                let detail =
                    "the database did not confirm the commit, so the write may or may not have been applied";
                GatewayProblem::new(ProblemCode::Unavailable, detail)
            }
            other => problem(other, &app.instance),
        })
    }

    /// Returns the values that the committed transaction wrote.
    pub fn into_values(self) -> Vec<(TreePath, TreeValue)> {
        self.rows.iter().flat_map(|row| row.take_resolved()).collect()
    }
}
