//! The HTTP handlers for `/v1/copies`. They start, stop and approve copies of existing rows, and report their
//! progress.

use std::sync::Arc;

use actix_web::http::StatusCode;
use actix_web::{HttpRequest, HttpResponse, web};
use futures::future::BoxFuture;
use weft_actors::copier::report::{CopyApproval, CopyChoice, CopyOrder, DirectionCopy, PlannedTable};

use super::access::Caller;
use super::audit::{Change, Outcome, carry_out};
use super::problem::Refusal;
use super::state::Done;
use super::{AdminState, CommandError, input, uncached_json};
use crate::copy::blocked::name_cause;

/// The node's operations that these routes need. Any node handles them for all sites.
pub trait Copies: Send + Sync {
    /// Returns once the jobs are stored at the target. If one table is refused, no copy starts.
    fn start(&self, order: CopyOrder) -> BoxFuture<'_, Result<Vec<PlannedTable>, CommandError>>;
    /// Returns the directions that have had a copy, and those whose state is unknown.
    fn list(&self) -> BoxFuture<'_, Vec<DirectionCopy>>;
    fn stop(&self, choice: CopyChoice) -> BoxFuture<'_, Result<(), CommandError>>;
    /// Lets the copies that wait for approval delete the rows that they have counted.
    fn approve(&self, approval: CopyApproval) -> BoxFuture<'_, Result<(), CommandError>>;
}

impl Outcome for Vec<PlannedTable> {}

pub(super) async fn start(
    caller: Caller,
    body: web::Bytes,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let order: CopyOrder = input::json(&body, r#"{"channel": "orders", "to": "bj.main"}"#)?;
    if order.dry_run {
        return Ok(uncached_json(StatusCode::OK, state.copies().start(order).await?));
    }
    let mut detail = vec![format!("to {}", order.to)];
    detail.extend(order.right.iter().map(|right| format!("{right} has the correct rows")));
    detail.extend(order.anew.then(|| "recreate the target's tables".to_owned()));
    detail.extend(order.tables.clone());
    let change =
        Change { action: "copy", subject: format!("channel {}", order.channel), detail: detail.join("; ") };
    let work = |state: Arc<dyn AdminState>| async move { state.copies().start(order).await };
    Ok(uncached_json(StatusCode::ACCEPTED, carry_out(&state, &caller, change, work).await?))
}

pub(super) async fn list(state: web::Data<dyn AdminState>) -> HttpResponse {
    let mut copies = state.copies().list().await;
    let directions = state.status().channels;
    for copy in &mut copies {
        name_cause(copy, &directions);
    }
    uncached_json(StatusCode::OK, copies)
}

pub(super) async fn stop(
    caller: Caller,
    request: HttpRequest,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let choice: CopyChoice = input::query(&request)?;
    let detail: Vec<&str> =
        [&choice.channel, &choice.to, &choice.table].into_iter().filter_map(Option::as_deref).collect();
    let change = Change { action: "stop", subject: "copies".to_owned(), detail: detail.join("; ") };
    carry_out(&state, &caller, change, |state| async move { state.copies().stop(choice).await }).await?;
    Ok(uncached_json(StatusCode::OK, Done { done: true }))
}

pub(super) async fn approve(
    caller: Caller,
    body: web::Bytes,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let approval: CopyApproval = input::json(&body, r#"{"channel": "orders", "table": "shop.users"}"#)?;
    let detail: Vec<&str> =
        [&approval.to, &approval.table].into_iter().filter_map(Option::as_deref).collect();
    let subject = format!("copies of channel {}", approval.channel);
    let change = Change { action: "approve", subject, detail: detail.join("; ") };
    carry_out(&state, &caller, change, |state| async move { state.copies().approve(approval).await }).await?;
    Ok(uncached_json(StatusCode::OK, Done { done: true }))
}
