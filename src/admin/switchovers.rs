//! The HTTP handlers for switchovers, which move the applications' writes from one instance to another.

use std::sync::Arc;

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, web};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use weft_core::cluster::switchover::record::{
    FenceState, InstanceWrites, Switchover, SwitchoverPhase, WriteAccess,
};
use weft_core::common::scn::Scn;

use super::access::Caller;
use super::audit::{Change, Outcome, carry_out};
use super::held::require_admin;
use super::problem::Refusal;
use super::{AdminState, CommandError, input, uncached_json};
use crate::config::Span;

const TIMEOUT: Span = Span::secs(30);
const FORCED_TIMEOUT: Span = Span::secs(5);

/// The node's operations that these routes need. None of them waits for a switchover to finish.
pub trait Switchovers: Send + Sync {
    /// Returns the new switchover, or the same one if it is running or in effect already.
    fn start(&self, wanted: StartSwitchover) -> BoxFuture<'_, Result<Switchover, CommandError>>;
    fn show(&self, instance: String) -> BoxFuture<'_, Result<WritesView, CommandError>>;
    /// Aborts the switchover to this instance.
    fn abort(&self, instance: String) -> BoxFuture<'_, Result<WritesView, CommandError>>;
    /// Stops Weft's writes to this fenced instance.
    fn release(&self, instance: String) -> BoxFuture<'_, Result<WritesView, CommandError>>;
}

/// A request to move all writes from one instance to another.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StartSwitchover {
    /// A two-way channel that connects the instances. All others that connect them move too.
    pub channel: String,
    /// The full name of the instance that is to be fenced.
    pub from: String,
    /// The full name of the instance that is to accept the writes.
    pub to: String,
    /// Open the new instance after the timeout even without proof. This requires the role `admin`.
    #[serde(default)]
    pub force: bool,
    /// Accept that the old server also refuses writes to tables that do not move.
    #[serde(default)]
    pub whole_server: bool,
    /// Only run the checks, and with `force` report what is at risk.
    #[serde(default)]
    pub dry_run: bool,
    /// The time after which the switchover is aborted or forced. The default is `30s`, and `5s` with `force`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<String>,
}

impl StartSwitchover {
    /// Returns the timeout or its default. The route has already refused a timeout that cannot be parsed.
    pub fn timeout_ms(&self) -> u64 {
        let given = self.timeout.as_deref().and_then(|text| text.parse::<Span>().ok());
        let timeout = given.unwrap_or(if self.force { FORCED_TIMEOUT } else { TIMEOUT });
        u64::try_from(timeout.0.as_millis()).unwrap_or(u64::MAX)
    }
}

/// The progress or result of a switchover. Times are in milliseconds since 1970 UTC.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct SwitchoverView {
    pub id: u64,
    pub channel: String,
    pub from: String,
    pub to: String,
    pub force: bool,
    /// `preparing`, `closing`, `opening`, `done`, `aborting` or `aborted`.
    #[schema(value_type = String)]
    pub phase: SwitchoverPhase,
    pub started_ms: u64,
    pub deadline_ms: u64,
    /// When Weft began to fence the old instance.
    pub closed_at_ms: Option<u64>,
    /// How long neither instance accepted writes, at most. It is null until the switchover has finished.
    pub writes_closed_ms: Option<u64>,
    /// After a forced switchover, this is false until the old instance has been reached and fenced.
    pub old_site_fenced: bool,
    /// The instances of which the new one may lack changes. It is empty if the switchover is proven.
    pub at_risk: Vec<UnprovenView>,
    /// Why the switchover was aborted, or why it has no proof.
    pub problem: Option<String>,
}

/// An instance whose later commits may be missing at the new instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct UnprovenView {
    pub instance: String,
    pub channel: String,
    /// The SCN of the last change that was applied from it, if that is known.
    pub scn: Option<String>,
    /// The time up to which its commits were applied, in milliseconds since 1970 UTC, if that is known.
    pub time_ms: Option<u64>,
}

/// Who may write to an instance, and the last switchover to it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct WritesView {
    pub instance: String,
    /// `open` to applications, `fenced` so that only Weft writes, or `read-only` for another reason.
    #[schema(value_type = String)]
    pub writes: WriteAccess,
    pub fence: Option<FenceView>,
    /// The SCN of the last commit that an application made despite the fence.
    pub bypassed_at: Option<String>,
    /// What the running switchover is waiting for.
    pub waits_for: Option<String>,
    pub switchover: Option<SwitchoverView>,
}

