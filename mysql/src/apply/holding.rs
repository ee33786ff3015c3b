//! Implements the `HoldingTarget` port, with which a direction holds tables and runs DDL. Its methods
//! delegate to the sibling modules.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::ports::holding::{HoldingTarget, StatementSession};
use weft_actors::ports::{Target, TargetError};
use weft_core::apply::hold::queue::{QueueId, QueueOrder};
use weft_core::apply::hold::regroup::Regroup;
use weft_core::apply::hold::ties::ForeignKeyGraph;
use weft_core::capture::ddl::origin::StatementId;
use weft_core::common::catalog::TableVersion;
use weft_core::common::scn::Scn;
use weft_core::common::tables::{NameCase, TableName};
use weft_core::common::time::Micros;
use weft_core::transport::delivery::Delivery;

use super::{
    ServerTarget, ddl_session, discards, foreign_key_graph, held_queues, removed_data, table_queries,
};

impl HoldingTarget for ServerTarget {
    fn held_queue(&self, line: QueueId) -> Arc<dyn Target> {
        Arc::new(ServerTarget::among(
            self.options().for_queue(Some(line)),
            self.servers.clone(),
            !self.finds_primary,
        ))
    }

    fn regroup(&self, regroup: Regroup) -> BoxFuture<'_, Result<(), TargetError>> {
        async move {
            // A held-table queue may have run DDL.
            self.cascades.expire();
            if let Some(epoch) = held_queues::regroup(&*self.at_primary().await?, regroup).await? {
                self.raised.store(epoch.0, Ordering::Relaxed);
            }
            Ok(())
        }
        .boxed()
    }

    fn add_order<'a>(
        &'a self,
        line: QueueId,
        order: &'a QueueOrder,
        skips: Option<(Scn, &'a str)>,
    ) -> BoxFuture<'a, Result<(), TargetError>> {
        async move { held_queues::add_order(&*self.at_primary().await?, (line, order), skips).await }.boxed()
    }

    fn record_discards<'a>(
        &'a self,
        deliveries: &'a [Arc<Delivery>],
    ) -> BoxFuture<'a, Result<u64, TargetError>> {
        async move { discards::record(&*self.at_primary().await?, deliveries).await }.boxed()
    }

    fn foreign_keys(&self, schemas: BTreeSet<String>) -> BoxFuture<'_, Result<ForeignKeyGraph, TargetError>> {
        async move { foreign_key_graph::read(&*self.at_primary().await?, schemas).await }.boxed()
    }

    fn count<'a>(
        &'a self,
        table: &'a TableName,
        most: u64,
    ) -> BoxFuture<'a, Result<Option<u64>, TargetError>> {
        async move { removed_data::count(&*self.at_primary().await?, table, most).await }.boxed()
    }

    fn definition<'a>(
        &'a self,
        table: &'a TableName,
    ) -> BoxFuture<'a, Result<Option<TableVersion>, TargetError>> {
        async move { table_queries::definition(&*self.at_primary().await?, table).await }.boxed()
    }

    fn lacks_primary_key<'a>(&'a self, table: &'a TableName) -> BoxFuture<'a, Result<bool, TargetError>> {
        async move { table_queries::lacks_primary_key(&*self.at_primary().await?, table).await }.boxed()
    }

    fn name_case(&self) -> BoxFuture<'_, Result<NameCase, TargetError>> {
        async move { table_queries::name_case(&*self.at_primary().await?).await }.boxed()
    }

    fn accounted(&self, ids: Vec<StatementId>) -> BoxFuture<'_, Result<BTreeSet<StatementId>, TargetError>> {
        async move { table_queries::accounted(&*self.at_primary().await?, &ids).await }.boxed()
    }

    fn is_created_since<'a>(
        &'a self,
        table: &'a TableName,
        since: Micros,
    ) -> BoxFuture<'a, Result<Option<bool>, TargetError>> {
        async move { table_queries::is_created_since(&*self.at_primary().await?, table, since).await }.boxed()
    }

    fn statements<'a>(
        &'a self,
        table: &'a TableName,
    ) -> BoxFuture<'a, Result<Option<Box<dyn StatementSession>>, TargetError>> {
        async move {
            let session = ddl_session::open(self.at_primary().await?, table).await?;
            Ok(session.map(|session| Box::new(session) as Box<dyn StatementSession>))
        }
        .boxed()
    }
}
