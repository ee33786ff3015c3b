//! Handles queries about an instance, such as its schema history, the SCN at a point in time, or whether
//! another server can replace its primary. Each query is forwarded to the node that serves the instance.

mod source_tables;
mod statements;
mod table_view;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use weft_actors::binlog::args::ReplicatorArgs;
use weft_actors::binlog::buffer_search::committed_by;
use weft_actors::binlog::gap;
use weft_actors::ports::BufferError;
use weft_actors::ports::holding::TableAtServer;
use weft_core::apply::applier::rekey::RenameProgress;
use weft_core::capture::binlog::primary::LastCaptured;
use weft_core::capture::binlog::resume::{CapturedServer, captured_flavour};
use weft_core::capture::binlog::successor::CapturedHistory;
use weft_core::capture::schema_history::table_at::{altered_since, tables_at};
use weft_core::common::catalog::TableVersion;
use weft_core::common::instance::DirectionName;
use weft_core::common::moment::{Moment, NotAMoment};
use weft_core::common::scn::Scn;
use weft_core::common::stop::Reason;
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;

use crate::admin::CommandError;
use crate::admin::globals::SyncedLog;
use crate::admin::instances::{InstancePlace, Instances, SchemaQuery, SchemaView};
use crate::admin::waits::WaitError;
use crate::config::{Deployment, Instance, ServerAccess, edit};
use crate::copy::source::TableOrigin;
use crate::node::peers::forward::{self, InstanceRouter, not_open, other_release, refused};
use crate::node::peers::global;
use crate::node::rpc::RequestKind;
use crate::node::runtime::Runtime;
use crate::watch::report::WatchedTable;

/// The maximum number of characters of a statement that an error message quotes.
const STATEMENT_MAX: usize = 100;

/// Handles queries about instances, or forwards them to the serving node.
pub struct InstanceQueries(pub InstanceRouter);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum InstanceQuery {
    /// Asks whether this server can become the instance's primary.
    Successor(String),
    Schema(SchemaQuery),
    /// Asks for the SCN after which a channel (the first field) must restart, to repeat all changes since a
    /// moment (the second).
    Since(String, String),
    /// Asks for the last transaction that was committed by this moment.
    CommittedBy(String),
    Look(TableName, Micros),
    /// Asks for the origins of the DDL statements that ran on the table after this SCN.
    AlteredBy(TableName, String),
    /// Asks for the tables that the instance's node compares continuously.
    Watched,
    /// Restarts capture after a gap, without the lost changes.
    Skip,
    /// See [`statements::rename_progress`].
    RenameProgress(DirectionName, TableName, (Scn, Scn)),
    /// Whether the binlog shows that the table existed before this SCN.
    HasSeen(TableName, Scn),
}

#[derive(Debug, Serialize, Deserialize)]
pub enum InstanceReply {
    Stay(Vec<String>),
    Scn(String),
    Schema(SchemaView),
    Look(TableAtServer),
    AlteredBy(Vec<u32>),
    Watched(Vec<WatchedTable>),
    Done,
    RenameProgress(RenameProgress),
    HasSeen(bool),
}

impl Instances for InstanceQueries {
    fn places(&self) -> Vec<InstancePlace> {
        let place = |instance: &Instance| InstancePlace {
            instance: instance.name.clone(),
            site: instance.site.clone(),
            servers: instance.places().collect(),
            members: instance.global.iter().flat_map(|global| global.members.clone()).collect(),
        };
        self.0.current.get().neighbours.deployment.instances.values().map(place).collect()
    }

