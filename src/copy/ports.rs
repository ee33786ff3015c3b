//! Implements the [copier's ports](weft_actors::copier::ports) with the configuration, the planner and the served instance.

use futures::{FutureExt, TryFutureExt};
use weft_actors::copier::ports::{CopyFuture, CopyPlans, CopySession, CopyTarget, CopyTopology};
use weft_core::apply::copy::chunk::ChunkSize;
use weft_core::apply::copy::job::{CopyConditions, TableJob};
use weft_core::apply::copy::moves::TableMoves;
use weft_core::apply::copy::pair::TablePair;
use weft_core::common::instance::DirectionName;
use weft_core::common::scn::Scn;
use weft_core::common::tables::{TableFilter, TableName};
use weft_core::transport::filter::transform::Transforms;

use super::instance::ServedInstance;
use super::plan::CopyPlanner;
use super::route::CopyRoute;

impl CopyTopology for CopyRoute<'_> {
    fn name(&self) -> DirectionName {
        CopyRoute::name(*self)
    }

    fn channel_directions(&self) -> Vec<DirectionName> {
        self.channel
            .directions
            .iter()
            .map(|direction| CopyRoute::name(CopyRoute { direction, ..*self }))
            .collect()
    }

    fn is_two_way(&self) -> bool {
        self.channel.is_two_way()
    }

    fn start_contents(&self) -> Option<TableFilter> {
        self.channel.copies.then(|| self.contents())
    }

    fn chunk_size(&self, packet_bytes: u64) -> ChunkSize {
        ChunkSize::within(self.channel.limit, self.channel.batch_rows_max.into(), packet_bytes)
    }

    fn transforms(&self) -> Transforms {
        self.channel.transforms(self.direction)
    }

    fn carries(&self, table: &TableName) -> bool {
        CopyRoute::carries(*self, table)
    }

    fn target_of(&self, table: &TableName) -> TableName {
        CopyRoute::target_of(*self, table)
    }

    fn is_called(&self, table: &TableName, name: &str) -> bool {
        CopyRoute::is_called(*self, table, name)
    }

    fn terms(&self, table: &TableName) -> CopyConditions {
        CopyRoute::terms(*self, table)
    }

    fn is_only_way(&self, table: &TableName) -> bool {
        CopyRoute::is_only_way(*self, table)
    }

    fn upstream(&self, table: &TableName) -> Vec<DirectionName> {
        CopyRoute::upstream(*self, table)
    }

    fn downstream(&self, table: &TableName) -> Vec<Box<dyn CopyTopology + '_>> {
        let routes = CopyRoute::downstream(*self, table).into_iter();
        routes.map(|route| Box::new(route) as Box<dyn CopyTopology + '_>).collect()
    }
}

impl CopyTarget for ServedInstance<'_> {
    fn open_session(&self) -> CopyFuture<'_, Box<dyn CopySession>> {
        self.open().map_ok(|session| Box::new(session) as Box<dyn CopySession>).boxed()
    }
}

impl CopyPlans for CopyPlanner<'_> {
    fn plan_start(&self, planned: TableFilter) -> CopyFuture<'_, Vec<TableJob>> {
        async move {
            let jobs = self.followed(self.of_start(planned).boxed()).await?;
            Ok(jobs.into_iter().map(|planned| planned.job).collect())
        }
        .boxed()
    }

    fn inspect<'a>(&'a self, tables: &'a [TableName]) -> CopyFuture<'a, Vec<TablePair>> {
        CopyPlanner::inspect(*self, tables).boxed()
    }

    fn moves(&self, after: Option<Scn>) -> CopyFuture<'_, Option<TableMoves>> {
        CopyPlanner::moves(*self, after).boxed()
    }
}