/// The record that a switchover made an instance read-only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct FenceView {
    /// The id of that switchover.
    pub switchover: u64,
    /// The instance to which the writes were moved.
    pub to: String,
    /// `pending`, `standing`, `released` by an operator, or `lifted` by turning `read_only` off.
    #[schema(value_type = String)]
    pub state: FenceState,
}

impl From<Switchover> for SwitchoverView {
    fn from(one: Switchover) -> SwitchoverView {
        let at_risk = one.at_risk.into_iter().map(|source| UnprovenView {
            instance: source.instance,
            channel: source.channel,
            scn: source.scn.map(|scn| scn.to_string()),
            time_ms: source.time_ms,
        });
        SwitchoverView {
            id: one.id.0,
            channel: one.channel,
            from: one.from,
            to: one.to,
            force: one.force,
            phase: one.phase,
            started_ms: one.started_ms,
            deadline_ms: one.deadline_ms,
            closed_at_ms: one.closed_at_ms,
            writes_closed_ms: one.writes_closed_ms,
            old_site_fenced: one.old_site_fenced,
            at_risk: at_risk.collect(),
            problem: one.problem,
        }
    }
}

impl WritesView {
    pub fn new(
        instance: &str,
        writes: &InstanceWrites,
        bypassed_at: Option<Scn>,
        waits_for: Option<String>,
    ) -> WritesView {
        let fence = writes.record.fence.clone();
        WritesView {
            instance: instance.to_owned(),
            writes: writes.access(),
            fence: fence.map(|fence| FenceView {
                switchover: fence.switchover.0,
                to: fence.to,
                state: fence.state,
            }),
            bypassed_at: bypassed_at.map(|scn| scn.to_string()),
            waits_for,
            switchover: writes.record.incoming.clone().map(SwitchoverView::from),
        }
    }
}

impl Outcome for Switchover {
    fn outcome(&self) -> String {
        String::from(if self.phase.is_finished() { "done" } else { "started" })
    }
}

impl Outcome for WritesView {}

pub(super) async fn start(
    caller: Caller,
    body: web::Bytes,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let wanted: StartSwitchover =
        input::json(&body, r#"{"channel": "orders", "from": "sh.main", "to": "bj.main"}"#)?;
    if let Some(Err(problem)) = wanted.timeout.as_deref().map(str::parse::<Span>) {
        return Err(Refusal::bad(format!("the field \"timeout\" is not valid: {problem}")));
    }
    if wanted.dry_run {
        return Ok(uncached_json(
            StatusCode::OK,
            SwitchoverView::from(state.switchovers().start(wanted).await?),
        ));
    }
    let mut detail = vec![format!("from {} to {}", wanted.from, wanted.to)];
    detail.extend(wanted.force.then(|| "forced".to_owned()));
    detail.extend(wanted.whole_server.then(|| "whole server".to_owned()));
    let change = Change {
        action: "switchover",
        subject: format!("channel {}", wanted.channel),
        detail: detail.join("; "),
    };
    if wanted.force {
        require_admin(state.as_ref(), &caller, &change).await?;
    }
    let work = |state: Arc<dyn AdminState>| async move { state.switchovers().start(wanted).await };
    let started = carry_out(&state, &caller, change, work).await?;
    let code = if started.phase.is_finished() { StatusCode::OK } else { StatusCode::ACCEPTED };
    Ok(uncached_json(code, SwitchoverView::from(started)))
}

pub(super) async fn show(
    name: web::Path<String>,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    Ok(uncached_json(StatusCode::OK, state.switchovers().show(name.into_inner()).await?))
}

pub(super) async fn abort(
    caller: Caller,
    name: web::Path<String>,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let name = name.into_inner();
    let change = Change { action: "abort", subject: format!("switchover to {name}"), detail: String::new() };
    let work = |state: Arc<dyn AdminState>| async move { state.switchovers().abort(name).await };
    Ok(uncached_json(StatusCode::OK, carry_out(&state, &caller, change, work).await?))
}

pub(super) async fn release(
    caller: Caller,
    name: web::Path<String>,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let name = name.into_inner();
    let change = Change { action: "release", subject: format!("fence of {name}"), detail: String::new() };
    let work = |state: Arc<dyn AdminState>| async move { state.switchovers().release(name).await };
    Ok(uncached_json(StatusCode::OK, carry_out(&state, &caller, change, work).await?))
}
