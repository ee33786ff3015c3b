//! What comes before any row: the tables are there, and the directions run.

use std::time::Duration;

use weft_actors::node::fill::CopyError;
use weft_core::copy::job::CopyStep;
use weft_core::scn::Scn;
use weft_core::tables::TableName;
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
            let mut ready = Vec::new();
            for stored in some {
                match self.require_statement_settled(&stored.job) {
                    Ok(()) => ready.push(stored),
                    Err(waits) => self.settle(stored.clone(), Err(waits), TABLE_AGAIN_AFTER).await?,
                }
            }
            let tables: Vec<_> = ready.iter().map(|stored| stored.job.table.clone()).collect();
            let pairs = self.copier.planner().inspect(&tables).await?;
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
        let (route, job, mut session) = (self.copier.route, &mut stored.job, self.session.lock().await);
        let (terms, is_empty) = (route.terms(&job.table), job.aside.is_some() || pair.is_target_empty());
        let is_replica =
            !terms.is_shared && !route.channel.is_two_way() && !route.filters_rows_of(&job.table);
        job.may_replace |= is_empty || is_replica || job.right.as_ref() == Some(&route.direction.from);
        let cascades = pair.source.has_unlogged_cascades && !terms.is_fan_in;
        (job.compares, job.may_clash) = (job.compares || cascades, cascades);
        // A reload would disturb the target's other writers. But a source that relays the table may yet get rows by a copy,
        // and the channel does not bring those.
        let skips_reload = pair.is_keyless_and_empty()
            && (route.channel.is_two_way() || terms.is_shared)
            && route.upstream(&job.table).is_empty();
        job.fills &= !skips_reload;
        // Only a job that compares counts the rows that a reload would delete. Without a reload, the comparison finds the rows
        // that the source gets before the channel has started.
        job.compares |= pair.source.is_keyless && !terms.is_fan_in && (skips_reload || !is_empty);
        if let Some(aside) = &job.aside {
            session.set_aside(&job.into, aside).await?;
            let like = format!("CREATE TABLE {} LIKE {}", job.into.quoted(), aside.quoted());
            let statement = pair.statement.as_ref().filter(|_| pair.by_hand.is_none());
            session.create(&job.into, statement.unwrap_or(&like), &pair.source.collation).await?;
            return Ok(stored);
        }
        let is_unmasked = |old: &&TableName| {
            let transforms = route.channel.transforms(route.direction);
            let is_reviewed = transforms.of(&job.table).is_some_and(|own| own.review.through.is_some());
            route.hides_data_of(old) && !route.hides_data_of(&job.table) && !is_reviewed
        };
        if let Some(old) = job.renamed_from.as_ref().filter(is_unmasked) {
            return Err(CopyError::Waits(format!(
                "the table was renamed from {old}, which has a mask or a where filter; give the new name a \
                 transform with the same mask and where, and run weft apply"
            )));
        }
        if let Some(why) = pair.obstacle(&route.direction.to) {
            return Err(CopyError::Waits(why));
        }
        let Some(target) = &pair.target else {
            let statement = pair.statement.as_ref().expect("a table that cannot be created has an obstacle");
            session.create(&job.into, statement, &pair.source.collation).await?;
            (job.fills, job.filled_to, job.rows_filled) = (!skips_reload, None, 0);
            return Ok(stored);
        };
        job.may_clash |= target.has_unique_key();
        // Whoever made it meanwhile may have put anything into it.
        job.compares |= job.makes && target.rows > 0 && !route.terms(&job.table).is_fan_in;
        // Or the first rows that are inserted there would take the keys of the source's oldest.
        let is_behind =
            |next: &u64| route.channel.is_two_way() && job.fills && Some(*next) > target.auto_increment();
        if let Some(next) = pair.source.auto_increment().filter(is_behind)
            && let Err(error) = session.count_from(&job.into, next).await
        {
            tracing::warn!(table = %job.into, instance = %route.direction.to, %error, "cannot raise the table's AUTO_INCREMENT counter; do not insert into the table at \
                 this instance until it has been copied");
        }
        Ok(stored)
    }

    /// Has every direction of the channel that stands at a gap go on from now. False: no job needed that.
    pub(super) async fn bridge(&self) -> Result<bool, CopyError> {
        let Copier { route, book, sites, .. } = self.copier;
        let due = book.due(CopyStep::Bridge);
        if due.is_empty() {
            return Ok(false);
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
        Ok(true)
    }

    async fn reach(&self, route: CopyRoute<'_>, tip: Scn) -> Result<(), CopyError> {
        for _ in 0..REACH_TRIES {
            if self.copier.sites.ask_direction(&route.name(), DirectionRequest::Reach(tip)).await? {
                return Ok(());
            }
            tokio::time::sleep(REACH_EVERY).await;
        }
        let (channel, from, to) = (&route.channel.name, &route.direction.from, &route.direction.to);
        Err(CopyError::Interrupted(format!(
            "the copy is waiting for channel {channel} from {from} to {to} to catch up"
        )))
    }
}
