//! The HTTP handlers for the node and the deployment as a whole: health, readiness, metrics, status, and
//! reading and applying the configuration.

use std::sync::Arc;

use actix_web::http::StatusCode;
use actix_web::http::header::CACHE_CONTROL;
use actix_web::{HttpRequest, HttpResponse, web};
use metrics_exporter_prometheus::PrometheusHandle;
use serde::{Deserialize, Serialize};

use super::access::{Caller, of_request};
use super::audit::{Change, carry_out, checked};
use super::problem::Refusal;
use super::{Acceptance, AdminState, ApplyDepth, CommandError, Compared, Edit, input, uncached_json};
use crate::config::edit::EditError;
use crate::config::{Role, secrets};

/// The Prometheus text format that is served.
const METRICS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The media type of a configuration, or of the settings of a channel.
pub(super) const TOML: &str = "application/toml";

/// Confirms that the request was carried out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Done {
    /// Always true.
    pub done: bool,
}

/// Confirms that the node's process is running.
#[derive(Serialize, utoipa::ToSchema)]
pub(super) struct Alive {
    /// Always true.
    alive: bool,
}

pub(super) async fn healthz() -> HttpResponse {
    uncached_json(StatusCode::OK, Alive { alive: true })
}

/// Whether the node is part of its site's majority and its assigned work is running.
#[derive(Serialize, Deserialize, utoipa::ToSchema)]
pub struct Ready {
    pub ready: bool,
    /// The reasons why the node is not ready, one line each.
    pub reasons: Vec<String>,
}

/// The query of `/readyz`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ReadyQuery {
    exclude: Option<Excluded>,
}

/// The kinds of problems that `/readyz` can ignore.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Excluded {
    /// A direction may be stopped for a reason that neither another node nor a new release would fix.
    Channels,
}

/// Everybody learns whether the node is ready. Only a viewer gets the reasons, because they name servers,
/// accounts and row values.
pub(super) async fn readyz(
    request: HttpRequest,

    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let query: ReadyQuery = input::query(&request)?;
    let mut reasons = state.ready(query.exclude.is_none()).err().unwrap_or_default();
    let ready = reasons.is_empty();
    if let (false, Err(denied)) = (ready, of_request(&request, Role::Viewer)) {
        reasons = vec![format!("the reasons are shown only to the role viewer or higher: {denied}")];
    }
    let code = if ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    Ok(uncached_json(code, Ready { ready, reasons }))
}

pub(super) async fn metrics(
    handle: web::Data<PrometheusHandle>,
    state: web::Data<dyn AdminState>,
) -> HttpResponse {
    state.measure();
    HttpResponse::Ok().content_type(METRICS_TEXT).body(state.shown_of(handle.render()))
}

pub(super) async fn session(caller: Caller) -> HttpResponse {
    uncached_json(StatusCode::OK, caller)
}

pub(super) async fn status(state: web::Data<dyn AdminState>) -> HttpResponse {
    uncached_json(StatusCode::OK, state.status())
}

/// The query of the routes that change the configuration.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ApplyQuery {
    #[serde(default)]
    pub dry_run: bool,
    /// Codes of errors, separated by commas.
    #[serde(default)]
    accept: String,
    version: Option<String>,
    /// Refuse a channel whose name is taken.
    #[serde(default)]
    pub create: bool,
    /// The channel that the request is about, from its path.
    #[serde(skip)]
    pub channel: Option<String>,
}

pub(super) async fn apply(
    caller: Caller,
    request: HttpRequest,
    text: String,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let of_all = ("apply", "configuration".to_owned());
    reconfigure(&state, &caller, of_all, input::query(&request)?, move |running| {
        secrets::restore(&text, running)
    })
    .await
}

/// The running configuration, without its secrets.
pub(super) async fn export(state: web::Data<dyn AdminState>) -> Result<HttpResponse, Refusal> {
    let text = secrets::hide(&state.configuration()).map_err(CommandError::from)?;
    Ok(HttpResponse::Ok().insert_header((CACHE_CONTROL, "no-store")).content_type(TOML).body(text))
}

/// Edits the configuration and applies it at all sites. A dry run only reports what would change.
pub(super) async fn reconfigure(
    state: &web::Data<dyn AdminState>,
    caller: &Caller,
    (action, subject): (&'static str, String),
    query: ApplyQuery,
    edit: impl Fn(&str) -> Result<String, EditError> + Send + Sync + 'static,
) -> Result<HttpResponse, Refusal> {
    let ApplyQuery { dry_run, accept, version, channel, .. } = query;
    let codes = accept.split(',').map(str::trim).filter(|code| !code.is_empty()).map(str::to_owned);
    let mut edit = Edit::new(edit);
    (edit.acceptance, edit.version) = (Acceptance { codes: codes.collect(), channel }, version);
    let change = |detail| Change { action, subject: subject.clone(), detail };
    let depth = if dry_run { ApplyDepth::DryRun } else { ApplyDepth::Difference };
    let would_be = state.reconfigure(edit.clone(), depth).await;
    let asked = (!dry_run).then(|| change(String::new()));
    let would_be = checked(state.as_ref(), caller, asked, would_be).await?;
    if dry_run {
        return Ok(uncached_json(StatusCode::OK, would_be));
    }
    let accepted = edit.acceptance.codes.iter().map(|code| format!("accepts {code}"));
    let change = change(Vec::from_iter(would_be.changes.into_iter().chain(accepted)).join("; "));
    let work = |state: Arc<dyn AdminState>| async move { state.reconfigure(edit, ApplyDepth::Whole).await };
    Ok(uncached_json(StatusCode::OK, carry_out(state, caller, change, work).await?))
}

pub(super) async fn compared(
    caller: Caller,
    request: HttpRequest,
    body: web::Bytes,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    input::require_json(&request)?;
    let example = r#"[{"channel": "orders", "left": "sh.main", "right": "bj.main", "different": 0}]"#;
    let found: Vec<Compared> = input::json(&body, example)?;
    let line = |one: &Compared| {
        format!("{} between {} and {}: {} differ", one.channel, one.left, one.right, one.different)
    };
    let detail = found.iter().map(line).collect::<Vec<_>>().join("; ");
    let change = Change { action: "set", subject: "metrics of weft verify".to_owned(), detail };
    carry_out(&state, &caller, change, |state| async move { state.compared(&found) }).await?;
    Ok(uncached_json(StatusCode::OK, Done { done: true }))
}
