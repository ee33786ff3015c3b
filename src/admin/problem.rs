//! Turns every error of the HTTP API into a response in the problem JSON format of RFC 9457.

use std::fmt;

use actix_web::body::BoxBody;
use actix_web::dev::{ServiceRequest, ServiceResponse};
use actix_web::http::StatusCode;
use actix_web::http::header::{CACHE_CONTROL, CONTENT_LENGTH, RETRY_AFTER, WWW_AUTHENTICATE};
use actix_web::middleware::Next;
use actix_web::{HttpRequest, HttpResponse, ResponseError};
use serde::{Deserialize, Serialize};

use super::CommandError;
use crate::config::Role;

/// The body of every error response, as defined in RFC 9457.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Problem {
    /// Always `about:blank`. The HTTP status identifies the kind of error.
    #[serde(rename = "type")]
    pub kind: String,
    /// A short name for the kind of error.
    pub title: String,
    /// The HTTP status of the response.
    pub status: u16,
    /// A one-line message that says what happened and what to do.
    pub detail: String,
    /// For a feed: a position from which the reader can resume, if it accepts missing the changes before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<String>,
    /// The caller's role, if the request was refused because it requires a higher one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<Role>,
}

/// Media type of a [`Problem`].
pub const PROBLEM_JSON: &str = "application/problem+json";

/// An error response to a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Refusal {
    pub code: StatusCode,
    pub title: &'static str,
    pub detail: String,
    pub position: Option<String>,
    pub role: Option<Role>,
}

impl Refusal {
    pub fn new(code: StatusCode, title: &'static str, detail: impl Into<String>) -> Refusal {
        Refusal { code, title, detail: detail.into(), position: None, role: None }
    }

    /// The request itself is wrong.
    pub fn bad(detail: impl Into<String>) -> Refusal {
        Refusal::new(StatusCode::BAD_REQUEST, "bad request", detail)
    }
}

/// Middleware that turns the HTTP framework's own errors into the same format as all others. `body_max` is
/// the route's limit for the body, in bytes.
pub(super) async fn as_problem_json(
    body_max: usize,
    request: ServiceRequest,
    next: Next<BoxBody>,
) -> Result<ServiceResponse<BoxBody>, actix_web::Error> {
    let length = request.headers().get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    let answered = next.call(request).await?;
    let refusal = match answered.response().error() {
        Some(_) if answered.status() == StatusCode::PAYLOAD_TOO_LARGE => too_large(length, body_max),
        Some(error) if error.as_error::<Refusal>().is_none() => {
            tracing::debug!(%error, "an HTTP request was rejected before it reached its route");
            unreadable(answered.request(), answered.status())
        }
        _ => return Ok(answered),
    };
    let (request, _) = answered.into_parts();
    Ok(ServiceResponse::new(request, refusal.error_response()))
}

/// The framework reads only the parts of the path and the bytes of the body. The only part that it can reject is an `id`.
fn unreadable(request: &HttpRequest, code: StatusCode) -> Refusal {
    match (code, request.match_info().get("id")) {
        (StatusCode::NOT_FOUND, Some(id)) => Refusal::new(
            code,
            "not found",
            format!("the id in the path must be a whole number, but it is {id:?}"),
        ),
        _ if code.is_client_error() => Refusal::new(
            code,
            "bad request",
            "the request body cannot be read; send it complete and encoded as UTF-8",
        ),
        _ => {
            Refusal::new(code, "failed", "the node could not handle the request; please report this as a bug")
        }
    }
}

fn too_large(length: Option<usize>, body_max: usize) -> Refusal {
    let size = length.map(|length| format!(" ({length} bytes)")).unwrap_or_default();
    let detail = format!("the request body is too large{size}; the limit is {body_max} bytes");
    Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, "too large", detail)
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.detail)
    }
}

impl ResponseError for Refusal {
    fn status_code(&self) -> StatusCode {
        self.code
    }

    fn error_response(&self) -> HttpResponse {
        let mut answer = HttpResponse::build(self.code);
        if self.code == StatusCode::UNAUTHORIZED {
            answer.insert_header((WWW_AUTHENTICATE, "Bearer"));
        } else if self.code == StatusCode::SERVICE_UNAVAILABLE {
            answer.insert_header((RETRY_AFTER, "1"));
        }
        answer.insert_header((CACHE_CONTROL, "no-store")).content_type(PROBLEM_JSON).json(Problem {
            kind: "about:blank".to_owned(),
            title: self.title.to_owned(),
            status: self.code.as_u16(),
            detail: self.detail.clone(),
            position: self.position.clone(),
            role: self.role,
        })
    }
}

impl From<CommandError> for Refusal {
    fn from(error: CommandError) -> Refusal {
        match error {
            CommandError::NotFound(detail) => Refusal::new(StatusCode::NOT_FOUND, "not found", detail),
            CommandError::Conflict(detail) => Refusal::new(StatusCode::CONFLICT, "refused", detail),
        }
    }
}

/// Returns the error for a path that matches no route.
pub(super) fn not_served(request: &HttpRequest) -> Refusal {
    let detail = format!(
        "there is no route {} {}; GET /v1/openapi.json lists all routes",
        request.method(),
        request.path()
    );
    Refusal::new(StatusCode::NOT_FOUND, "not found", detail)
}
