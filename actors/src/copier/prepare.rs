//! The steps before any rows are copied: creates the target's tables, and resumes the directions after a gap.

use std::time::Duration;

use weft_core::apply::copy::job::{CopyStep, StoredJob};
use weft_core::apply::copy::pair::TablePair;
use weft_core::apply::copy::safety::TargetPreparation;
use weft_core::common::instance::DirectionName;
use weft_core::common::scn::Scn;

use super::sites::{CopyRequest, DirectionRequest, INSPECTED_AT_ONCE};
use super::{Copier, CopyPass, TABLE_AGAIN_AFTER, in_time};
use crate::node::fill::CopyError;

/// How often one pass asks a direction whether it has caught up.
const REACH_TRIES: u32 = 10;
const REACH_EVERY: Duration = Duration::from_secs(1);

impl CopyPass<'_> {
    pub(super) async fn prepare(&self) -> Result<(), CopyError> {
        for some in self.copier.job_list.due(CopyStep::Prepare).chunks(INSPECTED_AT_ONCE) {
            let mut ready = Vec::new();
            for stored in some {
                match self.require_statement_settled(&stored.job) {
                    Ok(()) => ready.push(stored),
                    // The job must be due in the first pass after the statement, because that pass can take hours.
                    Err(waits) => self.settle(stored.clone(), Err(waits), Duration::ZERO).await?,
                }
            }
            let tables: Vec<_> = ready.iter().map(|stored| stored.job.table.clone()).collect();
            let pairs = self.copier.plans.inspect(&tables).await?;
            for stored in ready {
                let made = match pairs.iter().find(|pair| pair.table == stored.job.table) {
                    Some(pair) => in_time(self.make(stored.clone(), pair)).await,
                    None => Err(CopyError::Dropped),
                };
                self.settle(stored.clone(), made, TABLE_AGAIN_AFTER).await?;
            }
        }
        Ok(())
    }

    async fn make(&self, mut stored: StoredJob, pair: &TablePair) -> Result<StoredJob, CopyError> {
        let preparation = self.copier.context(&stored.job.table).prepare(&mut stored.job, pair);
        let (into, collation, mut session) =
            (&stored.job.into, &pair.source.collation, self.session.lock().await);
        match preparation.map_err(CopyError::Waits)? {
            TargetPreparation::Replace { aside, statement } => {
                session.set_aside(into, &aside).await?;
                session.create(into, &statement, collation).await?;
            }
            TargetPreparation::Create { statement } => session.create(into, &statement, collation).await?,
            TargetPreparation::Keep { count_from: Some(next) } => {
                if let Err(error) = session.count_from(into, next).await {
                    tracing::warn!(table = %into, instance = %self.copier.job_list.direction.to, %error, "cannot raise the table's AUTO_INCREMENT counter; do not insert into the table at \
                         this instance until it has been copied");
                }
            }
            TargetPreparation::Keep { count_from: None } => {}
        }
        Ok(stored)
    }

    /// Makes each direction of the channel that is stopped at a gap resume from now. Returns false if no job needed that.
    pub(super) async fn bridge(&self) -> Result<bool, CopyError> {
        let Copier { route, job_list, sites, .. } = self.copier;
        let due = job_list.due(CopyStep::Bridge);
        if due.is_empty() {
            return Ok(false);
        }
        // All captures are restarted first, because no direction applies to an instance that is not captured.
        let (directions, mut tips) = (route.channel_directions(), Vec::<Scn>::new());
        for direction in &directions {
            tips.push(sites.ask(&direction.from, CopyRequest::Tip).await?);
        }
        for (direction, tip) in directions.iter().zip(tips) {
            self.reach(direction, tip).await?;
        }
        for stored in due {
            self.settle(stored.clone(), Ok(stored), Duration::ZERO).await?;
        }
        Ok(true)
    }

    async fn reach(&self, direction: &DirectionName, tip: Scn) -> Result<(), CopyError> {
        for _ in 0..REACH_TRIES {
            if self.copier.sites.ask_direction(direction, DirectionRequest::Reach(tip)).await? {
                return Ok(());
            }
            tokio::time::sleep(REACH_EVERY).await;
        }
        let DirectionName { channel, from, to } = direction;
        Err(CopyError::Interrupted(format!(
            "the copy is waiting for channel {channel} from {from} to {to} to catch up"
        )))
    }
}
