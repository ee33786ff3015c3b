//! The HTTP handlers for `/v1/verify`. They start, show and stop comparisons of a channel's tables, and
//! update the lists of unverified and differing tables.

use std::collections::BTreeMap;
use std::sync::Arc;

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, web};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};

use super::access::Caller;
use super::audit::{Change, carry_out};
use super::problem::Refusal;
use super::state::Done;
use super::{AdminState, CommandError, input, uncached_json};

/// The node's operations that these routes need. None of them waits for a comparison.
pub trait Verifications: Send + Sync {
    /// Starts comparing the channel's tables, and returns the run's id.
    ///
    /// # Errors
    /// There is no such channel, or another comparison is running.
    fn start(&self, channel: &str) -> Result<u64, CommandError>;
    /// Returns the recent runs, newest first.
    fn runs(&self) -> Vec<Run>;
    /// Stops a run.
    ///
    /// # Errors
    /// There is no run with this id, or it has ended.
    fn stop(&self, id: u64) -> Result<(), CommandError>;
    /// Clears the marks of unverified and differing tables without a comparison, and returns their number.
    ///
    /// # Errors
    /// There are none, or an instance of the channel cannot be reached.
    fn dismiss(&self, marks: Dismissal) -> BoxFuture<'_, Result<u64, CommandError>>;
    /// Adds the results of a comparison that ran outside the nodes to the status.
    ///
    /// # Errors
    /// There is no such channel.
    fn report(&self, findings: ChannelFindings) -> BoxFuture<'_, Result<(), CommandError>>;
}

/// What `weft verify --config` found in some tables of a channel.
#[derive(Debug, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChannelFindings {
    pub channel: String,
    /// How long ago the comparison started. Differences that the nodes have found since then are kept.
    pub took_ms: u64,
    pub tables: Vec<TableFinding>,
}

/// The result for one table. The table is equal if no key differs and `problem` is null.
#[derive(Debug, Clone, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TableFinding {
    /// The table's schema at the channel's first instance.
    pub schema: String,
    /// The table's name at the channel's first instance.
    pub table: String,
    /// The number of keys that differ.
    pub different: u64,
    /// The table or column that only some instances have.
    pub problem: Option<String>,
}

/// The unverified or differing tables to remove from the status without comparing them.
#[derive(Debug, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Dismissal {
    pub channel: String,
    /// The table as the status shows it. Null means all tables of the channel.
    pub table: Option<String>,
}

#[derive(Serialize, Deserialize, utoipa::ToSchema)]
pub struct Dismissed {
    /// How many entries were removed from the status.
    pub marks: u64,
}

/// One comparison of a channel's tables.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Run {
    /// The comparison's number on this node. Numbers restart at 1 when the node restarts.
    pub id: u64,
    pub channel: String,
    pub state: RunState,
    /// When the comparison started, in milliseconds since 1970.
    pub started_ms: u64,
    pub ended_ms: Option<u64>,
    pub pairs: Vec<RunPair>,
    /// Why the comparison is incomplete. Problems with a single table are listed with that table.
    pub problem: Option<String>,
    /// Directions that did not apply changes during the comparison. Their waiting changes look like differences.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not_applying: Vec<String>,
}

/// The state of a comparison. `incomplete` means that no difference was found but not everything could be compared.
/// `stopped` means that an operator stopped it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum RunState {
    Running,
    Identical,
    Different,
    /// No difference was found, and not everything could be compared.
    Incomplete,
    /// By an operator.
    Stopped,
}

/// The results for two instances of the channel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct RunPair {
    /// The full name of the first instance.
    pub left: String,
    /// The full name of the second instance.
    pub right: String,
    /// The tables, in the order in which they are compared.
    pub tables: Vec<RunTable>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct RunTable {
    pub table: String,
    pub state: TableState,
    /// The number of rows compared so far.
    pub rows: u64,
    /// The tables and columns that only one of the two instances has.
    pub shape: Vec<String>,
    /// The number of keys that differ. The comparison of a table ends when it has found 1,000.
    pub different: u64,
    /// The first 100 keys that differ.
    pub keys: Vec<DifferentKey>,
    pub problems: Vec<String>,
    /// Present if a later repair on this node left the whole table equal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resolved: Option<Resolution>,
}

