//! Asks the server for the definition of each table, at the start and after DDL. A table that does not fit the application's
//! columns and rules is refused until it fits again.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableName;
use weft_core::outputs::gateway::error::GatewayError;
use weft_core::outputs::gateway::layout::{TableLayout, table_number};
use weft_core::outputs::gateway::offset::OffsetKey;
use weft_core::outputs::gateway::source::{SourceContent, SourceRequest};

use super::{AppReads, SOURCE_WAIT_MAX, silent};
use crate::gateway::admission::lock;

/// A broken table is looked at again after this time.
const DESCRIBE_EVERY: Duration = Duration::from_secs(1);

impl AppReads {
    /// The current definition of an exposed table or a membership table.
    ///
    /// # Errors
    /// The table does not fit the application, or the database cannot be asked.
    pub async fn layout(&self, table: &TableName) -> Result<Arc<TableLayout>, GatewayError> {
        let unknown = || GatewayError::NotFound("the application has no such table".to_owned());
        let number = table_number(&self.tables, table).ok_or_else(unknown)?;
        let known = self.window().layout(number);
        match known {
            Ok(layout) => Ok(layout),
            // The future is boxed, so that requests do not carry its size.
            Err(_) => {
                Box::pin(timeout(SOURCE_WAIT_MAX, self.describe(number))).await.map_err(|_| silent())?
            }
        }
    }

    /// The key of offsets. It is known once a [layout](AppReads::layout) is.
    pub(in crate::gateway) fn offset_key(&self) -> Result<OffsetKey, GatewayError> {
        self.offset_key.get().ok_or_else(silent)
    }

    /// Keeps the definitions at hand, so that broken tables are reported and a failover needs no database.
    pub(super) async fn keep_describing(&self) {
        loop {
            for table in &self.tables {
                let _ = self.layout(table).await;
            }
            sleep(DESCRIBE_EVERY).await;
        }
    }

    async fn describe(&self, number: usize) -> Result<Arc<TableLayout>, GatewayError> {
        let (_turn, table) = (self.describing[number].lock().await, &self.tables[number]);
        loop {
            self.reach(Scn::ZERO).await?;
            let generation = match self.window().layout(number) {
                Ok(layout) => return Ok(layout),
                Err(generation) => generation,
            };
            if lock(&self.broken).get(&number).is_some_and(|(seen, _)| seen.elapsed() < DESCRIBE_EVERY) {
                // A membership table is hidden from clients, so no table is named.
                let why = "a table does not match the application's configuration; weft status shows why";
                return Err(GatewayError::unavailable(why));
            }
            let reply = self.ask(SourceRequest::Describe(table.clone())).await?;
            let layout = match reply.content {
                SourceContent::Description(found) => {
                    self.offset_key.set(Some(OffsetKey::new(&found.secret, &self.spec.name)));
                    TableLayout::new(&self.spec, &found.version, &found.json_columns)
                }
                SourceContent::Missing(why) => Err(why),
                SourceContent::Nothing | SourceContent::Page(_) => return Err(silent()),
            };
            match layout {
                Ok(layout) => {
                    lock(&self.broken).remove(&number);
                    self.reach(reply.fence).await?;
                    self.window().install(Arc::new(layout), generation);
                }
                Err(why) => {
                    let earlier = lock(&self.broken).insert(number, (Instant::now(), why.clone()));
                    if earlier.is_none_or(|(_, earlier)| earlier != why) {
                        tracing::warn!(app = self.spec.name, %table, "the gateway cannot serve the table: {why}");
                    }
                }
            }
        }
    }
}
