//! `POST /v1/apps/APP/write`, which runs the operations of one request as a transaction.

use std::time::Duration;

use actix_web::http::header::CONTENT_LENGTH;
use actix_web::{HttpRequest, HttpResponse, web};
use futures::StreamExt;
use serde_json::{Map, Value};
use tokio::sync::SemaphorePermit;
use tokio::time::timeout;
use weft_core::outputs::gateway::write::{WRITE_BYTES_MAX, WriteError, WriteRequest};

use super::access::bearer;
use super::problem::{GatewayProblem, ProblemCode};
use super::state::{GatewayApp, GatewayState};

const BODY_WITHIN: Duration = Duration::from_secs(20);

pub(super) fn configure(routes: &mut web::ServiceConfig) {
    routes.route("/v1/apps/{app}/write", web::post().to(write));
}

async fn write(
    request: HttpRequest,
    state: web::Data<GatewayState>,
    payload: web::Payload,
) -> Result<HttpResponse, GatewayProblem> {
    let app = state.app(&request, request.match_info().query("app"))?;
    let refused = |error| problem(error, &app.instance);
    let caller = app.caller(bearer(&request)).await?;
    let Some(writer) = &app.writer else {
        return Err(GatewayProblem::new(
            ProblemCode::Forbidden,
            "all tables of the application are read-only",
        ));
    };
    if caller.claims.subject().is_none() {
        return Err(refused(WriteError::Unauthorized));
    }
    let (body, _permits) = read_body(&app, &request, payload).await?;
    let wanted = WriteRequest::parse(&body).map_err(refused)?;
    drop(body);
    let written = writer.write(caller.claims, wanted).await.map_err(refused)?;
    let keys =
        written.keys.into_iter().map(|key| object(key.into_iter().map(|(name, text)| (name, Some(text)))));
    let mut members = Map::from_iter([("keys".to_owned(), keys.collect::<Value>())]);
    members.extend(written.txid.map(|txid| ("txid".to_owned(), Value::from(txid))));
    Ok(HttpResponse::Ok().json(members))
}

/// Reads the body of a write. It counts against the application's memory until the permits are dropped.
///
/// # Errors
/// The body is too large or arrives too slowly, or the application is receiving too many others.
pub(super) async fn read_body<'a>(
    app: &'a GatewayApp,
    request: &HttpRequest,
    mut payload: web::Payload,
) -> Result<(Vec<u8>, SemaphorePermit<'a>), GatewayProblem> {
    let too_large = || GatewayProblem::new(ProblemCode::TooLarge, "the request body is larger than 1 MiB");
    let announced = request.headers().get(CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse().ok());
    if announced.is_some_and(|bytes: usize| bytes > WRITE_BYTES_MAX) {
        return Err(too_large());
    }
    let reserve = |bytes: usize| {
        let detail = "the application is receiving too many large requests";
        app.body_bytes
            .try_acquire_many(bytes as u32)
            .map_err(|_| GatewayProblem::new(ProblemCode::Limited, detail))
    };
    let incomplete =
        || GatewayProblem::new(ProblemCode::Unavailable, "the request body did not arrive in time");
    let reading = async {
        let (mut body, mut permits) = (Vec::new(), reserve(0)?);
        while let Some(chunk) = payload.next().await {
            let chunk = chunk.map_err(|_| incomplete())?;
            if body.len() + chunk.len() > WRITE_BYTES_MAX {
                return Err(too_large());
            }
            permits.merge(reserve(chunk.len())?);
            body.extend_from_slice(&chunk);
        }
        Ok((body, permits))
    };
    timeout(BODY_WITHIN, reading).await.map_err(|_| incomplete())?
}

fn object(members: impl IntoIterator<Item = (String, Option<String>)>) -> Value {
    members.into_iter().collect()
}

pub(super) fn problem(error: WriteError, instance: &str) -> GatewayProblem {
    let detail = error.to_string();
    let plain = |code| GatewayProblem::new(code, detail);
    match error {
        WriteError::Invalid(_) => plain(ProblemCode::Invalid),
        WriteError::Unauthorized => plain(ProblemCode::Unauthorized),
        WriteError::Forbidden(_) => plain(ProblemCode::Forbidden),
        WriteError::NotFound => plain(ProblemCode::NotFound),
        WriteError::Superseded => plain(ProblemCode::Superseded).with("instance", instance),
        WriteError::WrongInstance => plain(ProblemCode::WrongInstance).with("instance", instance),
        WriteError::Stale { row: None } => plain(ProblemCode::Stale),
        WriteError::Stale { row: Some(row) } => {
            plain(ProblemCode::Stale).with("row", object(row.values)).with("hash", row.hash)
        }
        WriteError::TooLarge(_) => plain(ProblemCode::TooLarge),
        WriteError::Constraint(_) => plain(ProblemCode::Constraint),
        WriteError::Limited => plain(ProblemCode::Limited),
        WriteError::Unavailable | WriteError::Unknown => plain(ProblemCode::Unavailable),
    }
}
