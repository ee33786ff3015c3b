//! The step of a copy that creates the views, triggers, routines and events that the target lacks. Triggers
//! wait until their tables are copied.

use std::collections::BTreeSet;

use tokio::time::Instant;
use weft_core::apply::copy::job::TableJob;
use weft_core::common::phrases::counted;
use weft_core::common::tables::TableName;

use super::sites::DirectionRequest;
use super::{Copier, CopyPass, TABLE_AGAIN_AFTER, TABLE_AGAIN_MAX};
use crate::node::fill::CopyError;

/// A job that waits pauses this many times as long as it took to read the definitions.
const REST_TIMES: u32 = 5;

impl CopyPass<'_> {
    pub(super) async fn objects(&self) -> Result<(), CopyError> {
        for stored in self.copier.job_list.due_objects() {
            let began = Instant::now();
            let copied = self.copy_objects(&stored.job.table).await;
            let pause = (TABLE_AGAIN_AFTER + began.elapsed() * REST_TIMES).min(TABLE_AGAIN_MAX);
            // Whatever goes wrong, the tables are copied all the same.
            let taken = copied.map(|()| stored.clone()).map_err(|error| CopyError::Waits(error.to_string()));
            self.settle(stored, taken, pause).await?;
        }
        Ok(())
    }

    async fn copy_objects(&self, queue: &TableName) -> Result<(), CopyError> {
        let Copier { route, job_list, sites, .. } = self.copier;
        let unfinished: BTreeSet<TableName> =
            job_list.unfinished().into_iter().map(|stored| stored.job.table).collect();
        let copied = job_list.direction.copy_objects(queue, &unfinished).await?;
        // What a copy creates is not relayed, so the instances that replicate from the target copy it in turn.
        if copied.created > 0 || copied.waiting.is_empty() {
            for next in route.downstream(queue) {
                let order = DirectionRequest::Order(vec![TableJob::of_stored_objects(&queue.schema)]);
                sites.ask_direction::<()>(&next.name(), order).await?;
            }
        }
        match copied.waiting.as_slice() {
            [] => Ok(()),
            [only] => Err(CopyError::Waits(only.clone())),
            [first, ..] => Err(CopyError::Waits(format!(
                "{first} ({} missing in all)",
                counted(copied.waiting.len(), "object")
            ))),
        }
    }
}
