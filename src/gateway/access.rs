//! What happens before and after every request: the limit on connections, the check of a web page's origin, the CORS
//! headers, and the count of refusals.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use actix_web::body::BoxBody;
use actix_web::dev::{ServiceRequest, ServiceResponse};
use actix_web::http::header::{self, HeaderValue};
use actix_web::http::{ConnectionType, Method, StatusCode};
use actix_web::middleware::Next;
use actix_web::{HttpRequest, HttpResponse, ResponseError, web};

use super::problem::{GatewayProblem, ProblemCode};
use super::state::{GatewayState, foreign_origin};

/// The server itself would accept 16 MiB of headers in HTTP/2, and keep them for as long as a poll waits.
const HEADER_BYTES_MAX: usize = 64 << 10;
const ALLOWED_HEADERS: &str = "authorization, content-type, if-match, x-firebase-etag";
const EXPOSED_HEADERS: &str = "electric-handle, electric-offset, electric-schema, electric-cursor, \
                               electric-up-to-date, weft-instance, weft-reset, retry-after, etag";

/// Returns the token in the request's `Authorization` header. A header of another kind is returned whole, so that it is
/// refused as an invalid token.
pub fn bearer(request: &HttpRequest) -> Option<&str> {
    let value = request.headers().get(header::AUTHORIZATION)?.to_str().unwrap_or_default();
    let parts = value.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
    Some(parts.map_or(value, |(_, token)| token.trim()))
}

/// Exports the application's counters of refusals at zero, so that alerts notice their first increase.
pub fn export_refusals(app: &str) {
    for reason in ["connections", "origin", "unauthorized", "forbidden", "too_large", "limited"] {
        weft_actors::metrics::GATEWAY_REFUSALS.counter(&[("app", app), ("reason", reason)]).increment(0);
    }
}

/// Counts one connection for as long as it is open.
pub(super) struct OpenConnection {
    open: Arc<AtomicUsize>,
    is_over_limit: bool,
}

impl OpenConnection {
    pub fn count(open: &Arc<AtomicUsize>, limit: usize) -> OpenConnection {
        OpenConnection { is_over_limit: open.fetch_add(1, Ordering::Relaxed) >= limit, open: open.clone() }
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.open.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The middleware of all routes that serve an application.
pub(super) async fn guard(
    request: ServiceRequest,
    next: Next<BoxBody>,
) -> Result<ServiceResponse<BoxBody>, actix_web::Error> {
    let state = request.app_data::<web::Data<GatewayState>>().expect("the server adds the state").clone();
    let app = app_name(request.request()).and_then(|name| state.configured(&name));
    let origin = request.headers().get(header::ORIGIN).cloned();
    let is_foreign = app.as_ref().zip(origin.as_ref()).is_some_and(|(app, origin)| !app.allows(origin));
    let is_over_limit = request.conn_data::<OpenConnection>().is_some_and(|one| one.is_over_limit);
    let header_bytes: usize =
        request.headers().iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
    let mut response = if is_over_limit {
        let detail = "this node has reached its limit of open connections";
        let mut refusal = GatewayProblem::new(ProblemCode::Unavailable, detail).error_response();
        refusal.head_mut().set_connection_type(ConnectionType::Close);
        request.into_response(refusal)
    } else if header_bytes > HEADER_BYTES_MAX {
        let refusal = GatewayProblem::new(ProblemCode::TooLarge, "the headers are larger than 64 KiB");
        request.into_response(refusal.error_response())
    } else if is_foreign {
        request.into_response(foreign_origin().error_response())
    } else if request.method() == Method::OPTIONS {
        request.into_response(preflight())
    } else {
        next.call(request).await?
    };
    let reason = match response.status() {
        _ if is_over_limit => Some("connections"),
        _ if is_foreign => Some("origin"),
        StatusCode::UNAUTHORIZED => Some("unauthorized"),
        StatusCode::FORBIDDEN => Some("forbidden"),
        StatusCode::PAYLOAD_TOO_LARGE => Some("too_large"),
        StatusCode::TOO_MANY_REQUESTS => Some("limited"),
        _ => None,
    };
    if let Some((app, reason)) = app.as_ref().zip(reason) {
        weft_actors::metrics::GATEWAY_REFUSALS
            .counter(&[("app", &app.name), ("reason", reason)])
            .increment(1);
    }
    let headers = response.headers_mut();
    if !headers.contains_key(header::CACHE_CONTROL) {
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("private, no-store"));
    }
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if let Some(origin) = origin.filter(|_| app.is_some() && !is_foreign) {
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static(EXPOSED_HEADERS));
        headers.insert(header::VARY, HeaderValue::from_static("origin"));
    }
    Ok(response)
}

/// The application is in the path of Weft's own routes, and in the parameter `ns` of the tree's.
fn app_name(request: &HttpRequest) -> Option<Cow<'_, str>> {
    match request.path().strip_prefix("/v1/apps/") {
        Some(rest) => rest.split('/').next().map(Cow::Borrowed),
        None => {
            let mut parameters = form_urlencoded::parse(request.query_string().as_bytes());
            parameters.find(|(name, _)| name == "ns").map(|(_, value)| value)
        }
    }
}

fn preflight() -> HttpResponse {
    HttpResponse::NoContent()
        .insert_header((header::ACCESS_CONTROL_ALLOW_METHODS, "GET, POST, PUT, PATCH, DELETE"))
        .insert_header((header::ACCESS_CONTROL_ALLOW_HEADERS, ALLOWED_HEADERS))
        .insert_header((header::ACCESS_CONTROL_MAX_AGE, "7200"))
        .finish()
}
