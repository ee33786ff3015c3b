//! Plans what is copied besides the tables of an order: stored objects, and tables that the target turns out to lack.

use futures::FutureExt;
use weft_actors::copier::report::{CopyState, DirectionCopy};
use weft_actors::copier::sites::{CopyRequest, DirectionRequest, TableQuestion};
use weft_actors::node::fill::CopyError;
use weft_core::apply::copy::job::TableJob;
use weft_core::common::tables::{TableFilter, TableName};

use super::{CopyPlanner, PlannedJob};

impl CopyPlanner<'_> {
    /// One job for each schema of the channel, if it has `stored_objects = true`.
    pub(super) async fn object_jobs(self) -> Result<Vec<PlannedJob>, CopyError> {
        if !self.route.channel.stored_objects {
            return Ok(Vec::new());
        }
        let schemas: Vec<String> = self.look(&self.route.direction.from, TableQuestion::Schemas).await?;
        let planned = |schema: &String| PlannedJob {
            job: TableJob::of_stored_objects(schema),
            refused: None,
            target_rows: 0,
            deletes: Vec::new(),
        };
        Ok(schemas.iter().map(planned).collect())
    }

    /// Orders the copies of those tables that only the source has, and that have no unfinished copy. Returns the target's
    /// names of the tables that are about to be created.
    ///
    /// # Errors
    /// An instance cannot be asked.
    pub async fn order_missing(self, mut tables: Vec<TableName>) -> Result<Vec<TableName>, CopyError> {
        let direction = self.route.name();
        let copies: Vec<DirectionCopy> = self.sites.ask(&direction.to, CopyRequest::List).await?;
        let own =
            copies.iter().filter(|copy| copy.channel == direction.channel && copy.from == direction.from);
        let unfinished = own.flat_map(|copy| &copy.tables).filter(|table| table.state != CopyState::Done);
        let unfinished: Vec<&String> = unfinished.map(|table| &table.table).collect();
        tables.retain(|table| !unfinished.contains(&&table.to_string()));
        // The helper table of an online schema change may have the rows of a table that the channel excludes.
        if tables.iter().any(|table| table.table.starts_with('_')) {
            let helpers = self.source_tables(TableFilter::default()).await?.helpers;
            tables.retain(|table| !helpers.contains(table));
        }
        if tables.is_empty() {
            return Ok(tables);
        }
        let planned = self.followed(self.of_missing(&tables).boxed()).await?;
        let created =
            planned.iter().filter(|one| one.refused.is_none()).map(|one| one.job.into.clone()).collect();
        let jobs: Vec<TableJob> = planned.into_iter().map(|one| one.job).collect();
        for job in &jobs {
            tracing::info!(%direction, table = %job.table, "the target lacks a table of the channel, so it is copied");
        }
        if !jobs.is_empty() {
            self.sites.ask_direction::<()>(&direction, DirectionRequest::Order(jobs)).await?;
        }
        Ok(created)
    }

    async fn of_missing(self, tables: &[TableName]) -> Result<Vec<PlannedJob>, CopyError> {
        let pairs = self.inspect(tables).await?;
        let missing = pairs.iter().filter(|pair| pair.target.is_none()).map(|pair| {
            let mut terms = self.route.terms(&pair.table);
            // The target's ledger may know rows of a table that it has lost.
            terms.is_shared |= self.route.channel.is_two_way();
            self.job(pair, terms)
        });
        Ok(missing.collect())
    }
}