/// How a difference was resolved.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Resolution {
    /// The instance whose rows were kept; null if the repair found the rows equal or used several instances.
    pub repaired_from: Option<String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum TableState {
    #[default]
    Waiting,
    Running,
    Done,
}

/// A row that differs between two instances.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct DifferentKey {
    /// The primary key's values by column.
    pub key: BTreeMap<String, String>,
    /// The full name of the instance that lacks the row. It is null if both instances have the row.
    pub missing_at: Option<String>,
    /// The columns that differ, if both instances have the row.
    pub columns: Vec<String>,
    /// The beginning of each differing value, by instance and column. It is empty if the channel masks any column.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub values: BTreeMap<String, BTreeMap<String, Option<String>>>,
    /// Present if a later repair on this node left the row equal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resolved: Option<Resolution>,
}

/// The channel to compare.
#[derive(Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct StartRun {
    channel: String,
}

/// The id of the comparison or repair that was started.
#[derive(Serialize, utoipa::ToSchema)]
pub(super) struct Started {
    pub id: u64,
}

pub(super) async fn start(
    caller: Caller,
    body: web::Bytes,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let StartRun { channel } = input::json(&body, r#"{"channel": "orders"}"#)?;
    let change = Change { action: "verify", subject: format!("channel {channel}"), detail: String::new() };
    let work = |state: Arc<dyn AdminState>| async move { state.verifications().start(&channel) };
    let id = carry_out(&state, &caller, change, work).await?;
    Ok(uncached_json(StatusCode::ACCEPTED, Started { id }))
}

pub(super) async fn dismiss(
    caller: Caller,
    body: web::Bytes,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let marks: Dismissal = input::json(&body, r#"{"channel": "orders"}"#)?;
    let detail = marks.table.clone().unwrap_or_else(|| "all tables".to_owned());
    let change = Change {
        action: "dismiss",
        subject: format!("unverified tables of channel {}", marks.channel),
        detail,
    };
    let work = |state: Arc<dyn AdminState>| async move { state.verifications().dismiss(marks).await };
    Ok(uncached_json(StatusCode::OK, Dismissed { marks: carry_out(&state, &caller, change, work).await? }))
}

pub(super) async fn report(
    caller: Caller,
    body: web::Bytes,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let findings: ChannelFindings =
        input::json(&body, r#"{"channel": "orders", "took_ms": 500, "tables": []}"#)?;
    let subject = format!("differences of channel {}", findings.channel);
    let change = Change { action: "report", subject, detail: String::new() };
    let work = |state: Arc<dyn AdminState>| async move { state.verifications().report(findings).await };
    carry_out(&state, &caller, change, work).await?;
    Ok(uncached_json(StatusCode::OK, Done { done: true }))
}

pub(super) async fn runs(state: web::Data<dyn AdminState>) -> HttpResponse {
    uncached_json(StatusCode::OK, state.verifications().runs())
}

pub(super) async fn run(
    id: web::Path<u64>,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let found = state.verifications().runs().into_iter().find(|run| run.id == *id);
    Ok(uncached_json(StatusCode::OK, found.ok_or_else(|| no_such_run(*id))?))
}

pub(super) async fn stop(
    caller: Caller,
    id: web::Path<u64>,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let id = id.into_inner();
    let change = Change { action: "stop", subject: format!("verify run {id}"), detail: String::new() };
    let work = |state: Arc<dyn AdminState>| async move { state.verifications().stop(id) };
    carry_out(&state, &caller, change, work).await?;
    Ok(uncached_json(StatusCode::OK, Done { done: true }))
}

/// Returns the error for an unknown id. A node forgets runs when it restarts, and keeps only the last few.
pub fn no_such_run(id: u64) -> CommandError {
    CommandError::NotFound(format!(
        "this node has no verify run {id}; GET /v1/verify lists its recent comparisons"
    ))
}