    fn successor(&self, instance: String, to: String) -> BoxFuture<'_, Result<Vec<String>, CommandError>> {
        async move {
            match self.0.ask(instance, InstanceQuery::Successor(to)).await? {
                InstanceReply::Stay(stay) => Ok(stay),
                _ => Err(other_release()),
            }
        }
        .boxed()
    }

    fn schema(&self, wanted: SchemaQuery) -> BoxFuture<'_, Result<SchemaView, CommandError>> {
        async move {
            match self.0.ask(wanted.instance.clone(), InstanceQuery::Schema(wanted)).await? {
                InstanceReply::Schema(schema) => Ok(schema),
                _ => Err(other_release()),
            }
        }
        .boxed()
    }

    fn skip(&self, instance: String) -> BoxFuture<'_, Result<Option<String>, CommandError>> {
        if self.0.current.get().neighbours.deployment.global(&instance).is_some() {
            // Its own capture stops at a gap if the log was purged while no feed read it.
            return async move {
                match self.0.ask(instance.clone(), InstanceQuery::Skip).await {
                    Ok(_) => Ok(None),
                    Err(_) => global::skip(&self.0, instance).await.map(Some),
                }
            }
            .boxed();
        }
        self.0.ask(instance, InstanceQuery::Skip).map(|answer| answer.map(|_| None)).boxed()
    }

    fn sync(&self, instance: String, within: Duration) -> BoxFuture<'_, Result<SyncedLog, WaitError>> {
        async move { global::sync(&self.0, &instance, within).await }.boxed()
    }

    fn watched(&self) -> BoxFuture<'_, Result<Vec<WatchedTable>, CommandError>> {
        async move {
            let deployment = self.0.current.get().neighbours.deployment.clone();
            let watched = deployment.channels.values().filter(|channel| channel.verify.is_some());
            let mut all = Vec::new();
            for instance in BTreeSet::from_iter(watched.map(|channel| channel.directions[0].to.clone())) {
                match self.0.ask(instance, InstanceQuery::Watched).await? {
                    InstanceReply::Watched(tables) => all.extend(tables),
                    _ => return Err(other_release()),
                }
            }
            Ok(all)
        }
        .boxed()
    }
}

impl InstanceQueries {
    /// Returns the SCN before which a direction must pause, so that it applies nothing from the SCN `until`
    /// on, or nothing after the time `until`.
    ///
    /// # Errors
    /// `until` is neither an SCN nor a time, or is outside the history.
    pub async fn end_of(&self, instance: &str, until: &str) -> Result<Scn, CommandError> {
        if let Moment::Scn(scn) = until.parse().map_err(|error: NotAMoment| refused(error.to_string()))? {
            return Ok(scn.transaction());
        }
        match self.0.ask(instance.to_owned(), InstanceQuery::CommittedBy(until.to_owned())).await? {
            InstanceReply::Scn(last) => last
                .parse()
                .map(|last: Scn| Scn { log_pos: last.log_pos + 1, ..last })
                .map_err(|_| other_release()),
            _ => Err(other_release()),
        }
    }

    /// Returns the SCN after which a channel that reads from the instance must restart, to repeat all changes
    /// since the moment `since`.
    ///
    /// # Errors
    /// The history does not reach back that far, or a table has been altered since then.
    pub async fn begin_again(
        &self,
        instance: &str,
        channel: &str,
        since: String,
    ) -> Result<String, CommandError> {
        match self.0.ask(instance.to_owned(), InstanceQuery::Since(channel.to_owned(), since)).await? {
            InstanceReply::Scn(scn) => Ok(scn),
            _ => Err(other_release()),
        }
    }
}

impl forward::InstanceRequest for InstanceQuery {
    const KIND: RequestKind = RequestKind::Instances;
    type Answer = InstanceReply;

    fn is_for(&self, runtime: &Runtime, instance: &str) -> bool {
        runtime.serves(instance)
    }

