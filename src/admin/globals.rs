//! The HTTP handlers that wait for a global binlog, and abandon what it waits for.

use std::time::Duration;

use actix_web::http::StatusCode;
use actix_web::{HttpRequest, HttpResponse, web};
use serde::{Deserialize, Serialize};

use super::access::Caller;
use super::audit::{Change, Outcome, carry_out};
use super::problem::Refusal;
use super::waits::parse_timeout;
use super::{AdminState, input, uncached_json};

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);

/// A point of a global binlog that covers everything that its members committed before the request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct SyncedLog {
    /// The global instance's full name, such as `sh.all`.
    pub instance: String,
    pub file: String,
    pub position: u64,
    /// The same point as a GTID position.
    pub gtid: String,
}

/// The result of a skip.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Skipped {
    pub done: bool,
    /// For a global instance, what its log has abandoned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abandoned: Option<String>,
}

impl Outcome for Skipped {
    fn outcome(&self) -> String {
        self.abandoned.as_ref().map_or_else(|| "done".to_owned(), |what| format!("done: {what}"))
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct SyncParameters {
    timeout: Option<String>,
}

pub(super) async fn sync(
    path: web::Path<String>,
    request: HttpRequest,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let SyncParameters { timeout } = input::query(&request)?;
    let invalid = |why| Refusal::bad(format!("the query parameter \"timeout\" is not valid: {why}"));
    let timeout = timeout.as_deref().map_or(Ok(TIMEOUT_DEFAULT), parse_timeout).map_err(invalid)?;
    Ok(uncached_json(StatusCode::OK, state.instances().sync(path.into_inner(), timeout).await?))
}

pub(super) async fn skip(
    caller: Caller,
    path: web::Path<String>,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let instance = path.into_inner();
    let change = Change { action: "skip", subject: format!("instance {instance}"), detail: String::new() };
    let skipped = carry_out(&state, &caller, change, |state| async move {
        state.instances().skip(instance).await.map(|abandoned| Skipped { done: true, abandoned })
    });
    Ok(uncached_json(StatusCode::OK, skipped.await?))
}
