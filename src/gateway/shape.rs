//! `GET /v1/apps/APP/shape`: long polling in Electric's protocol.

use std::time::{Duration, SystemTime};

use actix_web::http::header::ContentType;
use actix_web::{HttpRequest, HttpResponse, web};
use tokio::time::{Instant, timeout};
use weft_actors::gateway::poll::{ShapeResponse, poll};
use weft_core::outputs::gateway::electric::{MUST_REFETCH, ShapeQuery};
use weft_core::outputs::gateway::error::GatewayError;

use super::access::bearer;
use super::outlet::Outlet;
use super::problem::{GatewayProblem, ProblemCode};
use super::state::GatewayState;

/// How long a live request waits for a change. Electric's client gives up after 45 seconds.
const LIVE_WAIT: Duration = Duration::from_secs(20);
const QUERY_BYTES_MAX: usize = 32 << 10;

pub(super) fn configure(routes: &mut web::ServiceConfig) {
    routes.route("/v1/apps/{app}/shape", web::get().to(shape));
}

async fn shape(
    request: HttpRequest,
    name: web::Path<String>,
    state: web::Data<GatewayState>,
) -> Result<HttpResponse, GatewayProblem> {
    let app = state.app(&request, &name)?;
    let caller = app.caller(bearer(&request)).await?;
    let query = parse(request.query_string())?;
    let valid_for =
        caller.expires.map_or(Duration::MAX, |at| at.duration_since(SystemTime::now()).unwrap_or_default());
    let polling = poll(&app.reads, &query, &caller.claims, Instant::now() + LIVE_WAIT);
    let expired = |_| GatewayProblem::new(ProblemCode::Expired, "the token has expired");
    match timeout(valid_for, polling).await.map_err(expired)? {
        Ok(ShapeResponse { body, offset, schema, is_up_to_date }) => {
            let mut response = HttpResponse::Ok();
            response
                .insert_header(ContentType::json())
                .insert_header(("electric-handle", query.handle.unwrap_or_else(random_label)))
                .insert_header(("electric-offset", offset))
                .insert_header(("electric-schema", schema))
                // A client that sees the same cursor again takes the response for a cached one.
                .insert_header(("electric-cursor", random_label()))
                .insert_header(("weft-instance", app.instance.as_str()));
            if is_up_to_date {
                response.insert_header(("electric-up-to-date", "true"));
            }
            Ok(response.body(Outlet::whole_body(&app.tree, body)))
        }
        Err(GatewayError::Reset(reason)) => Ok(HttpResponse::Conflict()
            .insert_header(ContentType::json())
            .insert_header(("electric-handle", random_label()))
            .insert_header(("weft-reset", reason.label()))
            .body(MUST_REFETCH)),
        Err(error) => Err(error.into()),
    }
}

fn parse(query: &str) -> Result<ShapeQuery, GatewayError> {
    if query.len() > QUERY_BYTES_MAX {
        return Err(GatewayError::TooLarge(format!(
            "the query string is longer than {QUERY_BYTES_MAX} bytes"
        )));
    }
    let pairs: Vec<_> = form_urlencoded::parse(query.as_bytes()).collect();
    ShapeQuery::parse(pairs.iter().map(|(name, value)| (&**name, &**value)))
}

fn random_label() -> String {
    rand::random::<u64>().to_string()
}

impl From<GatewayError> for GatewayProblem {
    fn from(error: GatewayError) -> GatewayProblem {
        let code = match error {
            GatewayError::Invalid(_) => ProblemCode::Invalid,
            GatewayError::Unauthorized => ProblemCode::Unauthorized,
            GatewayError::Forbidden(_) => ProblemCode::Forbidden,
            GatewayError::NotFound(_) => ProblemCode::NotFound,
            GatewayError::TooLarge(_) => ProblemCode::TooLarge,
            GatewayError::Limited(_) => ProblemCode::Limited,
            GatewayError::Unavailable(_) | GatewayError::Reset(_) => ProblemCode::Unavailable,
        };
        GatewayProblem::new(code, error.to_string())
    }
}
