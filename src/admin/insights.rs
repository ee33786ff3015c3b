//! The HTTP handlers for the console's background information: the last day's history, table statistics, and
//! each node's resources and log.

use actix_web::http::StatusCode;
use actix_web::{HttpRequest, HttpResponse, web};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};

use super::problem::Refusal;
use super::{AdminState, CommandError, input, uncached_json};
use crate::history::report::HistoryReport;

/// The node's operations that these routes need. Each fails for an unknown name.
pub trait Insights: Send + Sync {
    /// Returns the history. With a channel, it has that channel's points, and only the events that concern
    /// it.
    fn history(&self, channel: Option<String>) -> BoxFuture<'_, Result<HistoryReport, CommandError>>;
    fn tables_of_channel(&self, channel: String) -> BoxFuture<'_, Result<ChannelTables, CommandError>>;
    /// Returns all tables that a channel could replicate.
    fn tables_of_instance(&self, instance: String) -> BoxFuture<'_, Result<InstanceTables, CommandError>>;
    fn machine(&self, node: String) -> BoxFuture<'_, Result<NodeMachine, CommandError>>;
    fn log(&self, node: String) -> BoxFuture<'_, Result<LogLines, CommandError>>;
}

/// The tables of a channel at both of its instances.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct ChannelTables {
    /// One entry for each instance, with the source first. A table that the channel renames is listed under
    /// its name at the source.
    pub instances: Vec<InstanceTables>,
}

/// The current tables of one instance.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct InstanceTables {
    pub instance: String,
    /// The tables, sorted by name.
    pub tables: Vec<TableFigures>,
    /// Why the list is empty or incomplete.
    pub problem: Option<String>,
}

/// Statistics for one table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct TableFigures {
    /// The table's name, as `schema.table`.
    pub table: String,
    /// The number of rows, as estimated by the server.
    pub rows: u64,
    /// When the table last changed, in milliseconds since 1970. It is null if the table has not changed since the
    /// server started or opened the table.
    pub changed_ms: Option<u64>,
    /// The channel's conflicts that this instance recorded for the table in the last 24 hours. Repairs and skipped rows
    /// are not counted.
    pub conflicts_24h: u64,
    /// The rows that repairs and copies replaced at other instances with this instance's rows in the last 24 hours.
    #[serde(default)]
    pub repairs_24h: u64,
}

/// A node's process and disk. A field is null if the node did not report it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct NodeMachine {
    pub version: Option<String>,
    /// When the node started, in milliseconds since 1970.
    pub started_ms: Option<u64>,
    /// The resident memory. It excludes memory-mapped files, which the operating system can reclaim.
    pub memory_bytes: Option<u64>,
    /// The free space on the disk that holds the node's data directory.
    pub disk_free_bytes: Option<u64>,
    pub disk_size_bytes: Option<u64>,
    /// Why the node did not report these figures.
    pub problem: Option<String>,
}

/// The most recent lines that a node has logged since it started, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct LogLines {
    pub lines: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct HistoryQuery {
    channel: Option<String>,
}

type Answered = Result<HttpResponse, Refusal>;

pub(super) async fn history(request: HttpRequest, state: web::Data<dyn AdminState>) -> Answered {
    let HistoryQuery { channel } = input::query(&request)?;
    Ok(uncached_json(StatusCode::OK, state.insights().history(channel).await?))
}

pub(super) async fn of_channel(name: web::Path<String>, state: web::Data<dyn AdminState>) -> Answered {
    Ok(uncached_json(StatusCode::OK, state.insights().tables_of_channel(name.into_inner()).await?))
}

pub(super) async fn of_instance(name: web::Path<String>, state: web::Data<dyn AdminState>) -> Answered {
    Ok(uncached_json(StatusCode::OK, state.insights().tables_of_instance(name.into_inner()).await?))
}

pub(super) async fn machine(name: web::Path<String>, state: web::Data<dyn AdminState>) -> Answered {
    Ok(uncached_json(StatusCode::OK, state.insights().machine(name.into_inner()).await?))
}

pub(super) async fn log(name: web::Path<String>, state: web::Data<dyn AdminState>) -> Answered {
    Ok(uncached_json(StatusCode::OK, state.insights().log(name.into_inner()).await?))
}
