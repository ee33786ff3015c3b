//! The HTTP handlers for `/v1/conflicts`. They list an instance's conflict log, and restore the row that lost
//! a conflict.

use std::sync::Arc;

use actix_web::http::StatusCode;
use actix_web::{HttpRequest, HttpResponse, web};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use weft_core::apply::applier::merge::{ColumnGiven, Loss, MergeAccount};
use weft_core::transport::filter::resolver::Row;

use super::access::Caller;
use super::audit::{Change, carry_out};
use super::problem::Refusal;
use super::state::Done;
use super::{AdminState, CommandError, input, uncached_json};

/// The default number of conflicts in a response.
const LIMIT: u32 = 50;
/// The maximum, which is low because rows may be long.
const LIMIT_MAX: u32 = 200;

/// The node's operations that these routes need.
pub trait Conflicts: Send + Sync {
    /// Returns entries from the conflict log of an instance at any site, newest first.
    fn list(&self, wanted: ConflictQuery) -> BoxFuture<'_, Result<ConflictList, CommandError>>;
    /// Writes the row that lost the conflict `id` of the instance, as an application would.
    fn replay(&self, instance: String, id: u64) -> BoxFuture<'_, Result<(), CommandError>>;
}

/// The filter for a list of conflicts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ConflictQuery {
    /// The full name of the instance whose conflict log is read.
    pub instance: String,
    pub channel: Option<String>,
    /// `schema.table`, or the table's name alone.
    pub table: Option<String>,
    /// A value of one of the rows, or a key as it is printed, such as `id = 7`.
    pub key: Option<String>,
    /// Selects only smaller ids. For the next page, pass the last id of the previous one.
    pub before: Option<u64>,
    /// From 1 to 200. The default is 50.
    pub limit: Option<u32>,
}

/// A page of an instance's conflict log, newest first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct ConflictList {
    pub instance: String,
    pub conflicts: Vec<Conflict>,
}

/// An entry of the conflict log. Most entries describe a row that was changed at two sites at the same time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Conflict {
    /// The entry's number. It increases over time, and is unique only within this instance.
    pub id: u64,
    /// When the conflict was resolved, in milliseconds since 1970.
    pub time_ms: u64,
    pub channel: String,
    /// The full name of the direction's source instance.
    pub source: String,
    /// The SCN of the incoming change.
    pub scn: String,
    pub table: String,
    /// The primary key's values by column. It is empty if the key was not recorded.
    pub key: Row,
    pub incoming: ConflictSide,
    pub local: ConflictSide,
    /// The result of last-write-wins, such as `incoming-won` or `local-won`, or `merged`. It is the column `verdict` of
    /// the table `weft.conflict`.
    pub verdict: String,
    /// The later decision of the channel's rule or of an operator: `open`, `upheld`, `overturned`, `superseded` or
    /// `abandoned`.
    pub ruling: Option<String>,
    /// The rule or operator that made the decision in `ruling`.
    pub ruled_by: Option<String>,
    /// `inserts` means that both sites inserted a row with the same primary key or unique value, and one of the rows
    /// was lost. `loss` means that a merge did not keep every write.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// Whether the row that lost can be restored. This requires that it was recorded, and that the row that won is
    /// unchanged.
    pub replayable: bool,
    /// True if the row that won has changed since the conflict. `replayable` is then false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub changed_since: bool,
    /// True if `changed_since` is true and the current row equals the row that lost. The row was then restored at one
    /// of the sites.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restored: bool,
    /// The details of the merge, if the verdict is `merged`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub merged: Option<MergeView>,
    /// What was skipped or rewound, if the verdict is `skipped` or `rewound`. Such entries have no table or rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// How the local row and the incoming changes were merged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct MergeView {
    /// How many incoming changes were merged together. The conflict's field `incoming` shows the last of them.
    pub changes: u32,
    /// The columns in which the local and the incoming row differed.
    pub columns: Vec<MergedColumn>,
    pub lost: Vec<LostWrite>,
}

/// One column of a merged row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct MergedColumn {
    pub column: String,
    /// The column's value in the merged row, truncated to 200 characters.
    pub value: Option<String>,
    /// Where the value came from: `incoming`, `local` or `both`.
    pub from: String,
    /// For a summed column: the amount that the incoming changes added.
    pub added: Option<String>,
}

/// A write that was left out of the merged row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct LostWrite {
    pub column: String,
    /// The value that was written. For a summed column, it is the amount that would have been added.
    pub value: Option<String>,
    /// Which write was lost: `incoming` or `local`.
    pub of: String,
    /// `later-write` if a later write replaced it, `check` if it would have violated a CHECK constraint, or `range` if
    /// the sum would have been out of range.
    pub cause: String,
}

impl From<MergeAccount> for MergeView {
    fn from(account: MergeAccount) -> MergeView {
        let column = |ColumnGiven { column, value, from, added }| MergedColumn {
            column,
            value,
            from: from.as_str().to_owned(),
            added,
        };
        let lost = |Loss { column, value, of, cause }| LostWrite {
            column,
            value,
            of: of.as_str().to_owned(),
            cause: cause.as_str().to_owned(),
        };
        MergeView {
            changes: account.changes,
            columns: account.columns.into_iter().map(column).collect(),
            lost: account.lost.into_iter().map(lost).collect(),
        }
    }
}

/// One of the two rows of a conflict.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct ConflictSide {
    /// The row's values as text, by column. It is null if the row was deleted or never existed.
    pub row: Option<Row>,
    /// True if the row exists but is too long to be shown.
    pub too_long: bool,
    /// When the row was written, in milliseconds since 1970.
    pub time_ms: Option<u64>,
    /// The instance at which the row was written.
    pub instance: Option<String>,
    pub site: Option<String>,
}

pub(super) async fn list(
    request: HttpRequest,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let wanted: ConflictQuery = input::query(&request)?;
    let limit = wanted.limit.unwrap_or(LIMIT);
    if !(1..=LIMIT_MAX).contains(&limit) {
        return Err(Refusal::bad(format!(
            "the query parameter \"limit\" must be from 1 to {LIMIT_MAX}, but it is {limit}"
        )));
    }
    let wanted = ConflictQuery { limit: Some(limit), ..wanted };
    Ok(uncached_json(StatusCode::OK, state.conflicts().list(wanted).await?))
}

pub(super) async fn replay(
    caller: Caller,
    path: web::Path<(String, u64)>,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let (instance, id) = path.into_inner();
    let subject = format!("conflict {id} of {instance}");
    let change = Change { action: "replay", subject, detail: String::new() };
    let work = |state: Arc<dyn AdminState>| async move { state.conflicts().replay(instance, id).await };
    carry_out(&state, &caller, change, work).await?;
    Ok(uncached_json(StatusCode::OK, Done { done: true }))
}
