//! Runs home maps, which assign each bucket of keys to the one site that is meant to write it. The node that
//! serves a site's instance maintains that site's copy of the map, and any node answers queries about it.
//!
//! | Module | Purpose |
//! |---|---|
//! | `request` | The requests to the serving nodes. |
//! | `map_sync` | Stores the map, exchanges it, and closes buckets. |
//! | `mover` | Carries out the moves to this site. |
//! | `scanner` | Lists misrouted writes. |
//! | `move_command` | Handles an operator's request for a move. |

mod map_sync;
mod move_command;
mod mover;
pub mod request;
mod scanner;

use std::collections::BTreeMap;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use tokio::time::Instant;
use weft_actors::job::Job;
use weft_actors::resolver::ports::HomeRules;
use weft_core::cluster::home::{SharedMap, bucket_of_case, is_overdue, rule_for, writers_of_case};
use weft_core::common::instance::InstanceId;
use weft_core::common::tables::TableName;
use weft_core::transport::filter::resolver::{ConflictCase, PureRule};

use crate::admin::CommandError;
use crate::admin::homes::{HomeMap, Homes, KeyHome, MisroutedList, MisroutedRow, MoveOrder, MoveResult};
use crate::config::HomeOptions;
use crate::node::peers::forward::{InstanceRouter, refused};
use crate::node::runtime::Runtime;
use crate::node::serving::homes::LocalMap;
use request::{HomeQuestion, HomeReport, MapSites};

/// Answers routers and operators, and ranks the sites for the conflict rule `home`.
pub struct NodeHomes {
    pub site: String,
    pub router: InstanceRouter,
}

impl NodeHomes {
    /// Works on the site's maps whenever this node serves their instances, for as long as the configuration runs.
    pub fn attend<'a>(&'a self, runtime: &'a Runtime) -> BoxFuture<'a, ()> {
        let all: Vec<_> =
            runtime.homes.values().map(|local| self.attend_to(runtime, local).boxed()).collect();
        join_all(all).map(drop).boxed()
    }

    async fn attend_to(&self, runtime: &Runtime, local: &LocalMap) -> Option<()> {
        let worker = runtime.workers.iter().find(|worker| worker.instance == local.instance)?;
        let capture = &*worker.captured.as_ref()?.args;
        let sites = self.sites(&local.options);
        let start = move || {
            local.known.send_replace(None);
            let mut work = map_sync::keep(local, sites);
            work.push(mover::keep_moving(local, sites).boxed());
            work.push(scanner::keep_scanning(local, capture).boxed());
            Job::new(join_all(work).map(drop)).with_cleanup(async move {
                local.known.send_replace(None);
                local.waits_for.set(BTreeMap::new());
            })
        };
        worker.while_serving(start).await;
        Some(())
    }

    fn sites<'a>(&'a self, options: &'a HomeOptions) -> MapSites<'a> {
        MapSites { router: &self.router, options }
    }

    fn options(&self, name: &str) -> Result<HomeOptions, CommandError> {
        let deployment = self.router.current.get().neighbours.deployment.clone();
        deployment.homes.get(name).cloned().ok_or_else(|| {
            let names: Vec<&str> = deployment.homes.keys().map(String::as_str).collect();
            CommandError::NotFound(match names.as_slice() {
                [] => {
                    format!("there is no home map {name}. Add a section [homes.{name}] to the configuration")
                }
                names => format!("there is no home map {name}. Choose one of these: {}", names.join(", ")),
            })
        })
    }

    /// This site's map, as soon as its version is not `after`, or when `wait` has passed.
    async fn watch(
        &self,
        options: &HomeOptions,
        after: Option<u64>,
        wait: Duration,
    ) -> Result<HomeReport, CommandError> {
        if !options.instances.contains_key(&self.site) {
            let sites: Vec<&str> = options.instances.keys().map(String::as_str).collect();
            return Err(CommandError::NotFound(format!(
                "site {} does not write the tables of home map {}. Ask a node at one of these sites: {}",
                self.site,
                options.name,
                sites.join(", ")
            )));
        }
        let deadline = Instant::now() + wait;
        loop {
            let question =
                HomeQuestion::Watch { after, within: deadline.saturating_duration_since(Instant::now()) };
            let report = self.sites(options).report(&self.site, question).await.map_err(refused)?;
            if Some(report.version) != after || Instant::now() >= deadline {
                return Ok(report);
            }
        }
    }

