//! What `start = "copy"` will do to each table: the plan that a node would make now.

use futures::FutureExt;
use futures::future::BoxFuture;
use serde_json::Value;
use weft_actors::node::fill::CopyError;
use weft_mysql::apply::table_session::TableSession;

use super::finding::{Finding, Level};
use crate::config::Deployment;
use crate::copy::plan::CopyPlanner;
use crate::copy::report::PlannedTable;
use crate::copy::route::CopyRoute;
use crate::copy::sites::{CopyRequest, CopySites};
use crate::verify::pairs::primary_of;

/// Asks the servers themselves: no node runs yet.
struct DirectSites<'a>(&'a Deployment);

impl DirectSites<'_> {
    async fn open(&self, instance: &str) -> Result<TableSession, CopyError> {
        let primary = primary_of(&self.0.instances[instance]).await;
        Ok(TableSession::open(primary.map_err(|error| CopyError::Interrupted(error.to_string()))?, instance)
            .await?)
    }

    async fn plan(&self, route: CopyRoute<'_>) -> Result<Vec<PlannedTable>, CopyError> {
        let stored = self.open(&route.direction.to).await?.jobs(&route.name()).await?;
        let planner = CopyPlanner { route, sites: self };
        Ok(planner.of_start(stored.planned).await?.iter().map(|job| planner.shown(job)).collect())
    }
}

impl CopySites for DirectSites<'_> {
    fn answer<'a>(
        &'a self,
        instance: &'a str,
        request: CopyRequest,
    ) -> BoxFuture<'a, Result<Value, CopyError>> {
        let CopyRequest::Look { tables, question, .. } = request else {
            unreachable!("the plan of a start only looks")
        };
        async move { question.answer(&mut self.open(instance).await?, &tables).await }.boxed()
    }
}

/// Of the channels whose instances both `answer`. `before`: what else was found.
pub(super) async fn look(
    deployment: &Deployment,
    before: &[Finding],
    answers: impl Fn(&str) -> bool,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    let routes = CopyRoute::all(deployment)
        .filter(|route| route.channel.copies && route.channel.instances().all(&answers));
    for route in routes.collect::<Vec<_>>() {
        let to = &route.direction.to;
        let error = |line: String| {
            let (what, fix) = line.split_once("; ").unwrap_or((&line, "see to that, and check again"));
            Finding::error("copy-refused", to, what, fix)
        };
        let note = |what: String| Finding { level: Level::Note, ..Finding::error("copy", to, what, "") };
        let has_error = |table: &PlannedTable| {
            let mut own = before.iter().filter(|one| one.channel.as_ref() == Some(&route.channel.name));
            own.any(|one| one.table.as_ref() == Some(&table.table))
        };
        let of_table = |table: &PlannedTable| match table.refused {
            Some(_) => error(format!("the copy of {table}")),
            None if has_error(table) => note(format!("once its error is mended, {table}")),
            None => note(table.to_string()),
        };
        let planned = DirectSites(deployment).plan(route).await;
        let found =
            planned.map_or_else(|why| vec![error(why.to_string())], |all| all.iter().map(of_table).collect());
        findings.extend(found.into_iter().map(|finding| finding.of_channel(&route.channel.name)));
    }
    findings
}
