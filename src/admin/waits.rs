//! The HTTP handlers that return an instance's current position, and that wait until another instance has
//! applied its changes.

use std::time::Duration;

use actix_web::http::StatusCode;
use actix_web::{HttpRequest, HttpResponse, web};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use weft_core::common::gtid::GtidPosition;
use weft_core::outputs::feed::position::FeedPosition;

use super::problem::Refusal;
use super::{AdminState, CommandError, input, uncached_json};
use crate::config::Span;

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// The node's operations that these routes need. The instances can be at any site.
pub trait Waits: Send + Sync {
    /// A position that covers everything that the instance has committed until now.
    fn current_position(&self, instance: String) -> BoxFuture<'_, Result<FeedPosition, WaitError>>;
    /// Returns once the target has applied the changes that the order names.
    fn wait(&self, order: WaitOrder) -> BoxFuture<'_, Result<(), WaitError>>;
}

/// What to wait for. Instances go by their full names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WaitOrder {
    pub from: String,
    pub to: String,
    /// `None` means all channels.
    pub channel: Option<String>,
    pub up_to: WaitPoint,
    pub timeout: Duration,
}

/// A point in the source's history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WaitPoint {
    Now,
    Position(FeedPosition),
    Gtids(GtidPosition),
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WaitError {
    /// Waiting longer does not help.
    #[error(transparent)]
    Refused(#[from] CommandError),
    /// The text says what was still missing.
    #[error("{0}")]
    TimedOut(String),
}

impl From<WaitError> for Refusal {
    fn from(error: WaitError) -> Refusal {
        match error {
            WaitError::Refused(error) => error.into(),
            WaitError::TimedOut(detail) => Refusal::new(StatusCode::GATEWAY_TIMEOUT, "timed out", detail),
        }
    }
}

/// The current position of an instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct InstancePosition {
    /// The instance's full name, such as `sh.main`.
    pub instance: String,
    /// It covers everything that was committed before the request. It has the format of a feed's positions, and can be
    /// passed to the route `wait`.
    pub position: String,
    /// The same point as an SCN, for comparison with the watermarks in the status.
    pub scn: String,
}

/// Confirms that the target has applied the changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Waited {
    /// The full name of the source instance.
    pub from: String,
    /// The full name of the target instance.
    pub to: String,
    /// How long the node waited, in milliseconds.
    pub waited_ms: u64,
}

/// The query of the route `wait`. The target is in the path.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct WaitParameters {
    from: Option<String>,
    position: Option<String>,
    gtid: Option<String>,
    channel: Option<String>,
    timeout: Option<String>,
}

impl WaitParameters {
    fn order(self, to: String) -> Result<WaitOrder, Refusal> {
        let WaitParameters { from, position, gtid, channel, timeout } = self;
        let from = from.filter(|from| !from.is_empty()).ok_or_else(|| {
            Refusal::bad(
                "the query parameter \"from\" is required; set it to the source instance, such as sh.main",
            )
        })?;
        let up_to = match (position, gtid) {
            (None, None) => WaitPoint::Now,
            (Some(position), None) => {
                WaitPoint::Position(parse_position(&position).map_err(invalid("position"))?)
            }
            (None, Some(gtid)) => WaitPoint::Gtids(parse_gtids(&gtid).map_err(invalid("gtid"))?),
            (Some(_), Some(_)) => {
                return Err(Refusal::bad("use only one of the query parameters \"position\" and \"gtid\""));
            }
        };
        let timeout =
            timeout.as_deref().map_or(Ok(TIMEOUT_DEFAULT), parse_timeout).map_err(invalid("timeout"))?;
        Ok(WaitOrder { from, to, channel, up_to, timeout })
    }
}

fn invalid(parameter: &'static str) -> impl Fn(String) -> Refusal {
    move |why| Refusal::bad(format!("the query parameter {parameter:?} is not valid: {why}"))
}

/// # Errors
/// The text is not a position. Like those of the two parsers below, the error says what is expected.
pub fn parse_position(text: &str) -> Result<FeedPosition, String> {
    text.trim().parse().map_err(|_| {
        "it is not a position; use the output of weft instance position, or the position of a feed line, unchanged"
            .to_owned()
    })
}

/// An empty text is refused: the caller has probably failed to get the GTID of its transaction.
pub fn parse_gtids(text: &str) -> Result<GtidPosition, String> {
    let gtids = text.parse::<GtidPosition>().map_err(|error| error.to_string())?;
    if gtids.is_empty() {
        return Err(
            "it names no transaction; leave it out to wait for everything committed so far".to_owned()
        );
    }
    Ok(gtids)
}

pub fn parse_timeout(text: &str) -> Result<Duration, String> {
    let timeout = text.parse::<Span>().ok().map(|span| span.0);
    timeout
        .filter(|timeout| !timeout.is_zero() && *timeout <= TIMEOUT_MAX)
        .ok_or_else(|| format!("{text:?} is not a time from 1ms to 1d, such as 500ms, 30s or 2m"))
}

pub(super) async fn position(
    path: web::Path<String>,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let instance = path.into_inner();
    let found = state.waits().current_position(instance.clone()).await?;
    let (position, scn) = (found.to_string(), found.scn.to_string());
    Ok(uncached_json(StatusCode::OK, InstancePosition { instance, position, scn }))
}

pub(super) async fn wait(
    path: web::Path<String>,
    request: HttpRequest,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let order = input::query::<WaitParameters>(&request)?.order(path.into_inner())?;
    let (from, to, began) = (order.from.clone(), order.to.clone(), std::time::Instant::now());
    state.waits().wait(order).await?;
    Ok(uncached_json(StatusCode::OK, Waited { from, to, waited_ms: began.elapsed().as_millis() as u64 }))
}
