//! The middleware that rejects unauthorized HTTP requests, and reports them.
//!
//! All rejections are counted in a metric. If a known caller exceeds its role, that is also recorded in the
//! audit log. Those records are rate-limited, because every node of the site writes each one, and even a
//! viewer can send any number of requests.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use actix_web::body::BoxBody;
use actix_web::dev::{ServiceRequest, ServiceResponse};
use actix_web::middleware::Next;
use actix_web::{Error, HttpMessage, HttpRequest, ResponseError, web};
use weft_actors::metrics;
use weft_actors::task;

use super::AdminState;
use super::access::{Denied, of_request};
use super::audit::{Change, refused};
use crate::config::Role;

/// The maximum number of records within [`SPAN`].
const RECORDS_MAX: usize = 10;
const SPAN: Duration = Duration::from_secs(60);

/// The times of the recent records.
#[derive(Default)]
pub(super) struct RecentDenials(Mutex<Vec<Instant>>);

impl RecentDenials {
    /// Returns whether another record is allowed now, and if so counts it.
    fn has_room(&self, now: Instant) -> bool {
        let mut times = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        times.retain(|at| now - *at < SPAN);
        let has_room = times.len() < RECORDS_MAX;
        if has_room {
            times.push(now);
        }
        has_room
    }
}

/// Starts the counters at zero, so that Prometheus sees their first increase.
pub(super) fn begin_counting() {
    for reason in Denied::LABELS {
        metrics::ADMIN_DENIED.counter(&[("reason", reason)]).increment(0);
    }
}

/// Reports a rejected request, without blocking.
pub(super) fn tell(request: &HttpRequest, denied: &Denied) {
    metrics::ADMIN_DENIED.counter(&[("reason", denied.label())]).increment(1);
    let (method, path) = (request.method().as_str(), request.path());
    tracing::debug!(from = ?request.peer_addr(), method, path, %denied, "a request was refused");
    let (Denied::Role { who, .. } | Denied::Feed { who, .. }) = denied else { return };
    let Some(state) = request.app_data::<web::Data<dyn AdminState>>().cloned() else { return };
    if request
        .app_data::<web::Data<RecentDenials>>()
        .is_none_or(|recorded| !recorded.has_room(Instant::now()))
    {
        return;
    }
    let change = Change { action: "ask", subject: format!("{method} {path}"), detail: String::new() };
    let record = refused(state.as_ref(), who, change, denied);
    task::spawn(async move { state.note(record).await });
}

/// Admits only callers that have the role `needs`. With `None`, it admits everybody.
pub(super) async fn guard(
    needs: Option<Role>,
    request: ServiceRequest,
    next: Next<BoxBody>,
) -> Result<ServiceResponse<BoxBody>, Error> {
    if let Some(needs) = needs {
        match of_request(request.request(), needs) {
            Ok(caller) => drop(request.extensions_mut().insert(caller)),
            Err(denied) => {
                tell(request.request(), &denied);
                return Ok(request.into_response(denied.refusal().error_response()));
            }
        }
    }
    next.call(request).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn so_many_refusals_are_recorded_a_minute() {
        let (recorded, began) = (RecentDenials::default(), Instant::now());
        let at = |seconds| recorded.has_room(began + Duration::from_secs(seconds));
        assert!((0..RECORDS_MAX as u64).all(at));
        assert!(!at(30) && !at(59), "those of the last minute are as many");
        assert!(at(60) && !at(60), "the first one is a minute ago");
    }
}
