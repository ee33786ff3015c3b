//! Handles `weft copy`, which brings a table's existing rows to a target, and runs a copier for each
//! direction that this node applies.
//!
//! | Module | Purpose |
//! |---|---|
//! | `requests` | Handles a copy's requests at the node that serves an instance. |
//! | `chunks` | Fetches the source's rows from the node that captures it. |
//! | `snapshots` | Does the same for tables without a key. |

mod chunks;
mod requests;
mod snapshots;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use serde_json::Value;
use tokio::time::{Instant, sleep};
use weft_actors::copier::Copier;
use weft_actors::copier::job_list::CopyJobList;
use weft_actors::copier::report::{CopyApproval, CopyChoice, CopyOrder, DirectionCopy, PlannedTable};
use weft_actors::copier::sites::{CopyRequest, CopySites, DirectionRequest};
use weft_actors::job::Job;
use weft_actors::node::fill::CopyError;
use weft_actors::ports::Clock;
use weft_core::common::instance::DirectionName;

use super::repair::ServingNodes;
use crate::admin::CommandError;
use crate::admin::copies::Copies;
use crate::copy::comparisons::RouteComparisons;
use crate::copy::instance::ServedInstance;
use crate::copy::plan::CopyPlanner;
use crate::copy::route::CopyRoute;
use crate::copy::surplus::preview;
use crate::node::peers::forward::refused;
use crate::node::runtime::Runtime;
use crate::node::wall_clock::WallClock;
use crate::repair::sites::RepairSites;
use chunks::{ChunkReaders, DirectionChunks};

/// A list does not wait longer for a site.
const LISTED_WITHIN: Duration = Duration::from_secs(3);
/// How long planning is retried. Capture restarts with each new configuration, and a script may request a
/// copy immediately afterwards.
const BEGUN_WITHIN: Duration = Duration::from_secs(10);
/// How long the rows to be deleted are counted before the request is answered. The rest is estimated.
const ORDER_COUNTS_FOR: Duration = Duration::from_secs(2);
const DRY_RUN_COUNTS_FOR: Duration = Duration::from_secs(30);
const PLAN_AGAIN_AFTER: Duration = Duration::from_millis(250);

pub struct NodeCopies {
    nodes: Arc<ServingNodes>,
    pub readers: ChunkReaders,
}

impl NodeCopies {
    pub fn new(nodes: Arc<ServingNodes>) -> NodeCopies {
        NodeCopies { readers: ChunkReaders::new(nodes.clone()), nodes }
    }

    /// Runs the copiers for as long as the configuration is in use.
    pub fn attend<'a>(&'a self, runtime: &'a Runtime) -> BoxFuture<'a, ()> {
        let copiers = join_all(runtime.job_lists.iter().map(|job_list| self.attend_to(runtime, job_list)));
        futures::future::join(copiers, self.readers.keep_closing()).map(drop).boxed()
    }

    async fn attend_to(&self, runtime: &Runtime, job_list: &CopyJobList) {
        let (name, deployment) = (job_list.direction.name(), &runtime.neighbours.deployment);
        let route = CopyRoute::find(deployment, &name.channel, &name.to).expect("the runtime is made of it");
        let worker = runtime
            .workers
            .iter()
            .find(|worker| worker.instance == name.to)
            .expect("a direction has its post");
        let target = ServedInstance { worker, servers: &runtime.servers[&name.to] };
        let chunks = DirectionChunks { readers: &self.readers, route, job_list, of_snapshot: false };
        let snapshots = DirectionChunks { of_snapshot: true, ..chunks };
        let planner = CopyPlanner { route, sites: self.sites() };
        let comparisons = RouteComparisons { route, sites: &*self.nodes };
        let copier = Copier {
            route: &route,
            job_list,
            sites: self.sites(),
            plans: &planner,
            comparisons: &comparisons,
            chunks: &chunks,
            snapshots: &snapshots,
            target: &target,
        };
        worker.while_serving(move || Job::new(async move { match copier.run().await {} })).await;
    }

    fn sites(&self) -> &dyn CopySites {
        &*self.nodes
    }

