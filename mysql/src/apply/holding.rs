//! A target that holds tables and runs statements.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::ports::holding::{HoldingTarget, StatementSession};
use weft_actors::ports::{Target, TargetError};
use weft_core::delivery::Delivery;
use weft_core::hold::line::{LineId, LineOrder};
use weft_core::hold::regroup::Regroup;
use weft_core::hold::ties::ForeignKeyGraph;
use weft_core::scn::Scn;
use weft_core::tables::TableName;

use super::{ServerTarget, discards, lines, links, statements, taken};

impl HoldingTarget for ServerTarget {
    fn side(&self, line: LineId) -> Arc<dyn Target> {
        Arc::new(ServerTarget::among(
            self.options().of_line(Some(line)),
            self.servers.clone(),
            !self.finds_primary,
        ))
    }

    fn regroup(&self, regroup: Regroup) -> BoxFuture<'_, Result<(), TargetError>> {
        async move {
            if let Some(epoch) = lines::regroup(&*self.at_primary().await?, regroup).await? {
                self.raised.store(epoch.0, Ordering::Relaxed);
            }
            Ok(())
        }
        .boxed()
    }

    fn add_order<'a>(
        &'a self,
        line: LineId,
        order: &'a LineOrder,
        skips: Option<(Scn, &'a str)>,
    ) -> BoxFuture<'a, Result<(), TargetError>> {
        async move { lines::add_order(&*self.at_primary().await?, (line, order), skips).await }.boxed()
    }

    fn record_discards<'a>(
        &'a self,
        deliveries: &'a [Arc<Delivery>],
    ) -> BoxFuture<'a, Result<u64, TargetError>> {
        async move { discards::record(&*self.at_primary().await?, deliveries).await }.boxed()
    }

    fn foreign_keys(&self, schemas: BTreeSet<String>) -> BoxFuture<'_, Result<ForeignKeyGraph, TargetError>> {
        async move { links::read(&*self.at_primary().await?, schemas).await }.boxed()
    }

    fn count<'a>(
        &'a self,
        table: &'a TableName,
        most: u64,
    ) -> BoxFuture<'a, Result<Option<u64>, TargetError>> {
        async move { taken::count(&*self.at_primary().await?, table, most).await }.boxed()
    }

    fn statements<'a>(
        &'a self,
        table: &'a TableName,
    ) -> BoxFuture<'a, Result<Option<Box<dyn StatementSession>>, TargetError>> {
        async move {
            let session = statements::open(self.at_primary().await?, table).await?;
            Ok(session.map(|session| Box::new(session) as Box<dyn StatementSession>))
        }
        .boxed()
    }
}
