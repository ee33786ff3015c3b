//! The HTTP handlers for `/v1/instances`. They show an instance's servers, status and schema history, and
//! switch it to a new primary.

use std::time::Duration;

use actix_web::http::StatusCode;
use actix_web::{HttpRequest, HttpResponse, web};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use weft_actors::status::{ChannelStatus, SourceStatus};
use weft_core::common::moment::Moment;
use weft_core::outputs::global::status::MergerStatus;

use super::access::Caller;
use super::audit::{Change, checked};
use super::globals::SyncedLog;
use super::problem::Refusal;
use super::state::{ApplyQuery, reconfigure};
use super::waits::WaitError;
use super::{AdminState, CommandError, input, uncached_json};
use crate::config::edit;
use crate::watch::report::WatchedTable;

/// The node's operations that these routes need. They work for instances of any site.
pub trait Instances: Send + Sync {
    /// Every instance of all sites.
    fn places(&self) -> Vec<InstancePlace>;
    /// Checks that the server at `to` (`host:port`) can become the instance's primary. Returns the configured
    /// servers that stay as its replicas.
    ///
    /// # Errors
    /// The server is unreachable, was not promoted, or lacks changes. The message says what to do.
    fn successor(&self, instance: String, to: String) -> BoxFuture<'_, Result<Vec<String>, CommandError>>;
    /// Returns the definitions of the replicated tables at a point in time.
    ///
    /// # Errors
    /// That point is outside the schema history.
    fn schema(&self, wanted: SchemaQuery) -> BoxFuture<'_, Result<SchemaView, CommandError>>;
    /// Restarts capture after a gap, without the lost changes. A global instance abandons what its log waits for, and
    /// returns a description of that.
    ///
    /// # Errors
    /// Capture is not stopped at a gap, or a channel reads from the instance.
    fn skip(&self, instance: String) -> BoxFuture<'_, Result<Option<String>, CommandError>>;
    /// Waits until a global binlog contains everything that its members have committed.
    fn sync(&self, instance: String, within: Duration) -> BoxFuture<'_, Result<SyncedLog, WaitError>>;
    /// Returns the tables that are compared continuously, as reported by the nodes that compare them.
    fn watched(&self) -> BoxFuture<'_, Result<Vec<WatchedTable>, CommandError>>;
}

/// An instance, with its site and its servers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct InstancePlace {
    /// The instance's full name, such as `sh.main`.
    pub instance: String,
    pub site: String,
    /// The host and port of each server, as listed in the configuration.
    pub servers: Vec<String>,
    /// The members of a global instance, which has no servers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<String>,
}

/// The servers and the status of an instance.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct InstanceView {
    /// The instance's full name, such as `sh.main`.
    pub instance: String,
    pub site: String,
    /// The host and port of each server, as listed in the configuration.
    pub servers: Vec<String>,
    /// The instance's event buffer on the serving node and on each follower.
    pub sources: Vec<SourceStatus>,
    /// The directions that write to the instance or read from it.
    pub channels: Vec<ChannelStatus>,
    /// The members of a global instance, which has no servers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<String>,
    /// The state of a global instance's log, while a node merges it. docs/reference/global-binlog.md describes its fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub global: Option<MergerStatus>,
}

/// The new primary server of an instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SwitchBody {
    /// The `host:port` of the promoted replica. It must have the same accounts as the instance's other servers.
    pub to: String,
}

/// A request for table definitions at a point in time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaQuery {
    /// Full name of the instance.
    pub instance: String,
    /// The point in time, in a form that [`Moment`] parses. `None` means now.
    pub at: Option<String>,
    /// `schema.table`, or the table's name alone. `None` means all tables.
    pub table: Option<String>,
}

/// The table definitions of an instance at one point in its history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct SchemaView {
    /// The instance's full name, such as `sh.main`.
    pub instance: String,
    /// The SCN of the last transaction that was committed at that point.
    pub scn: String,
    pub tables: Vec<TableView>,
}

