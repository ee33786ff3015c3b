//! The HTTP handlers for `/v1/log`, which show and change the node's log level.

use actix_web::http::StatusCode;
use actix_web::{HttpRequest, HttpResponse, web};
use serde::{Deserialize, Serialize};

use super::access::Caller;
use super::audit::{Change, carry_out};
use super::problem::Refusal;
use super::{AdminState, CommandError, input, uncached_json};
use crate::log;

/// The log level of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LogLevel {
    /// A level such as `debug`, or a filter such as `info,weft::peer=debug`. A change lasts until the node restarts.
    pub level: String,
}

pub(super) async fn show() -> Result<HttpResponse, Refusal> {
    let level =
        log::levels().ok_or_else(|| CommandError::Conflict(log::LevelsError::OtherLog.to_string()))?;
    Ok(uncached_json(StatusCode::OK, LogLevel { level }))
}

pub(super) async fn change(
    caller: Caller,
    request: HttpRequest,
    body: web::Bytes,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    input::require_json(&request)?;
    let level: LogLevel = input::json(&body, r#"{"level": "debug"}"#)?;
    let node = state.name();
    let change =
        Change { action: "log", subject: format!("node {node}"), detail: format!("level {}", level.level) };
    let wanted = level.clone();
    carry_out(&state, &caller, change, |_| async move {
        log::set_levels(&wanted.level).map_err(|error| CommandError::Conflict(error.to_string()))
    })
    .await?;
    Ok(uncached_json(StatusCode::OK, level))
}
