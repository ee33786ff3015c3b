//! Previews what `start = "copy"` will do to each table, by making the plan that a node would make now
//! without running it.

mod relay;

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::Instant;
use weft_actors::copier::report::PlannedTable;
use weft_actors::copier::sites::{CopyRequest, CopySites, TableQuestion, other_release};
use weft_actors::node::fill::CopyError;
use weft_core::common::instance::DirectionName;
use weft_core::common::tables::{TableFilter, TableName};
use weft_mysql::apply::table_session::TableSession;

use super::finding::Finding;
use crate::config::Deployment;
use crate::copy::plan::CopyPlanner;
use crate::copy::route::CopyRoute;
use crate::copy::surplus::preview;
use crate::copy::table_requests::run_table_request;
use crate::verify::pairs::primary_of;
use crate::verify::session::{ReadStatement, Reader};
use relay::QueryRelay;

/// How long `weft check` counts the rows that copies would delete. The rest is estimated.
const CHECK_COUNTS_FOR: Duration = Duration::from_secs(30);
/// The same limit on a node, where `weft apply` waits only a few seconds for all findings.
const APPLY_COUNTS_FOR: Duration = Duration::from_secs(4);

/// A request that the plan of a copy makes to an instance. Each variant names the type of its reply.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum PlanRequest {
    /// Returns a `TableFilter` of the tables that the direction has already planned.
    Planned(DirectionName),
    /// Runs the request on these tables. Its reply type depends on the request.
    Tables(TableFilter, TableQuestion),
    /// Returns `TextRows`.
    Read(ReadStatement),
}

/// Sends requests to instances by their full names, whether or not any of their channels is running.
pub trait CheckedSites: Send + Sync {
    fn question<'a>(
        &'a self,
        instance: &'a str,
        question: PlanRequest,
    ) -> BoxFuture<'a, Result<Value, CopyError>>;

    /// How long a preview may count rows.
    fn counts_for(&self) -> Duration {
        APPLY_COUNTS_FOR
    }
}

/// Connects to the database servers directly.
pub struct DirectSites<'a>(pub &'a Deployment);

impl CheckedSites for DirectSites<'_> {
    fn counts_for(&self) -> Duration {
        CHECK_COUNTS_FOR
    }

    fn question<'a>(
        &'a self,
        instance: &'a str,
        question: PlanRequest,
    ) -> BoxFuture<'a, Result<Value, CopyError>> {
        async move {
            let primary = primary_of(&self.0.instances[instance]).await;
            let primary = primary.map_err(|error| CopyError::Interrupted(error.to_string()))?;
            let open = || TableSession::open(primary.clone(), instance);
            match question {
                PlanRequest::Planned(direction) => Ok(json!(open().await?.jobs(&direction).await?.planned)),
                PlanRequest::Tables(tables, question) => {
                    run_table_request(&question, open().await?.into(), &tables, &[]).await
                }
                PlanRequest::Read(statement) => {
                    let mut reader = Reader::open(&primary).await.map_err(CopyError::Interrupted)?;
                    Ok(json!(reader.run(&statement).await.map_err(CopyError::Interrupted)?))
                }
            }
        }
        .boxed()
    }
}

/// Plans copies without running them.
struct DryRunPlanner<'a>(&'a dyn CheckedSites);

impl DryRunPlanner<'_> {
    /// The tables that are copied, and the helper tables that are not.
    async fn plan(
        &self,
        route: CopyRoute<'_>,
        deadline: Instant,
    ) -> Result<(Vec<PlannedTable>, Vec<TableName>), CopyError> {
        let planned = self.0.question(&route.direction.to, PlanRequest::Planned(route.name())).await?;
        let planned = TableFilter::deserialize(planned).map_err(|_| other_release())?;
        let planner = CopyPlanner { route, sites: self };
        let helpers = planner.source_tables(planned.clone()).await?.helpers;
        let mut jobs = planner.of_start(planned).await?;
        let (relay, serving) = QueryRelay::new(self.0);
        let server = |instance: &str| relay.server(instance);
        tokio::select! {
            () = preview(route, &mut jobs, &server, deadline) => {}
            () = serving => {}
        }
        Ok((jobs.iter().map(|job| planner.shown(job)).collect(), helpers))
    }
}

impl CopySites for DryRunPlanner<'_> {
    fn answer<'a>(
        &'a self,
        instance: &'a str,
        request: CopyRequest,
    ) -> BoxFuture<'a, Result<Value, CopyError>> {
        let CopyRequest::Look { tables, question, .. } = request else {
            unreachable!("the plan of a start only looks")
        };
        self.0.question(instance, PlanRequest::Tables(tables, question))
    }
}

/// Previews the copies of the channels whose instances are both reachable according to `answers`. `before`
/// are the findings so far.
pub(super) async fn look(
    deployment: &Deployment,
    sites: &dyn CheckedSites,
    before: &[Finding],
    answers: impl Fn(&str) -> bool,
) -> Vec<Finding> {
    let (mut findings, deadline) = (Vec::new(), Instant::now() + sites.counts_for());
    let routes = CopyRoute::all(deployment)
        .filter(|route| route.channel.copies && route.channel.instances().all(&answers));
    for route in routes.collect::<Vec<_>>() {
        let to = &route.direction.to;
        let error = |subject: String, why: &str| {
            let (what, fix) =
                why.split_once("; ").unwrap_or((why, "fix this problem, then run weft check again"));
            Finding::error("copy-refused", to, subject + what, fix)
        };
        let note = |what: String| Finding::note("copy", to, what);
        let has_error = |table: &PlannedTable| {
            let mut own = before.iter().filter(|one| one.channel.as_ref() == Some(&route.channel.name));
            own.any(|one| one.table.as_ref() == Some(&table.table))
        };
        let of_table = |table: &PlannedTable| match &table.refused {
            Some(why) => error(format!("table {} cannot be copied: ", table.table), why),
            None if has_error(table) => note(format!("after the table's error is fixed, {table}")),
            None if table.deletes.iter().any(|deleted| deleted.rows > 0) => {
                let (channel, from) = (&route.channel.name, &route.direction.from);
                let mut fix = format!("make sure that {from} has the correct rows");
                if table.needs_approval {
                    fix += &format!(
                        ". When the copy waits for approval, run: weft copy approve {channel} --to {to}"
                    );
                }
                Finding::warning("copy-deletes", to, table.to_string(), fix)
            }
            None => note(table.to_string()),
        };
        let of_helper = |table: &TableName| {
            note(format!(
                "{table} is a helper table of gh-ost or pt-online-schema-change, and will not be copied"
            ))
        };
        let found = match DryRunPlanner(sites).plan(route, deadline).await {
            Ok((tables, helpers)) => {
                tables.iter().map(of_table).chain(helpers.iter().map(of_helper)).collect()
            }
            Err(why) => vec![error(String::new(), &why.to_string())],
        };
        findings.extend(found.into_iter().map(|finding| finding.of_channel(&route.channel.name)));
    }
    findings
}
