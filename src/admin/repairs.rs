//! The HTTP handlers for `/v1/repairs`. They start, show and stop repairs, which find the rows that differ
//! between sites and make them equal.

use std::sync::Arc;

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, web};

use super::access::Caller;
use super::audit::{Change, carry_out};
use super::problem::Refusal;
use super::state::Done;
use super::verify::Started;
use super::{AdminState, CommandError, input, uncached_json};
use crate::repair::report::{RepairOrder, RepairRun};

/// The node's operations that these routes need. None of them waits, because a repair runs in the background.
pub trait Repairs: Send + Sync {
    /// Starts a repair, and returns its id.
    ///
    /// # Errors
    /// There is no such channel or instance, or another repair is running.
    fn start(&self, order: RepairOrder, who: String) -> Result<u64, CommandError>;
    /// Returns the recent runs, newest first.
    fn runs(&self) -> Vec<RepairRun>;
    /// Stops a run. The rows that it has repaired stay repaired.
    ///
    /// # Errors
    /// There is no run with this id, or it has ended.
    fn stop(&self, id: u64) -> Result<(), CommandError>;
}

pub(super) async fn start(
    caller: Caller,
    body: web::Bytes,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let order: RepairOrder = input::json(&body, r#"{"channel": "orders"}"#)?;
    if order.table.is_none() && !order.keys.is_empty() {
        return Err(Refusal::bad(
            "the field \"keys\" requires the field \"table\"; name the table that has these keys",
        ));
    }
    let mut detail = Vec::from_iter(order.table.clone());
    detail.extend(order.right.iter().map(|right| format!("{right} has the correct rows")));
    detail.extend((!order.apply).then(|| "dry run".to_owned()));
    detail.extend(order.keys.iter().map(|key| format!("key ({key})")));
    let change =
        Change { action: "repair", subject: format!("channel {}", order.channel), detail: detail.join("; ") };
    let who = caller.who().to_owned();
    let work = |state: Arc<dyn AdminState>| async move { state.repairs().start(order, who) };
    Ok(uncached_json(StatusCode::ACCEPTED, Started { id: carry_out(&state, &caller, change, work).await? }))
}

pub(super) async fn runs(state: web::Data<dyn AdminState>) -> HttpResponse {
    uncached_json(StatusCode::OK, state.repairs().runs())
}

pub(super) async fn run(
    id: web::Path<u64>,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let found = state.repairs().runs().into_iter().find(|run| run.id == *id);
    Ok(uncached_json(StatusCode::OK, found.ok_or_else(|| no_such_repair(*id))?))
}

pub(super) async fn stop(
    caller: Caller,
    id: web::Path<u64>,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let id = id.into_inner();
    let change = Change { action: "stop", subject: format!("repair {id}"), detail: String::new() };
    carry_out(&state, &caller, change, |state| async move { state.repairs().stop(id) }).await?;
    Ok(uncached_json(StatusCode::OK, Done { done: true }))
}

/// Returns the error for an unknown id. A node forgets runs when it restarts, and keeps only the last few.
pub fn no_such_repair(id: u64) -> CommandError {
    CommandError::NotFound(format!("this node has no repair {id}; if it was restarted, run the repair again"))
}
