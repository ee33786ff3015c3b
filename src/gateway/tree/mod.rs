//! Serves the JSON tree over REST, event streams and Firebase's WebSocket protocol. The decisions are in
//! `weft_core::outputs::gateway::tree`.
//!
//! Each connection is one task. It has no queue: it computes its next message only when the previous one has been
//! sent, so the changes that a slow client has missed are merged.

mod events;
mod frames;
mod listeners;
mod rest;
mod socket;
mod source;
mod writes;

use std::time::{SystemTime, UNIX_EPOCH};

use actix_web::{HttpResponse, web};
use weft_core::outputs::gateway::tree::error::TreeError;

use super::problem::{GatewayProblem, ProblemCode};

pub(super) fn configure(routes: &mut web::ServiceConfig) {
    routes
        .route("/.ws", web::get().to(socket::open))
        .route("/.lp", web::to(refuse_long_polling))
        .route(r"/{path:.*\.json}", web::to(rest::serve));
}

async fn refuse_long_polling() -> HttpResponse {
    let refusal =
        TreeError::Unsupported("Firebase's long polling; give the SDK a URL that starts with wss://");
    rest::error_response(&refusal.into())
}

impl From<TreeError> for GatewayProblem {
    fn from(error: TreeError) -> GatewayProblem {
        let code = if error.is_too_large() { ProblemCode::TooLarge } else { ProblemCode::Invalid };
        GatewayProblem::new(code, error.to_string())
    }
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as u64)
}

/// Returns whether a token that expires at this time has expired.
fn has_expired(expires: Option<SystemTime>) -> bool {
    expires.is_some_and(|expires| expires <= SystemTime::now())
}

/// Returns when a token expires. Without a token, it never returns.
async fn expiry(expires: Option<SystemTime>) {
    match expires {
        Some(expires) => {
            tokio::time::sleep(expires.duration_since(SystemTime::now()).unwrap_or_default()).await
        }
        None => std::future::pending().await,
    }
}
