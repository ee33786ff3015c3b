//! The requests of a switchover to the nodes that serve its old and new instance, and their handlers.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use weft_actors::node::direction::RunningDirection;
use weft_actors::ports::{Clock, SourceError};
use weft_core::cluster::switchover::order::{SwitchoverOrder, SwitchoverRefusal};
use weft_core::cluster::switchover::record::UnprovenSource;
use weft_core::common::time::Micros;
use weft_mysql::switchover::ServerSurvey;

use crate::admin::CommandError;
use crate::config::Deployment;
use crate::node::peers::forward::{InstanceRequest, InstanceRouter, other_release, refused};
use crate::node::rpc::RequestKind;
use crate::node::runtime::Runtime;
use crate::node::serving::switchover::WritesReport;
use crate::node::wall_clock::WallClock;

/// The longest wait for a reply, except to a survey.
pub const REPLY_WITHIN: Duration = Duration::from_secs(5);
/// How long one request waits for open transactions.
const DRAIN_FOR: Duration = Duration::from_secs(2);
/// The maximum number of tables that a message names.
const NAMED_MAX: usize = 5;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum SwitchoverRequest {
    Order(SwitchoverOrder),
    /// Waits for the transactions that are open or prepared now.
    Drain,
    /// Whether the instance can take part in a switchover of these channels.
    Survey(Vec<String>),
    /// How far the directions into the instance have come.
    Received,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum SwitchoverReply {
    Done(Box<WritesReport>),
    Refused(SwitchoverRefusal),
    /// Describes the transactions that have not ended.
    Unfinished(Vec<String>),
    Surveyed(SwitchoverFitness),
    Received(Vec<UnprovenSource>),
}

#[derive(Debug, Serialize, Deserialize)]
pub struct SwitchoverFitness {
    pub missing_grants: Vec<String>,
    pub is_clustered: bool,
    /// How many tables `read_only` would close although their writes do not move, and the names of the first few.
    pub other_tables: (usize, Vec<String>),
    /// The names of the home maps that have buckets at the instance, each with those buckets.
    pub home_buckets: Vec<(String, String)>,
    /// The clock of the node that serves the instance.
    pub now_ms: u64,
}

impl InstanceRequest for SwitchoverRequest {
    const KIND: RequestKind = RequestKind::Switchovers;
    /// A survey lists all tables. Callers set their own limits.
    const IS_SLOW: bool = true;
    type Answer = SwitchoverReply;

    fn is_for(&self, runtime: &Runtime, instance: &str) -> bool {
        runtime.serves(instance)
    }

    async fn answer(self, runtime: &Runtime, instance: &str) -> Result<SwitchoverReply, CommandError> {
        let slot = runtime.switchovers.get(instance).ok_or_else(|| {
            refused(format!("{instance} is in no two-way channel, so it cannot take part in a switchover"))
        })?;
        let failed = |error: SourceError| refused(format!("{instance}: {error}"));
        Ok(match self {
            SwitchoverRequest::Order(order) => match slot.carry_out(&order).await.map_err(failed)? {
                Ok(report) => SwitchoverReply::Done(Box::new(report)),
                Err(refusal) => SwitchoverReply::Refused(refusal),
            },
            SwitchoverRequest::Drain => {
                SwitchoverReply::Unfinished(slot.store.drain(DRAIN_FOR).await.map_err(failed)?)
            }
            SwitchoverRequest::Survey(channels) => {
                let survey = slot.store.survey().await.map_err(failed)?;
                let homes = home_buckets(runtime, instance).await.map_err(refused)?;
                SwitchoverReply::Surveyed(fitness(
                    &runtime.neighbours.deployment,
                    instance,
                    &channels,
                    survey,
                    homes,
                ))
            }
            SwitchoverRequest::Received => {
                let directions = runtime.served(instance).into_iter().flat_map(|worker| &worker.directions);
                SwitchoverReply::Received(directions.map(|direction| received(direction)).collect())
            }
        })
    }
}

async fn home_buckets(runtime: &Runtime, instance: &str) -> Result<Vec<(String, String)>, String> {
    let mut found = Vec::new();
    for (name, local) in &runtime.homes {
        if local.instance == instance {
            let buckets = local.reload().await?.shared.select(|bucket| bucket.claim.site == local.site);
            found.extend((!buckets.is_empty()).then(|| (name.clone(), buckets.to_string())));
        }
    }
    Ok(found)
}

fn received(direction: &RunningDirection) -> UnprovenSource {
    let status = direction.status_cell.get();
    UnprovenSource {
        instance: direction.from.clone(),
        channel: direction.channel.clone(),
        scn: status.lowest_watermark(),
        // The time is that of the main queue, so it does not apply while tables are held.
        time_ms: (status.passed_time > Micros::ZERO && status.held.is_empty())
            .then_some(status.passed_time.0 / 1_000),
    }
}

fn fitness(
    deployment: &Deployment,
    instance: &str,
    moved: &[String],
    survey: ServerSurvey,
    home_buckets: Vec<(String, String)>,
) -> SwitchoverFitness {
    let ServerSurvey { missing_grants, tables, name_case, is_clustered } = survey;
    // Only Weft writes to the target of a one-way channel, and it continues to do so.
    let incoming = deployment.directions().filter(|(_, direction)| direction.to == instance);
    let unaffected = incoming.filter(|(channel, _)| !channel.is_two_way() || moved.contains(&channel.name));
    let filters: Vec<_> =
        unaffected.map(|(channel, _)| name_case.filter(channel.tables_at(instance))).collect();
    let others = tables.into_iter().map(|table| name_case.name(table));
    let others: Vec<_> = others.filter(|table| !filters.iter().any(|filter| filter.chooses(table))).collect();
    let named = others.iter().take(NAMED_MAX).map(ToString::to_string).collect();
    SwitchoverFitness {
        missing_grants,
        is_clustered,
        home_buckets,
        other_tables: (others.len(), named),
        now_ms: now_ms(),
    }
}

pub fn now_ms() -> u64 {
    WallClock.now().0 / 1_000
}

/// Sends the request once.
pub async fn ask(
    router: &InstanceRouter,
    instance: &str,
    request: SwitchoverRequest,
    within: Duration,
) -> Result<SwitchoverReply, CommandError> {
    timeout(within, router.ask(instance.to_owned(), request)).await.unwrap_or_else(|_| {
        Err(refused(format!("the node that serves {instance} did not reply in time. Check weft status")))
    })
}

/// Has the serving node carry out the order, and turns a refusal into an error.
pub async fn order(
    router: &InstanceRouter,
    instance: &str,
    order: SwitchoverOrder,
) -> Result<WritesReport, CommandError> {
    match ask(router, instance, SwitchoverRequest::Order(order), REPLY_WITHIN).await? {
        SwitchoverReply::Done(report) => Ok(*report),
        SwitchoverReply::Refused(refusal) => Err(refused(refusal.at(instance))),
        _ => Err(other_release()),
    }
}
