//! Implements the copier's port for comparisons with the code of `weft verify` and `weft repair`.

use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use weft_actors::copier::ports::{ComparedScope, CopyComparisons, CopyFuture, RepairProgress, TableRepair};
use weft_actors::node::fill::CopyError;
use weft_actors::shared_cell::SharedCell;
use weft_core::apply::copy::deletes::{DeletedBy, SurplusRows};
use weft_core::apply::copy::job::TableJob;
use weft_core::apply::repair::Authority;
use weft_core::apply::verify::ComparisonCursor;
use weft_core::common::instance::DirectionName;
use weft_core::common::tables::TableName;

use super::route::CopyRoute;
use super::surplus::DeleteScope;
use crate::repair::keyless::compare_whole;
use crate::repair::report::RepairKey;
use crate::repair::sites::{ComparisonResult, RepairError, RepairSites};
use crate::repair::table_repair::{RepairTerms, TableRepairer};
use crate::repair::{barrier, findings};
use crate::verify::survey::Survey;

/// The author of a copy's repairs in the conflict log.
const WHO: &str = "copy";

pub struct RouteComparisons<'a> {
    pub route: CopyRoute<'a>,
    pub sites: &'a dyn RepairSites,
}

impl CopyComparisons for RouteComparisons<'_> {
    fn scope(&self, table: &TableName) -> Result<ComparedScope, CopyError> {
        let scope = self.route.scope(table)?;
        let arrival = |direction: &DirectionName| {
            let copy = scope.copies.iter().find(|copy| copy.instance == direction.to)?;
            Some((direction.clone(), copy.table.clone()))
        };
        let arrivals = scope.directions.iter().filter_map(arrival).collect();
        Ok(ComparedScope { instances: scope.copies.len(), writers: scope.writers, arrivals })
    }

    fn ranks(&self, table: &TableName, right: Option<&str>) -> Result<Vec<usize>, CopyError> {
        let scope = self.route.scope(table)?;
        Ok(match right {
            Some(right) => vec![scope.writer(right)?],
            None => self.route.ranks(&scope),
        })
    }

    fn losers(&self, job: &TableJob, by: DeletedBy) -> Result<Vec<(usize, String)>, CopyError> {
        let scope = DeleteScope::of(self.route, job)?;
        Ok(scope.losers(by).into_iter().map(|(at, instance)| (at, instance.to_owned())).collect())
    }

    fn count_deletes<'a>(&'a self, job: &'a TableJob, loser: usize) -> CopyFuture<'a, SurplusRows> {
        async move {
            let (scope, sites) = (DeleteScope::of(self.route, job)?, self.sites);
            let counted = scope.count(loser, &|instance| sites.server(instance)).await;
            Ok(counted.map_err(RepairError::from)?)
        }
        .boxed()
    }

    fn pass_barrier<'a>(&'a self, table: &'a TableName) -> CopyFuture<'a, ()> {
        async move {
            let scope = self.route.scope(table)?;
            barrier::pass(self.sites, &scope).await?;
            Ok(())
        }
        .boxed()
    }

    fn compare_keyless<'a>(&'a self, table: &'a TableName) -> CopyFuture<'a, (u64, bool)> {
        async move {
            let (scope, direction, sites) = (self.route.scope(table)?, self.route.direction, self.sites);
            let mut pair = scope.copies.clone();
            pair.retain(|copy| copy.instance == direction.from || copy.instance == direction.to);
            let mut survey =
                Survey::open(&pair, |instance| sites.server(instance)).await.map_err(RepairError::from)?;
            let compared = compare_whole(sites, &scope, &mut survey, 1).await?;
            Ok((compared.rows, compared.different == 0))
        }
        .boxed()
    }

    fn report_equal<'a>(&'a self, table: &'a TableName, took: Duration) -> BoxFuture<'a, ()> {
        let finding = ComparisonResult::EqualRows { took };
        async move { findings::publish(self.sites, self.route.channel, table, &finding).await }.boxed()
    }

    fn open_repair<'a>(
        &'a self,
        table: &'a TableName,
        ranks: Vec<usize>,
        progress: SharedCell<RepairProgress>,
    ) -> CopyFuture<'a, Box<dyn TableRepair + 'a>> {
        let report = move |key: RepairKey| {
            progress.update(|progress| match key.repaired {
                true => progress.rows_repaired += 1,
                false => progress.left = Some(format!("key ({}): {}", key.named(), key.why)),
            });
        };
        let (channel, authority) = (&self.route.channel.name, Authority::Ranked(ranks));
        let terms = RepairTerms { channel, who: WHO, authority, applies: true };
        async move {
            let scope = self.route.scope(table)?;
            let repairer = TableRepairer::open(self.sites, scope, terms, report).await?;
            Ok(Box::new(repairer) as Box<dyn TableRepair + 'a>)
        }
        .boxed()
    }
}

impl TableRepair for TableRepairer<'_> {
    fn missing_column(&self) -> Option<(&str, &str)> {
        self.lacking()
    }

    fn adapt(&self, cursor: &mut ComparisonCursor) {
        self.aim(cursor);
    }

    fn next_stretch<'a>(&'a mut self, cursor: &'a mut ComparisonCursor) -> CopyFuture<'a, Option<u64>> {
        self.repair_next_range(cursor).map_err(CopyError::from).boxed()
    }
}

impl From<RepairError> for CopyError {
    fn from(error: RepairError) -> CopyError {
        match error {
            RepairError::Away(why) => {
                CopyError::Interrupted(format!("the comparison requires all sites to be available: {why}"))
            }
            error => CopyError::Waits(error.to_string()),
        }
    }
}
