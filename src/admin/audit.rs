//! Records every change that is requested over HTTP in the audit log, together with its outcome, and serves
//! `/v1/audit`.

use std::fmt::Display;
use std::future::Future;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use actix_web::http::StatusCode;
use actix_web::{HttpRequest, HttpResponse, web};
use serde::{Deserialize, Serialize};
use weft_actors::task;
use weft_core::cluster::site::audit::{AuditEffect, RECORDS_MAX, Record};

use super::access::Caller;
use super::problem::Refusal;
use super::{AdminState, Applied, CommandError, input, uncached_json};

/// An entry of the audit log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct AuditEntry {
    /// When the action started, in milliseconds since 1970 UTC.
    pub time_ms: u64,
    /// The name of the caller's token, or `loopback` if the node does not require tokens.
    pub who: String,
    /// The node that received the request.
    pub node: String,
    /// The action, such as `pause`.
    pub action: String,
    /// The object of the action, such as `channel orders`.
    pub subject: String,
    /// The action's arguments, or the configuration keys that it changed.
    pub detail: String,
    /// `done`, or the reason why the action was refused or is incomplete. It is null while the action is running, and
    /// stays null if the node stopped before it finished.
    pub outcome: Option<String>,
}

impl From<&Record> for AuditEntry {
    fn from(record: &Record) -> AuditEntry {
        let Record { time_ms, who, node, action, subject, detail, outcome, .. } = record.clone();
        AuditEntry { time_ms, who, node, action, subject, detail, outcome }
    }
}

/// The description of a requested change, for the audit log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Change {
    pub action: &'static str,
    pub subject: String,
    /// It must not contain secrets.
    pub detail: String,
}

/// The result of a successful change, as the audit log records it.
pub(super) trait Outcome {
    fn outcome(&self) -> String {
        "done".to_owned()
    }

    fn effect(&self) -> Option<AuditEffect> {
        None
    }
}

impl Outcome for () {}

impl Outcome for AuditEffect {
    fn effect(&self) -> Option<AuditEffect> {
        Some(self.clone())
    }
}

/// The result of a channel command, which may be an SCN.
impl Outcome for Option<String> {}

/// The id of a run that was started.
impl Outcome for u64 {}

impl Outcome for Applied {
    fn outcome(&self) -> String {
        match self.missed.as_slice() {
            [] => "done".to_owned(),
            missed => format!("not complete at all sites: {}", missed.join("; ")),
        }
    }

    fn effect(&self) -> Option<AuditEffect> {
        (!self.changes.is_empty()).then_some(AuditEffect::Configured)
    }
}

/// Returns the record for a change that starts now.
fn begin(state: &dyn AdminState, who: &str, change: Change) -> Record {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Record {
        id: rand::random(),
        time_ms: u64::try_from(now.as_millis()).unwrap_or(u64::MAX),
        who: who.to_owned(),
        node: state.name(),
        action: change.action.to_owned(),
        subject: change.subject,
        detail: change.detail,
        outcome: None,
        effect: None,
    }
}

/// Returns the record for a change that was refused before it began.
pub(super) fn refused(state: &dyn AdminState, who: &str, change: Change, why: &dyn Display) -> Record {
    begin(state, who, change).refused(why)
}

/// Passes on the result of a check that precedes a change, and records a failure in the audit log. `change`
/// is `None` for a dry run, which is not recorded.
pub(super) async fn checked<T>(
    state: &dyn AdminState,
    caller: &Caller,
    change: Option<Change>,
    seen: Result<T, CommandError>,
) -> Result<T, Refusal> {
    if let (Err(error), Some(change)) = (&seen, change) {
        state.note(refused(state, caller.who(), change, error)).await;
    }
    Ok(seen?)
}

/// Makes a change, and records it in the audit log before and afterwards. All of this completes even if the
/// client disconnects.
pub(super) async fn carry_out<T, W>(
    state: &web::Data<dyn AdminState>,
    caller: &Caller,
    change: Change,
    work: impl FnOnce(Arc<dyn AdminState>) -> W,
) -> Result<T, Refusal>
where
    T: Outcome + Send + 'static,
    W: Future<Output = Result<T, CommandError>> + Send + 'static,
{
    let state = state.clone().into_inner();
    let record = begin(state.as_ref(), caller.who(), change);
    let work = work(state.clone());
    let changing = task::spawn(async move {
        state.note(record.clone()).await;
        let done = work.await;
        let record = match &done {
            Ok(done) => {
                Record { outcome: Some(done.outcome()), effect: done.effect().map(Box::new), ..record }
            }
            Err(error) => record.refused(error),
        };
        state.note(record).await;
        done
    });
    let broken = |_| {
        let detail = "the action was interrupted by an internal error and may be incomplete; check the node's log and weft \
                      status";
        Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, "failed", detail)
    };
    Ok(changing.await.map_err(broken)??)
}

/// How much of the audit log is asked for.
#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct AuditQuery {
    /// How many entries to return. The newest 1000 are kept.
    #[serde(default = "limit_of_audit")]
    limit: usize,
}

fn limit_of_audit() -> usize {
    100
}

pub(super) async fn list(
    request: HttpRequest,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let query: AuditQuery = input::query(&request)?;
    let records = state.audit(query.limit.min(RECORDS_MAX));
    Ok(uncached_json(StatusCode::OK, records.iter().map(AuditEntry::from).collect::<Vec<_>>()))
}
