//! The requests about a home map that are sent to the node that serves an instance, and their handlers. Every
//! request may arrive twice.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use weft_actors::node::direction::RunningDirection;
use weft_core::cluster::home::{BucketSet, HomeClaim, MapChange, MisroutedWrite, SharedMap, SiteMap};
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;

use crate::admin::CommandError;
use crate::config::HomeOptions;
use crate::node::peers::forward::{InstanceRequest, InstanceRouter, other_release, refused};
use crate::node::rpc::RequestKind;
use crate::node::runtime::Runtime;
use crate::node::serving::homes::LocalMap;

/// The longest that a node holds a request for a change of the map.
pub const HOLD_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Serialize, Deserialize)]
pub struct HomeRequest {
    map: String,
    question: HomeQuestion,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum HomeQuestion {
    /// The map as the database has it now, if it has one.
    Stored,
    /// The map in memory. While its version is `after`, the reply is held back for up to `within`.
    Watch {
        after: Option<u64>,
        within: Duration,
    },
    /// Stores what another site knows, and returns the result.
    Exchange(SharedMap),
    /// Starts a move to the instance, and returns the map.
    Claim {
        buckets: BucketSet,
        without: BTreeMap<String, Option<(Scn, Micros)>>,
    },
    /// The state of the map's directions into the instance.
    Inbound,
    /// The greatest id, up to `at_most`, among the open conflicts of the map's tables.
    OpenConflict {
        at_most: u64,
    },
    Misrouted {
        limit: usize,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub enum HomeReply {
    Map(Option<Box<HomeReport>>),
    Inbound(Vec<InboundState>),
    OpenConflict(Option<u64>),
    Misrouted(Vec<MisroutedWrite>),
}

/// A map as one site reports it.
#[derive(Debug, Serialize, Deserialize)]
pub struct HomeReport {
    pub version: u64,
    pub shared: SharedMap,
    pub writable: BucketSet,
    /// Why the site's last attempt to close buckets failed.
    pub not_closed: Option<String>,
    /// What the moves to the site are waiting for.
    pub waits_for: Vec<(HomeClaim, String)>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct InboundState {
    /// Full name of the source.
    pub from: String,
    /// Why a move must not start now.
    pub obstacle: Option<String>,
    /// Everything up to this SCN of the source has been applied. The time is the source's.
    pub received: Option<(Scn, Micros)>,
}

impl InstanceRequest for HomeRequest {
    const KIND: RequestKind = RequestKind::Homes;
    type Answer = HomeReply;

    fn is_for(&self, runtime: &Runtime, instance: &str) -> bool {
        runtime.serves(instance)
    }

    async fn answer(self, runtime: &Runtime, instance: &str) -> Result<HomeReply, CommandError> {
        let HomeRequest { map, question } = self;
        let Some(local) = runtime.homes.get(&map).filter(|local| local.instance == instance) else {
            return Err(refused(format!(
                "the configuration at the site of {instance} has no home map {map}. Run weft apply, so that all \
                 sites use the same configuration"
            )));
        };
        Box::pin(carry_out(question, runtime, local)).await.map_err(refused)
    }
}

async fn carry_out(question: HomeQuestion, runtime: &Runtime, local: &LocalMap) -> Result<HomeReply, String> {
    let map = match question {
        HomeQuestion::Stored => local.load().await?,
        HomeQuestion::Watch { after, within } => {
            let map = local.current().await?;
            let changed = timeout(within.min(HOLD_MAX), local.until(move |map| Some(map.version) != after));
            Some(changed.await.unwrap_or(map))
        }
        HomeQuestion::Exchange(theirs) => Some(local.merge(&theirs).await?),
        HomeQuestion::Claim { buckets, without } => {
            let instance = &local.instance;
            if let Some(to) = runtime.switchovers.get(instance).and_then(|slot| slot.moved_to()) {
                return Err(format!(
                    "{instance} is fenced, because a switchover has moved its writes to {to}. To lift the fence, run SET \
                     GLOBAL read_only = OFF on its primary. Repeat the move a few seconds later"
                ));
            }
            Some(local.change(&MapChange::Claim { buckets, without }).await?)
        }
        HomeQuestion::Inbound => return Ok(HomeReply::Inbound(inbound(runtime, local))),
        HomeQuestion::OpenConflict { at_most } => {
            let tables: Vec<TableName> = local.options.tables.keys().cloned().collect();
            let newest = local.store.newest_open_conflict(&tables, at_most).await;
            return newest.map(HomeReply::OpenConflict).map_err(|error| error.to_string());
        }
        HomeQuestion::Misrouted { limit } => {
            let listed = local.store.misrouted(limit).await;
            return listed.map(HomeReply::Misrouted).map_err(|error| error.to_string());
        }
    };
    Ok(HomeReply::Map(map.map(|map| Box::new(report(local, &map)))))
}

fn report(local: &LocalMap, map: &SiteMap) -> HomeReport {
    HomeReport {
        version: map.version,
        shared: map.shared.clone(),
        writable: map.writable.clone(),
        not_closed: local.not_closed.get(),
        waits_for: local.waits_for.get().into_iter().collect(),
    }
}

fn inbound(runtime: &Runtime, local: &LocalMap) -> Vec<InboundState> {
    let workers = runtime.workers.iter().filter(|worker| worker.instance == local.instance);
    let directions = workers.flat_map(|worker| &worker.directions);
    let of_map =
        directions.filter(|one| local.options.directions.iter().any(|own| own.channel == one.channel));
    of_map.map(|direction| state_of(direction)).collect()
}

fn state_of(direction: &RunningDirection) -> InboundState {
    let status = direction.status_cell.get();
    let problem = if !status.shown_phase().runs() {
        Some("is not running. Run weft status to see why")
    } else if !status.held.is_empty() {
        Some("has held tables. Run weft held list to see them")
    } else if direction.copy.current_status.get().is_some() {
        Some("is copying existing rows. Wait until the copy has finished")
    } else {
        None
    };
    let RunningDirection { channel, from, to, .. } = direction;
    InboundState {
        from: from.clone(),
        obstacle: problem.map(|problem| format!("channel {channel} from {from} to {to} {problem}")),
        received: status.lowest_watermark().map(|scn| (scn, status.passed_time)),
    }
}

/// Asks the sites of one map. Errors are sentences for the operator.
#[derive(Clone, Copy)]
pub struct MapSites<'a> {
    pub router: &'a InstanceRouter,
    pub options: &'a HomeOptions,
}

impl MapSites<'_> {
    async fn ask(self, site: &str, question: HomeQuestion) -> Result<HomeReply, String> {
        let map = self.options.name.clone();
        let instance =
            self.options.instances.get(site).ok_or_else(|| format!("map {map} has no site {site}"))?;
        let answer = self.router.ask(instance.clone(), HomeRequest { map, question }).await;
        answer.map_err(|error| error.to_string())
    }

    /// Returns `None` if the site has not stored the map yet.
    pub async fn stored(self, site: &str) -> Result<Option<SharedMap>, String> {
        match self.ask(site, HomeQuestion::Stored).await? {
            HomeReply::Map(report) => Ok(report.map(|report| report.shared)),
            _ => Err(other_release().to_string()),
        }
    }

    /// For the questions that return a map.
    pub async fn report(self, site: &str, question: HomeQuestion) -> Result<HomeReport, String> {
        match self.ask(site, question).await? {
            HomeReply::Map(Some(report)) => Ok(*report),
            HomeReply::Map(None) => {
                Err(format!("site {site} has not stored the map {} yet", self.options.name))
            }
            _ => Err(other_release().to_string()),
        }
    }

    pub async fn inbound(self, site: &str) -> Result<Vec<InboundState>, String> {
        match self.ask(site, HomeQuestion::Inbound).await? {
            HomeReply::Inbound(states) => Ok(states),
            _ => Err(other_release().to_string()),
        }
    }

    pub async fn open_conflict(self, site: &str, at_most: u64) -> Result<Option<u64>, String> {
        match self.ask(site, HomeQuestion::OpenConflict { at_most }).await? {
            HomeReply::OpenConflict(id) => Ok(id),
            _ => Err(other_release().to_string()),
        }
    }

    pub async fn misrouted(self, site: &str, limit: usize) -> Result<Vec<MisroutedWrite>, String> {
        match self.ask(site, HomeQuestion::Misrouted { limit }).await? {
            HomeReply::Misrouted(writes) => Ok(writes),
            _ => Err(other_release().to_string()),
        }
    }
}