    async fn rank(&self, instance: &str, table: &TableName, case: &ConflictCase) -> Option<PureRule> {
        let deployment = self.router.current.get().neighbours.deployment.clone();
        let has_table = |options: &&HomeOptions| {
            options.tables.contains_key(table) && options.instances.values().any(|one| one == instance)
        };
        let Some(options) = deployment.homes.values().find(has_table) else {
            return Some(PureRule::LastWriteWins);
        };
        let Some(bucket) = bucket_of_case(case, &options.tables[table], &options.rule) else {
            return Some(PureRule::LastWriteWins);
        };
        let ids: BTreeMap<String, InstanceId> = options
            .instances
            .iter()
            .map(|(site, name)| (site.clone(), deployment.instances[name].id))
            .collect();
        let (writers, mut asking) = (writers_of_case(case), Vec::new());
        for (site, id) in &ids {
            if *site == self.site || writers.contains(id) {
                asking.push(self.sites(options).report(site, HomeQuestion::Stored));
            }
        }
        let mut merged = SharedMap::new(options.rule.clone(), &BTreeMap::new());
        for reply in join_all(asking).await {
            match reply {
                Ok(report) => merged.merge(&report.shared),
                Err(why) if is_overdue(case) => {
                    tracing::warn!(map = options.name, %table, why,
                        "the last write stays, because a writer's home map was unavailable for a minute");
                    return Some(PureRule::LastWriteWins);
                }
                Err(_) => return None,
            }
        }
        merged.state(bucket).map(|state| rule_for(state, &ids))
    }
}

impl HomeRules for NodeHomes {
    fn rule<'a>(
        &'a self,
        instance: &'a str,
        table: &'a TableName,
        case: &'a ConflictCase,
    ) -> BoxFuture<'a, Option<PureRule>> {
        self.rank(instance, table, case).boxed()
    }
}

impl Homes for NodeHomes {
    fn names(&self) -> Vec<String> {
        let deployment = self.router.current.get().neighbours.deployment.clone();
        let own = deployment.homes.values().filter(|options| options.instances.contains_key(&self.site));
        own.map(|options| options.name.clone()).collect()
    }

    fn show(
        &self,
        name: String,
        after: Option<u64>,
        wait: Duration,
    ) -> BoxFuture<'_, Result<HomeMap, CommandError>> {
        async move {
            let options = self.options(&name)?;
            let report = self.watch(&options, after, wait).await?;
            Ok(HomeMap::new(&options, &self.site, report.version, &report.shared))
        }
        .boxed()
    }

    fn lookup(&self, name: String, key: String) -> BoxFuture<'_, Result<KeyHome, CommandError>> {
        async move {
            let report = self.watch(&self.options(&name)?, None, Duration::ZERO).await?;
            KeyHome::new(&name, &self.site, report.version, &report.shared, key)
        }
        .boxed()
    }

    fn move_buckets(
        &self,
        name: String,
        order: MoveOrder,
    ) -> BoxFuture<'_, Result<MoveResult, CommandError>> {
        async move {
            let options = self.options(&name)?;
            move_command::move_buckets(self.sites(&options), &order).await
        }
        .boxed()
    }

    fn misrouted(&self, name: String, limit: usize) -> BoxFuture<'_, Result<MisroutedList, CommandError>> {
        async move {
            let options = self.options(&name)?;
            let mut asking = Vec::new();
            for site in options.instances.keys() {
                asking.push(self.sites(&options).misrouted(site, limit));
            }
            let replies = join_all(asking).await;
            let (mut found, mut missing) = (Vec::new(), Vec::new());
            for (instance, reply) in options.instances.values().zip(replies) {
                match reply {
                    Ok(writes) => found.extend(writes.into_iter().map(|write| (instance, write))),
                    Err(why) => missing.push(format!("{instance}: {why}")),
                }
            }
            found.sort_by_key(|(_, write)| std::cmp::Reverse(write.committed));
            let rows =
                found.into_iter().take(limit).map(|(instance, write)| MisroutedRow::new(instance, write));
            Ok(MisroutedList { rows: rows.collect(), missing })
        }
        .boxed()
    }
}