    async fn answer(self, runtime: &Runtime, instance: &str) -> Result<InstanceReply, CommandError> {
        match self {
            InstanceQuery::Successor(to) => successor(runtime, instance, &to).await.map(InstanceReply::Stay),
            InstanceQuery::Schema(wanted) => schema(runtime, wanted).await.map(InstanceReply::Schema),
            InstanceQuery::Since(channel, since) => {
                begin_again(runtime, instance, &channel, &since).await.map(InstanceReply::Scn)
            }
            InstanceQuery::CommittedBy(moment) => {
                let args = capture_of(runtime, instance)
                    .ok_or_else(|| refused(format!("no channel reads from {instance}")))?;
                let moment = moment.parse().map_err(|error: NotAMoment| refused(error.to_string()))?;
                Ok(InstanceReply::Scn(scn_of(args.clone(), moment).await?.to_string()))
            }
            InstanceQuery::Look(table, time) => {
                let look = match runtime.table_origin(instance) {
                    TableOrigin::Server(servers) => {
                        weft_mysql::table_snapshot::at(&servers.primary().endpoint, &table, time).await
                    }
                    TableOrigin::Global(members, _) => members.look(&table, time).await,
                };
                look.map(InstanceReply::Look).map_err(refused)
            }
            InstanceQuery::AlteredBy(table, since) => {
                let since = since.parse().map_err(|_| other_release())?;
                let history = statements::since(runtime, instance, table, since).await?;
                Ok(InstanceReply::AlteredBy(history.ids().map(|id| id.origin.0).collect()))
            }
            InstanceQuery::RenameProgress(asking, table, scns) => {
                statements::rename_progress(runtime, &asking, table, scns)
                    .await
                    .map(InstanceReply::RenameProgress)
            }
            InstanceQuery::HasSeen(table, scn) => {
                statements::has_seen(runtime, instance, &table, scn).map(InstanceReply::HasSeen)
            }
            InstanceQuery::Skip => skip(runtime, instance).map(|()| InstanceReply::Done),
            InstanceQuery::Watched => {
                let channels = runtime.neighbours.deployment.channels.values();
                let here = channels.filter(|channel| channel.directions[0].to == instance);
                Ok(InstanceReply::Watched(
                    here.flat_map(|channel| runtime.watched[&channel.name].get().tables).collect(),
                ))
            }
        }
    }
}

/// Restarts capture after a gap. This is refused if channels read from the instance, because their
/// resynchronization must handle the gap.
fn skip(runtime: &Runtime, instance: &str) -> Result<(), CommandError> {
    let lost = capture_of(runtime, instance)
        .and_then(|args| Some((args, args.status_cell.get().stop_reason.filter(Reason::is_gap)?)));
    let (args, why) = lost.ok_or_else(|| {
        refused(format!(
            "capture of {instance} is not stopped at lost changes, so there is nothing to skip. Check its \
             state in weft status"
        ))
    })?;
    if runtime.neighbours.deployment.is_read_by_channel(instance) {
        return Err(refused(why.to_string()));
    }
    gap::give_up(args);
    Ok(())
}

fn capture_of<'a>(runtime: &'a Runtime, instance: &str) -> Option<&'a Arc<ReplicatorArgs>> {
    let worker = runtime.workers.iter().find(|worker| worker.instance == instance)?;
    Some(&worker.captured.as_ref()?.args)
}

/// Checks the server that an operator names as the new primary, and the instance's current servers. Returns
/// the current servers that stay in the instance.
async fn successor(runtime: &Runtime, instance: &str, to: &str) -> Result<Vec<String>, CommandError> {
    let deployment = &runtime.neighbours.deployment;
    let servers = runtime.servers.get(instance).ok_or_else(|| not_open(runtime, instance))?;
    let text = edit::set_first_server(deployment.text(), instance, to, &[])?;
    let named = Deployment::parse(&deployment.file, &text).map_err(|problem| refused(problem.to_string()))?;
    let found = named.instances[instance].servers().map_err(|error| refused(error.to_string()))?;
    let endpoint = found
        .first()
        .map(ServerAccess::endpoint)
        .ok_or_else(|| refused(format!("{to} does not name a database server")))?;
    let captured = capture_of(runtime, instance).and_then(|args| {
        let catalog = args.buffer.catalog();
        let CapturedServer { server_id, .. } = CapturedServer::newest_of(&catalog)?;
        let last = LastCaptured { server_id, gtids: args.reached.get().gtids };
        Some(CapturedHistory { last, flavour: captured_flavour(&catalog) })
    });
    let stay = servers.successor(&endpoint, captured.as_ref()).await;
    let stay =
        stay.map_err(|reason| refused(format!("{instance} cannot be switched to the new server: {reason}")))?;
    let places: Vec<String> = deployment.instances[instance].places().collect();
    Ok(stay.into_iter().filter_map(|index| places.get(index).cloned()).collect())
}