/// The definition of one table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct TableView {
    /// The table's name, as `schema.table`.
    pub table: String,
    /// The SCN of the first row change that used this definition.
    pub seen: String,
    pub columns: Vec<ColumnView>,
    /// The columns of the primary key, in key order.
    pub primary_key: Vec<String>,
    pub unique_keys: Vec<UniqueKeyView>,
    pub foreign_keys: Vec<ForeignKeyView>,
    /// True if the column names and signedness came from the binlog (`binlog_row_metadata = FULL`). False if they were
    /// read from the server later.
    pub exact: bool,
    /// DDL statements that ran after the last row change and before the requested point. They may have altered or
    /// dropped the table.
    pub since: Vec<StatementView>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct ColumnView {
    pub name: String,
    /// The column's type as the server reports it, such as `int(10) unsigned`. It is null if the server could not be
    /// queried in time.
    pub column_type: Option<String>,
    pub nullable: bool,
    pub default: Option<String>,
    pub generated: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct UniqueKeyView {
    pub name: String,
    pub columns: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct ForeignKeyView {
    pub columns: Vec<String>,
    /// The referenced table.
    pub parent: String,
    /// The referenced key of that table.
    pub parent_key: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct StatementView {
    pub scn: String,
    pub statement: String,
}

pub(super) async fn list(state: web::Data<dyn AdminState>) -> HttpResponse {
    uncached_json(StatusCode::OK, state.instances().places())
}

pub(super) async fn show(
    path: web::Path<String>,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let name = path.into_inner();
    let missing =
        || CommandError::NotFound(format!("there is no instance {name}; use the full name, such as sh.main"));
    let place = state.instances().places().into_iter().find(|one| one.instance == name);
    let InstancePlace { instance, site, servers, members } = place.ok_or_else(missing)?;
    let mut report = state.status();
    report.sources.retain(|source| source.instance == name);
    report.channels.retain(|channel| channel.from == name || channel.to == name);
    let (sources, channels) = (report.sources, report.channels);
    let mergers = report
        .archives
        .into_iter()
        .filter(|archive| archive.instance == name)
        .filter_map(|archive| archive.global);
    let global = mergers.max_by_key(|merger| merger.term);
    Ok(uncached_json(
        StatusCode::OK,
        InstanceView { instance, site, servers, sources, channels, members, global },
    ))
}

pub(super) async fn switch(
    caller: Caller,
    path: web::Path<String>,
    request: HttpRequest,
    body: web::Bytes,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let instance = path.into_inner();
    let SwitchBody { to } = input::json(&body, r#"{"to": "db2:3306"}"#)?;
    edit::check_host_port(&to).map_err(|error| Refusal::bad(error.to_string()))?;
    let query: ApplyQuery = input::query(&request)?;
    let subject = format!("instance {instance} to {to}");
    let stay = state.instances().successor(instance.clone(), to.clone()).await;
    let change = Change { action: "switch", subject: subject.clone(), detail: String::new() };
    let stay = checked(state.as_ref(), &caller, (!query.dry_run).then_some(change), stay).await?;
    let edit = move |text: &str| edit::set_first_server(text, &instance, &to, &stay);
    reconfigure(&state, &caller, ("switch", subject), query, edit).await
}

/// The query of the route `schema`. The instance is in the path.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct SchemaParameters {
    at: Option<String>,
    table: Option<String>,
}

pub(super) async fn schema(
    path: web::Path<String>,
    request: HttpRequest,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let SchemaParameters { at, table } = input::query(&request)?;
    if let Some(Err(error)) = at.as_ref().map(|at| at.parse::<Moment>()) {
        return Err(Refusal::bad(format!("the query parameter \"at\" is not valid: {error}")));
    }
    let wanted = SchemaQuery { instance: path.into_inner(), at, table };
    Ok(uncached_json(StatusCode::OK, state.instances().schema(wanted).await?))
}

pub(super) async fn watched(state: web::Data<dyn AdminState>) -> Result<HttpResponse, Refusal> {
    Ok(uncached_json(StatusCode::OK, state.instances().watched().await?))
}
