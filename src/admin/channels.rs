//! The HTTP handlers for `/v1/channels`. They show, add, change and remove channels, and accept commands such
//! as pause and skip.

use std::collections::BTreeMap;
use std::sync::Arc;

use actix_web::http::StatusCode;
use actix_web::http::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE};
use actix_web::{HttpRequest, HttpResponse, web};
use serde::{Deserialize, Serialize};
use weft_actors::status::ChannelStatus;

use super::access::Caller;
use super::audit::{Change, carry_out, checked};
use super::problem::Refusal;
use super::state::{ApplyQuery, TOML, reconfigure};
use super::{AdminState, ChannelCommand, ChannelVerb, CommandBody, CommandError, input, uncached_json};
use crate::config::edit::{self, EditError};

/// The keys of a channel's table in the configuration. A webhook's address is shown as `…`. Send `…` back to leave the
/// address unchanged.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(transparent)]
pub struct Settings(pub BTreeMap<String, serde_json::Value>);

/// A channel's settings, and the status of its directions.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct ChannelView {
    pub name: String,
    pub settings: Settings,
    pub directions: Vec<ChannelStatus>,
}

/// The result of a channel command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Commanded {
    /// False if the request was a dry run that would have succeeded.
    pub done: bool,
    /// The full name of the target of the affected direction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// For `rewind`: the SCN after which the direction restarts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub behind: Option<String>,
}

fn views(state: &dyn AdminState) -> Vec<ChannelView> {
    let directions = state.status().channels;
    let view = |(name, settings): (String, toml::Value)| ChannelView {
        directions: directions.iter().filter(|direction| direction.name == name).cloned().collect(),
        settings: settings.try_into().unwrap_or(Settings(BTreeMap::new())),
        name,
    };
    edit::channels(&state.configuration()).into_iter().map(view).collect()
}

pub(super) async fn list(state: web::Data<dyn AdminState>) -> HttpResponse {
    uncached_json(StatusCode::OK, views(state.as_ref()))
}

/// A client that accepts only TOML gets just the settings, in the form in which it can send them back.
pub(super) async fn show(
    request: HttpRequest,
    path: web::Path<String>,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let name = path.into_inner();
    let found = views(state.as_ref()).into_iter().find(|channel| channel.name == name);
    let missing = || {
        CommandError::NotFound(format!("there is no channel {name}; run weft status to list the channels"))
    };
    let found = found.ok_or_else(missing)?;
    if request.headers().get(ACCEPT).is_none_or(|accepted| accepted.as_bytes() != TOML.as_bytes()) {
        return Ok(uncached_json(StatusCode::OK, found));
    }
    let text = toml::to_string(&found.settings).map_err(|_| CommandError::from(EditError::Unusual))?;
    Ok(HttpResponse::Ok().insert_header((CACHE_CONTROL, "no-store")).content_type(TOML).body(text))
}

pub(super) async fn set(
    request: HttpRequest,
    caller: Caller,
    path: web::Path<String>,
    body: String,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let name = path.into_inner();
    let kind = request.headers().get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    let settings: toml::Table = match kind.starts_with("application/json") {
        true => input::json(body.as_bytes(), r#"{"between": ["sh.main", "bj.main"], "tables": ["shop.*"]}"#)?,
        false => edit::read_settings(&name, &body).map_err(|error| Refusal::bad(error.to_string()))?,
    };
    let subject = format!("channel {name}");
    let mut query: ApplyQuery = input::query(&request)?;
    query.channel = Some(name.clone());
    let write = if query.create { edit::add_channel } else { edit::set_channel };
    let edit = move |text: &str| write(text, &name, settings.clone());
    reconfigure(&state, &caller, ("set", subject), query, edit).await
}

pub(super) async fn remove(
    caller: Caller,
    path: web::Path<String>,
    request: HttpRequest,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let name = path.into_inner();
    let subject = format!("channel {name}");
    let edit = move |text: &str| edit::remove_channel(text, &name);
    reconfigure(&state, &caller, ("remove", subject), input::query(&request)?, edit).await
}

pub(super) async fn command(
    caller: Caller,
    path: web::Path<(String, String)>,
    request: HttpRequest,
    body: web::Bytes,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let mut command = read_command(path.into_inner(), &request, &body)?;
    let done = command.verb != ChannelVerb::MayRewind;
    let target = state.target_of(&command);
    let to = checked(state.as_ref(), &caller, done.then(|| change(&command)), target).await?;
    command.to = Some(to.clone());
    let behind = if done {
        let change = change(&command);
        let work = |state: Arc<dyn AdminState>| async move { state.channel_command(command).await };
        carry_out(&state, &caller, change, work).await?
    } else {
        state.channel_command(command).await?
    };
    Ok(uncached_json(StatusCode::OK, Commanded { done, to: Some(to), behind }))
}

/// Describes the command for the audit log.
fn change(command: &ChannelCommand) -> Change {
    let to = command.to.iter().map(|to| format!("to {to}"));
    let scn = command.scn.iter().map(|scn| format!("change {scn}"));
    let since = command.since.iter().map(|moment| match command.verb {
        ChannelVerb::RunUntil => format!("until {moment}"),
        _ => format!("since {moment}"),
    });
    Change {
        action: command.verb.as_str(),
        subject: format!("channel {}", command.channel),
        detail: to.chain(scn).chain(since).collect::<Vec<_>>().join(", "),
    }
}

/// Refuses an option that belongs to the command `owner`.
fn misplaced(option: &str, owner: &str, verb: ChannelVerb) -> Refusal {
    Refusal::bad(format!(
        "the option {option:?} is allowed only for {owner}; remove it from this {} request",
        verb.as_str()
    ))
}

/// An option in the body overrides the same option in the query.
fn read_command(
    (channel, verb): (String, String),
    request: &HttpRequest,
    body: &[u8],
) -> Result<ChannelCommand, Refusal> {
    let verb = match verb.as_str() {
        "pause" => ChannelVerb::Pause,
        "resume" => ChannelVerb::Resume,
        "skip" => ChannelVerb::Skip,
        "rewind" => ChannelVerb::Rewind,
        _ => {
            let detail =
                format!("{verb:?} is not a command for a channel; use pause, resume, skip or rewind");
            return Err(Refusal::new(StatusCode::NOT_FOUND, "no such command", detail));
        }
    };
    let query: CommandBody = input::query(request)?;
    let body: CommandBody = input::optional_json(body, r#"{"to": "bj.main"}"#)?;
    let verb = match (verb, body.statements || query.statements) {
        (verb, false) => verb,
        (ChannelVerb::Skip, true) if body.scn.is_none() && query.scn.is_none() => ChannelVerb::SkipStatements,
        (verb, true) => {
            return Err(misplaced("statements", "skip without \"scn\"", verb));
        }
    };
    let verb = match (verb, body.dry_run || query.dry_run) {
        (verb, false) => verb,
        (ChannelVerb::Rewind, true) => ChannelVerb::MayRewind,
        (verb, true) => {
            return Err(misplaced("dry_run", "rewind", verb));
        }
    };
    let (to, scn, since) = (body.to.or(query.to), body.scn.or(query.scn), body.since.or(query.since));
    let (verb, since) = match (verb, body.until.or(query.until)) {
        (verb, None) => (verb, since),
        (ChannelVerb::Resume, until) => (ChannelVerb::RunUntil, until),
        (verb, Some(_)) => {
            return Err(misplaced("until", "resume", verb));
        }
    };
    Ok(ChannelCommand { channel, verb, to, scn, since, held: None })
}