async fn schema(runtime: &Runtime, wanted: SchemaQuery) -> Result<SchemaView, CommandError> {
    let instance = wanted.instance;
    let nothing = || {
        refused(format!(
            "{instance} has no schema history, because no channel reads from it, or nothing has been \
             captured yet"
        ))
    };
    let args = capture_of(runtime, &instance).ok_or_else(nothing)?.clone();
    let moment = wanted.at.map(|at| at.parse::<Moment>()).transpose();
    let moment = moment.map_err(|error| refused(error.to_string()))?;
    let catalog = args.buffer.catalog();
    let (Some(first), Some(newest)) = (catalog.first(), args.buffer.newest()) else { return Err(nothing()) };
    let begins = first.began;
    let at = match moment {
        None => newest,
        // The schema history reaches further back than the buffer.
        Some(Moment::Scn(scn)) => scn.transaction(),
        Some(moment) => scn_of(args, moment).await?,
    };
    if at > newest || at < begins {
        return Err(refused(format!(
            "SCN {at} is outside the schema history of {instance}, which covers {begins} to {newest}"
        )));
    }
    let is_wanted = |table: &TableVersion| {
        let is_it = |wanted: &String| *wanted == table.name.to_string() || *wanted == table.name.table;
        wanted.table.as_ref().is_none_or(is_it)
    };
    let tables = tables_at(&catalog, at);
    let tables = tables.iter().filter(|one| !one.table.name.is_internal() && is_wanted(one.table));
    Ok(SchemaView { instance, scn: at.to_string(), tables: tables.map(table_view::shown).collect() })
}

/// Returns the SCN of the last change that was committed by the given moment.
///
/// # Errors
/// The event buffer does not reach back that far.
async fn scn_of(args: Arc<ReplicatorArgs>, moment: Moment) -> Result<Scn, CommandError> {
    let instance = args.instance.clone();
    let found = tokio::task::spawn_blocking(move || {
        let scn = committed_by(args.buffer.as_ref(), moment)?;
        Ok::<_, BufferError>((scn, args.buffer.oldest()))
    });
    let found = found
        .await
        .map_err(|error| refused(format!("the event buffer of {instance} cannot be searched: {error}")))?;
    let (scn, oldest) = found
        .map_err(|error| refused(format!("the event buffer of {instance} cannot be searched: {error}")))?;
    scn.ok_or_else(|| {
        let oldest = oldest.map_or_else(|| "none".to_owned(), |oldest| oldest.to_string());
        refused(format!(
            "the event buffer of {instance} does not reach back to {moment}. Its oldest SCN is {oldest}. \
             Older changes were deleted to make room, or were made before the node that now serves \
             {instance} had joined its site, in which case that node never received them"
        ))
    })
}

async fn begin_again(
    runtime: &Runtime,
    instance: &str,
    channel: &str,
    since: &str,
) -> Result<String, CommandError> {
    let deployment = &runtime.neighbours.deployment;
    let reads = |name: &str| refused(format!("channel {name} does not read from {instance}"));
    let tables = deployment.channels.get(channel).ok_or_else(|| reads(channel))?.tables_at(instance);
    let args = capture_of(runtime, instance).ok_or_else(|| reads(channel))?.clone();
    let moment = since.parse().map_err(|error: NotAMoment| refused(error.to_string()))?;
    let scn = scn_of(args.clone(), moment).await?;
    let catalog = args.buffer.catalog();
    if let Some((altered, statement)) = altered_since(&catalog, scn, &tables) {
        let statement: String = statement.split_whitespace().collect::<Vec<_>>().join(" ");
        let statement: String = statement.chars().take(STATEMENT_MAX).collect();
        return Err(refused(format!(
            "a table of channel {channel} was altered at {instance} at SCN {altered} ({statement}), so \
             earlier row changes no longer match its contents. Rewind no further than that SCN, or copy the \
             table again with weft copy start"
        )));
    }
    Ok(scn.to_string())
}