    async fn order(&self, order: CopyOrder) -> Result<Vec<PlannedTable>, CommandError> {
        let deployment = self.nodes.router.current.get().neighbours.deployment.clone();
        let route = CopyRoute::find(&deployment, &order.channel, &order.to).ok_or_else(|| {
            let known: Vec<String> =
                deployment.directions().map(|(of, one)| format!("{} --to {}", of.name, one.to)).collect();
            CommandError::NotFound(format!(
                "there is no channel {} with the target {}. Choose one of these: {}",
                order.channel,
                order.to,
                known.join(", ")
            ))
        })?;
        let planner = CopyPlanner { route, sites: self.sites() };
        let asked = Instant::now();
        let mut planned = loop {
            match planner.followed(planner.of_order(&order, WallClock.now()).boxed()).await {
                Err(CopyError::Interrupted(_)) if asked.elapsed() < BEGUN_WITHIN => {
                    sleep(PLAN_AGAIN_AFTER).await
                }
                planned => break planned?,
            }
        };
        let deadline = Instant::now() + if order.dry_run { DRY_RUN_COUNTS_FOR } else { ORDER_COUNTS_FOR };
        preview(route, &mut planned, &|instance| self.nodes.server(instance), deadline).await;
        let shown: Vec<PlannedTable> = planned.iter().map(|planned| planner.shown(planned)).collect();
        if order.dry_run {
            return Ok(shown);
        }
        if let Some((table, why)) = shown.iter().find_map(|one| Some((&one.table, one.refused.as_ref()?))) {
            return Err(refused(format!("no copy was started, because {table} cannot be copied: {why}")));
        }
        let jobs = planned.into_iter().map(|planned| planned.job).collect();
        self.sites().ask_direction::<()>(&route.name(), DirectionRequest::Order(jobs)).await?;
        Ok(shown)
    }

    fn directions(&self, choice: &CopyChoice) -> Vec<DirectionName> {
        let fits =
            |wanted: &Option<String>, name: &String| wanted.as_ref().is_none_or(|wanted| wanted == name);
        let runtime = self.nodes.router.current.get();
        let all = CopyRoute::all(&runtime.neighbours.deployment).map(CopyRoute::name);
        all.filter(|name| fits(&choice.channel, &name.channel) && fits(&choice.to, &name.to)).collect()
    }

    /// Sends the request to the chosen directions. `none` is the error message if it changes no job.
    async fn change(
        &self,
        choice: &CopyChoice,
        request: DirectionRequest,
        none: &str,
    ) -> Result<(), CommandError> {
        let mut changed = 0;
        for direction in self.directions(choice) {
            changed += self.sites().ask_direction::<usize>(&direction, request.clone()).await?;
        }
        match changed {
            0 => Err(CommandError::NotFound(format!("{none}. To list the copies, run weft copy list"))),
            _ => Ok(()),
        }
    }

    /// Lists the copies into an instance. If its node does not respond, each direction is listed as not
    /// ended, with the problem.
    async fn list_into(&self, instance: &str) -> Vec<DirectionCopy> {
        let why = match tokio::time::timeout(
            LISTED_WITHIN + self.nodes.router.current.broker_delay(),
            self.sites().ask(instance, CopyRequest::List),
        )
        .await
        {
            Ok(Ok(copies)) => return copies,
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!(
                "the node that serves {instance} did not respond in time. Check its site in weft status"
            ),
        };
        let unknown = |DirectionName { channel, from, to }| DirectionCopy {
            channel,
            from,
            to,
            problem: Some(why.clone()),
            ..DirectionCopy::default()
        };
        self.directions(&CopyChoice { to: Some(instance.to_owned()), ..CopyChoice::default() })
            .into_iter()
            .map(unknown)
            .collect()
    }
}

impl Copies for NodeCopies {
    fn start(&self, order: CopyOrder) -> BoxFuture<'_, Result<Vec<PlannedTable>, CommandError>> {
        self.order(order).boxed()
    }

    fn list(&self) -> BoxFuture<'_, Vec<DirectionCopy>> {
        async move {
            let targets: BTreeSet<String> =
                self.directions(&CopyChoice::default()).into_iter().map(|one| one.to).collect();
            let mut all = join_all(targets.iter().map(|instance| self.list_into(instance))).await.concat();
            all.retain(|copy| !copy.ended || !copy.tables.is_empty());
            all
        }
        .boxed()
    }

    fn stop(&self, choice: CopyChoice) -> BoxFuture<'_, Result<(), CommandError>> {
        let request = DirectionRequest::Stop(choice.table.clone());
        async move { self.change(&choice, request, "no such copy is in progress").await }.boxed()
    }

    fn approve(
        &self,
        CopyApproval { channel, to, table }: CopyApproval,
    ) -> BoxFuture<'_, Result<(), CommandError>> {
        let (choice, request) =
            (CopyChoice { channel: Some(channel), to, table: None }, DirectionRequest::Approve(table));
        async move { self.change(&choice, request, "no such copy is waiting for approval").await }.boxed()
    }
}

impl CopySites for ServingNodes {
    fn answer<'a>(
        &'a self,
        instance: &'a str,
        request: CopyRequest,
    ) -> BoxFuture<'a, Result<Value, CopyError>> {
        let asked = self.router.ask(instance.to_owned(), request);
        asked.map(|answer| answer.map_err(|error| CopyError::Interrupted(error.to_string()))?).boxed()
    }
}

impl From<CopyError> for CommandError {
    fn from(error: CopyError) -> CommandError {
        refused(error.to_string())
    }
}
