//! The audit log: what is written there of a change, whatever becomes of it, and how it is read.

use std::fmt::Display;
use std::future::Future;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, web};
use serde::{Deserialize, Serialize};
use weft_actors::task;
use weft_core::site::audit::{RECORDS_MAX, Record};

use super::access::Caller;
use super::problem::Refusal;
use super::{AdminState, Applied, CommandError, fresh};

/// A change as the audit log tells it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct AuditEntry {
    /// When it began, in milliseconds since 1970 UTC.
    pub time_ms: u64,
    /// Name of the token, or `loopback` where none is asked for.
    pub who: String,
    /// The node that was told.
    pub node: String,
    /// What was done, such as `pause`.
    pub action: String,
    /// To what, such as `channel orders`.
    pub subject: String,
    pub detail: String,
    /// `done`, why it was refused, or null while it is under way; it stays null if the node ended meanwhile.
    pub outcome: Option<String>,
}

impl From<&Record> for AuditEntry {
    fn from(record: &Record) -> AuditEntry {
        let Record { id: _, time_ms, who, node, action, subject, detail, outcome } = record.clone();
        AuditEntry { time_ms, who, node, action, subject, detail, outcome }
    }
}

/// What somebody wants changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Change {
    pub action: &'static str,
    pub subject: String,
    /// Without secrets.
    pub detail: String,
}

/// What the audit log says of a change that was made.
pub(super) trait Outcome {
    fn outcome(&self) -> String {
        "done".to_owned()
    }
}

impl Outcome for () {}

/// The SCN that was meant.
impl Outcome for Option<String> {}

/// The id of what was begun.
impl Outcome for u64 {}

impl Outcome for Applied {
    fn outcome(&self) -> String {
        match self.missed.as_slice() {
            [] => "done".to_owned(),
            missed => format!("not everywhere: {}", missed.join("; ")),
        }
    }
}

/// The first word on a change that somebody wants now.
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
    }
}

/// A change that was refused before it began.
pub(super) fn refused(state: &dyn AdminState, who: &str, change: Change, why: &dyn Display) -> Record {
    begin(state, who, change).refused(why)
}

/// Passes on what was looked at before a change. Where that forbids the change, the audit log says so; `change` is None
/// where nothing was to be changed yet.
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

/// Makes a change and has the audit log say so, before and after. Both happen also where who asked hangs up.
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
            Ok(done) => Record { outcome: Some(done.outcome()), ..record },
            Err(error) => record.refused(error),
        };
        state.note(record).await;
        done
    });
    let broken = |_| {
        let detail = "the change broke off; look at the node's log and at weft status";
        Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, "failed", detail)
    };
    Ok(changing.await.map_err(broken)??)
}

/// How much of the audit log is asked for.
#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct AuditQuery {
    /// The newest so many changes; all that are kept are 1000.
    #[serde(default = "limit_of_audit")]
    limit: usize,
}

fn limit_of_audit() -> usize {
    100
}

pub(super) async fn list(
    query: Result<web::Query<AuditQuery>, actix_web::Error>,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let query =
        query.map_err(|error| Refusal::bad(format!("the query is not understood: {error}; use limit")))?;
    let records = state.audit(query.limit.min(RECORDS_MAX));
    Ok(fresh(StatusCode::OK, records.iter().map(AuditEntry::from).collect::<Vec<_>>()))
}
