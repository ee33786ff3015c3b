//! What comes before any row: the tables are there, and the directions run.

use std::time::Duration;

use weft_actors::node::fill::CopyError;
use weft_core::copy::create::auto_increment;
use weft_core::copy::job::CopyStep;
use weft_core::scn::Scn;
use weft_mysql::apply::table_session::jobs::StoredJob;

use super::{Copier, CopyPass, TABLE_AGAIN_AFTER, in_time};
use crate::copy::plan::{INSPECTED_AT_ONCE, TablePair};
use crate::copy::route::CopyRoute;
use crate::copy::sites::{CopyRequest, DirectionRequest};

/// A direction is asked so often whether it has come to where it should, before the next pass asks again.
const REACH_TRIES: u32 = 10;
const REACH_EVERY: Duration = Duration::from_secs(1);

impl CopyPass<'_> {
    pub(super) async fn prepare(&self) -> Result<(), CopyError> {
        for some in self.copier.book.due(CopyStep::Prepare).chunks(INSPECTED_AT_ONCE) {
            let tables: Vec<_> = some.iter().map(|stored| stored.job.table.clone()).collect();
            let pairs = self.copier.planner().inspect(&tables).await?;
            for stored in some {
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
        let (route, job, mut session) = (self.copier.route, &mut stored.job, self.session.lock().await);
        if let Some(aside) = &job.aside {
            session.set_aside(&job.into, aside).await?;
            let like = format!("CREATE TABLE {} LIKE {}", job.into.quoted(), aside.quoted());
            session
                .create(
                    &job.into,
                    if pair.by_hand.is_none() { &pair.statement } else { &like },
                    &pair.source.collation,
                )
                .await?;
            return Ok(stored);
        }
        if let Some(why) = pair.obstacle(&route.direction.to) {
            return Err(CopyError::Waits(why));
        }
        let Some(target) = &pair.target else {
            session.create(&job.into, &pair.statement, &pair.source.collation).await?;
            job.fills = true;
            return Ok(stored);
        };
        job.may_clash = target.has_unique_key();
        // Whoever made it meanwhile may have put anything into it.
        job.compares |= job.makes && target.rows > 0 && !route.terms(&job.table).is_fan_in;
        // Or the first rows that are inserted there would take the keys of the source's oldest.
        let is_behind = |next: &u64| {
            route.channel.is_two_way() && job.fills && Some(*next) > auto_increment(&target.definition)
        };
        if let Some(next) = auto_increment(&pair.source.definition).filter(is_behind)
            && let Err(error) = session.count_from(&job.into, next).await
        {
            tracing::warn!(table = %job.into, %error, "insert nothing at the target until this table is copied");
        }
        Ok(stored)
    }

    /// Has every direction of the channel that stands at a gap go on from now.
    pub(super) async fn bridge(&self) -> Result<(), CopyError> {
        let Copier { route, book, sites, .. } = self.copier;
        let due = book.due(CopyStep::Bridge);
        if due.is_empty() {
            return Ok(());
        }
        // Both first: no direction runs into an instance that is not captured.
        let mut tips: Vec<Scn> = Vec::new();
        for direction in &route.channel.directions {
            tips.push(sites.ask(&direction.from, CopyRequest::Tip).await?);
        }
        for (direction, tip) in route.channel.directions.iter().zip(tips) {
            self.reach(CopyRoute { direction, ..route }, tip).await?;
        }
        for stored in due {
            self.settle(stored.clone(), Ok(stored), Duration::ZERO).await?;
        }
        Ok(())
    }

    async fn reach(&self, route: CopyRoute<'_>, tip: Scn) -> Result<(), CopyError> {
        for _ in 0..REACH_TRIES {
            if self.copier.sites.ask_direction(&route.name(), DirectionRequest::Reach(tip)).await? {
                return Ok(());
            }
            tokio::time::sleep(REACH_EVERY).await;
        }
        Err(CopyError::Interrupted(format!("{} has not caught up yet; look at weft status", route.name())))
    }
}
