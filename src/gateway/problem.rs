//! The error responses of the sync gateway, in the problem JSON format of RFC 9457 with a `code` for programs.

use std::fmt;

use actix_web::http::StatusCode;
use actix_web::http::header::{RETRY_AFTER, WWW_AUTHENTICATE};
use actix_web::{HttpResponse, ResponseError};
use serde_json::{Map, Value};

/// Why a request was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProblemCode {
    Invalid,
    Unauthorized,
    /// The token was valid earlier. Over HTTP, this looks like [`ProblemCode::Unauthorized`].
    Expired,
    Forbidden,
    NotFound,
    Superseded,
    WrongInstance,
    Stale,
    TooLarge,
    Constraint,
    Limited,
    Unavailable,
}

impl ProblemCode {
    fn status_and_name(self) -> (StatusCode, &'static str) {
        match self {
            ProblemCode::Invalid => (StatusCode::BAD_REQUEST, "invalid"),
            ProblemCode::Unauthorized | ProblemCode::Expired => (StatusCode::UNAUTHORIZED, "unauthorized"),
            ProblemCode::Forbidden => (StatusCode::FORBIDDEN, "forbidden"),
            ProblemCode::NotFound => (StatusCode::NOT_FOUND, "not_found"),
            ProblemCode::Superseded => (StatusCode::CONFLICT, "superseded"),
            ProblemCode::WrongInstance => (StatusCode::CONFLICT, "wrong_instance"),
            ProblemCode::Stale => (StatusCode::PRECONDITION_FAILED, "stale"),
            ProblemCode::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "too_large"),
            ProblemCode::Constraint => (StatusCode::UNPROCESSABLE_ENTITY, "constraint"),
            ProblemCode::Limited => (StatusCode::TOO_MANY_REQUESTS, "limited"),
            ProblemCode::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
        }
    }
}

/// An error response. Anybody on the internet may read it, so `detail` never quotes a database or names a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GatewayProblem {
    pub code: ProblemCode,
    pub detail: String,
    /// Further members of the body.
    members: Vec<(&'static str, Value)>,
}

impl GatewayProblem {
    pub fn new(code: ProblemCode, detail: impl Into<String>) -> GatewayProblem {
        GatewayProblem { code, detail: detail.into(), members: Vec::new() }
    }

    /// Adds a member to the body.
    #[must_use]
    pub fn with(mut self, name: &'static str, value: impl Into<Value>) -> GatewayProblem {
        self.members.push((name, value.into()));
        self
    }
}

impl fmt::Display for GatewayProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.detail)
    }
}

impl ResponseError for GatewayProblem {
    fn status_code(&self) -> StatusCode {
        self.code.status_and_name().0
    }

    fn error_response(&self) -> HttpResponse {
        let (status, name) = self.code.status_and_name();
        let mut response = HttpResponse::build(status);
        if status == StatusCode::UNAUTHORIZED {
            response.insert_header((WWW_AUTHENTICATE, "Bearer"));
        } else if matches!(self.code, ProblemCode::Limited | ProblemCode::Unavailable) {
            response.insert_header((RETRY_AFTER, "1"));
        }
        let standard: [(&str, Value); 5] = [
            ("type", "about:blank".into()),
            ("title", status.canonical_reason().into()),
            ("status", status.as_u16().into()),
            ("code", name.into()),
            ("detail", self.detail.as_str().into()),
        ];
        let members = standard.into_iter().chain(self.members.iter().cloned());
        let body: Map<String, Value> = members.map(|(name, value)| (name.to_owned(), value)).collect();
        response.content_type("application/problem+json").json(body)
    }
}
