//! Adds to the list of held tables what the status does not have: their sizes, and the statements that wait for them.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use tokio::time::timeout;
use weft_core::apply::hold::issued::IssuedStatements;
use weft_core::apply::hold::position::QueuePosition;
use weft_core::common::instance::DirectionName;
use weft_core::common::scn::Scn;

use super::NodeMigrations;
use super::requests::{MigrationReply, MigrationRequest};
use crate::admin::CommandError;
use crate::admin::held::{HeldDetails, HeldTableSize, HeldTables, WaitingStatement};
use crate::node::operators::insights::TablesRequest;
use crate::node::peers::forward::{other_release, refused};

/// The list is returned without the details that take longer.
const DETAILS_WITHIN: Duration = Duration::from_secs(4);

impl HeldDetails for NodeMigrations {
    fn describe(&self, mut all: Vec<HeldTables>) -> BoxFuture<'_, Vec<HeldTables>> {
        async move {
            let directions = Vec::from_iter(all.iter().map(direction_of).collect::<BTreeSet<_>>());
            let sizes: Vec<_> = directions.iter().map(|name| self.sizes(name)).collect();
            let waiting: Vec<_> = all
                .iter()
                .map(|one| timeout(DETAILS_WITHIN + self.router.current.broker_delay(), self.waiting(one)))
                .collect();
            let (sizes, waiting) = tokio::join!(join_all(sizes), join_all(waiting));
            let sizes: HashMap<_, _> = directions.into_iter().zip(sizes).collect();
            for (one, waiting) in all.iter_mut().zip(waiting) {
                let rows = &sizes[&direction_of(one)];
                let size =
                    |table: &String| Some(HeldTableSize { table: table.clone(), rows: *rows.get(table)? });
                one.sizes = one.held.tables.iter().filter_map(size).collect();
                add_waiting(
                    one,
                    waiting.unwrap_or_else(|_| Err(refused("the nodes did not respond in time".to_owned()))),
                );
            }
            all
        }
        .boxed()
    }

    fn pass_waiting<'a>(&'a self, one: &'a HeldTables) -> BoxFuture<'a, Result<(), CommandError>> {
        async move {
            let regrouped = || {
                refused(format!("the held tables at {} have changed meanwhile. Repeat the command", one.to))
            };
            let line = self.line(one).await?.ok_or_else(regrouped)?;
            let statements: Result<Vec<Scn>, _> =
                one.waiting.iter().map(|waiting| waiting.scn.parse()).collect();
            let request =
                MigrationRequest::Pass(direction_of(one), line.id, statements.map_err(|_| other_release())?);
            self.router.ask(one.to.clone(), request).await.map(drop)
        }
        .boxed()
    }
}

impl NodeMigrations {
    /// Returns the estimated row counts of the channel's tables at the target, or an empty map if the target
    /// does not respond.
    async fn sizes(&self, name: &DirectionName) -> HashMap<String, u64> {
        let request = TablesRequest { channel: Some(name.channel.clone()) };
        let found = timeout(
            DETAILS_WITHIN + self.router.current.broker_delay(),
            self.router.ask(name.to.clone(), request),
        )
        .await;
        let tables = found.ok().and_then(Result::ok).map(|found| found.tables).unwrap_or_default();
        tables.into_iter().map(|figures| (figures.table, figures.rows)).collect()
    }

    /// Returns `None` if the tables have been released or regrouped since the status was taken.
    async fn line(&self, one: &HeldTables) -> Result<Option<QueuePosition>, CommandError> {
        let report = self.place(&direction_of(one)).await?;
        let mut lines = report.place.lines.into_iter().zip(report.held);
        Ok(lines.find(|(_, held)| held.since_ms == one.held.since_ms).map(|(line, _)| line))
    }

    async fn waiting(&self, one: &HeldTables) -> Result<IssuedStatements, CommandError> {
        let Some(line) = self.line(one).await? else { return Ok(IssuedStatements::default()) };
        match self.ask_briefly(&one.from, MigrationRequest::Waiting(direction_of(one), line)).await? {
            MigrationReply::Statements(statements) => Ok(statements),
            _ => Err(other_release()),
        }
    }
}

fn direction_of(one: &HeldTables) -> DirectionName {
    DirectionName { channel: one.channel.clone(), from: one.from.clone(), to: one.to.clone() }
}

fn add_waiting(one: &mut HeldTables, found: Result<IssuedStatements, CommandError>) {
    let (from, to) = (&one.from, &one.to);
    one.problem = match &found {
        Ok(found) if found.unlisted == 0 => None,
        Ok(found) => Some(format!(
            "{} more statements from {from} wait at {to}, and are not listed yet",
            found.unlisted
        )),
        Err(error) => Some(format!("the statements from {from} that wait at {to} cannot be listed: {error}")),
    };
    let numbered =
        one.held.scn.as_ref().filter(|_| one.held.number.is_some() && one.held.statement.is_some());
    let waiting = found.unwrap_or_default().listed.into_iter().map(|issued| WaitingStatement {
        scn: issued.scn.to_string(),
        statement: issued.text,
        destroys: issued.destroys,
    });
    one.waiting = waiting.filter(|waiting| Some(&waiting.scn) != numbered).collect();
}
