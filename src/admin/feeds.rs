//! The HTTP handlers for `/v1/feeds`. They stream a feed's changes to programs as lines of JSON, and accept
//! commands for feeds that have a sink.

use std::sync::Arc;
use std::time::Duration;

use actix_web::http::StatusCode;
use actix_web::http::header::CACHE_CONTROL;
use actix_web::{HttpRequest, HttpResponse, web};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, Stream};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};
use weft_core::common::tables::TableFilter;
use weft_core::outputs::feed::envelope::error_line;
use weft_core::outputs::feed::error::FeedError;
use weft_core::outputs::feed::format::FeedFormat;
use weft_core::outputs::feed::position::FeedStart;

use super::access::{Caller, Denied, of_request};
use super::audit::{Change, Outcome, carry_out};
use super::problem::Refusal;
use super::{AdminState, CommandError, denials, input, uncached_json};
use crate::config::{Role, Span};

/// How often the token of a streaming response is checked again.
const ADMITTED_FOR: Duration = Duration::from_millis(500);
const WAIT_MAX: Duration = Duration::from_secs(3_600);

pub trait Feeds: Send + Sync {
    /// Starts a response stream. It yields whole lines until it ends or the receiver is dropped.
    fn read(&self, request: FeedRequest) -> BoxFuture<'_, Result<mpsc::Receiver<Bytes>, FeedError>>;
    /// Returns the feed's table definitions at a position, or the current ones for `None`.
    fn tables(&self, feed: String, at: Option<String>)
    -> BoxFuture<'_, Result<Vec<FeedTable>, CommandError>>;
    fn command(&self, feed: String, verb: FeedVerb) -> BoxFuture<'_, Result<FeedCommanded, CommandError>>;
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FeedRequest {
    pub feed: String,
    pub after: FeedStart,
    pub tables: Option<TableFilter>,
    /// The response ends after the transaction that reaches this number of rows and statements.
    pub limit: Option<u64>,
    /// The response ends once it has sent all available changes, or when none has arrived within this time.
    pub wait: Option<Duration>,
    /// A position of another site is accepted. Nodes of release e7a59f37 do not send the field.
    #[serde(default)]
    pub failover: bool,
    #[serde(default, skip_serializing_if = "FeedFormat::is_default")]
    pub format: FeedFormat,
    pub who: String,
    pub address: String,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum FeedVerb {
    Pause,
    Resume,
    Skip,
    Rewind(FeedStart),
}

/// The result of a feed command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct FeedCommanded {
    /// One line that says what was done.
    pub done: String,
}

impl Outcome for FeedCommanded {
    fn outcome(&self) -> String {
        self.done.clone()
    }
}

/// The options of a feed command.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FeedCommandBody {
    /// For `rewind`: a position, `oldest`, `now` or `copy`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
}

/// A table's definition, with the names that the feed's lines use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct FeedTable {
    /// The table's name, as `schema.table`.
    pub table: String,
    pub columns: Vec<FeedColumn>,
    pub primary_key: Vec<String>,
}

/// A column of a table in a feed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct FeedColumn {
    pub name: String,
    /// The column's type as the server reports it. It is null if the column is masked, or if the server could not be
    /// queried in time.
    pub column_type: Option<String>,
    pub nullable: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ChangesQuery {
    after: Option<String>,
    tables: Option<String>,
    limit: Option<std::num::NonZeroU64>,
    wait: Option<String>,
    failover: Option<bool>,
    format: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FeedTablesQuery {
    at: Option<String>,
}

/// Returns the caller, if it may read the feed's rows.
fn reader(request: &HttpRequest, feed: &str) -> Result<Caller, Denied> {
    let caller = of_request(request, Role::Reader)?;
    match caller.role == Role::Admin || caller.feeds.iter().any(|own| own == feed) {
        true => Ok(caller),
        false => Err(Denied::Feed { who: caller.who().to_owned(), feed: feed.to_owned() }),
    }
}

fn admit(request: &HttpRequest, feed: &str) -> Result<Caller, Refusal> {
    reader(request, feed).map_err(|denied| {
        denials::tell(request, &denied);
        denied.refusal()
    })
}

pub(super) async fn list(state: web::Data<dyn AdminState>) -> HttpResponse {
    uncached_json(StatusCode::OK, state.status().feeds)
}

pub(super) async fn show(
    (request, caller): (HttpRequest, Caller),
    name: web::Path<String>,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let may_look = caller.role >= Role::Viewer;
    if !may_look {
        admit(&request, &name)?;
    }
    let feed = state.status().feeds.into_iter().find(|feed| feed.name == *name);
    let mut feed = feed.ok_or_else(|| {
        CommandError::NotFound(format!("there is no feed {name}; run weft feed list to see the feeds"))
    })?;
    if !may_look {
        feed.readers.retain(|reader| reader.who == caller.who());
        feed.code = None;
        feed.reason = feed.reason.map(|_| "the reason is shown only to the role viewer or higher".to_owned());
    }
    Ok(uncached_json(StatusCode::OK, feed))
}

pub(super) async fn tables(
    request: HttpRequest,
    name: web::Path<String>,

    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    admit(&request, &name)?;
    let FeedTablesQuery { at } = input::query(&request)?;
    Ok(uncached_json(StatusCode::OK, state.feeds().tables(name.into_inner(), at).await?))
}

pub(super) async fn changes(
    request: HttpRequest,
    name: web::Path<String>,

    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let (caller, feed) = (admit(&request, &name)?, name.into_inner());
    let ChangesQuery { after, tables, limit, wait, failover, format } = input::query(&request)?;
    let asked = FeedRequest {
        feed: feed.clone(),
        after: after.as_deref().map(start).transpose()?.unwrap_or_default(),
        tables: tables.as_deref().map(narrowed).transpose()?,
        limit: limit.map(u64::from),
        wait: wait.as_deref().map(time_to_wait).transpose()?,
        failover: failover.unwrap_or_default(),
        format: format.as_deref().map(format_of_lines).transpose()?.unwrap_or_default(),
        who: caller.who().to_owned(),
        address: request.peer_addr().map(|address| address.to_string()).unwrap_or_default(),
    };
    let lines = state.feeds().read(asked).await?;
    let mut answer = HttpResponse::Ok();
    answer.content_type("application/x-ndjson").insert_header((CACHE_CONTROL, "no-store"));
    // This keeps an nginx proxy from buffering the lines.
    Ok(answer.insert_header(("x-accel-buffering", "no")).streaming(while_admitted(request, feed, lines)))
}

/// Streams the lines for as long as the caller's token stays valid.
fn while_admitted(
    request: HttpRequest,
    feed: String,
    lines: mpsc::Receiver<Bytes>,
) -> impl Stream<Item = Result<Bytes, actix_web::Error>> {
    let first = Some((request, feed, lines, Instant::now() + ADMITTED_FOR));
    stream::unfold(first, async |going| {
        let (request, feed, mut lines, mut until) = going?;
        loop {
            if Instant::now() >= until {
                if let Err(denied) = reader(&request, &feed) {
                    let refusal = denied.refusal();
                    return Some((Ok(error_line(refusal.code.as_u16(), &refusal.detail, None).into()), None));
                }
                until = Instant::now() + ADMITTED_FOR;
            }
            if let Ok(next) = timeout_at(until, lines.recv()).await {
                return Some((Ok(next?), Some((request, feed, lines, until))));
            }
        }
    })
}

fn start(text: &str) -> Result<FeedStart, Refusal> {
    text.parse().map_err(|error| Refusal::bad(format!("{error}")))
}

fn format_of_lines(text: &str) -> Result<FeedFormat, Refusal> {
    let format = serde_json::from_value(text.into()).ok().filter(|format| *format != FeedFormat::Avro);
    format.ok_or_else(|| {
        Refusal::bad(format!(
            "the query parameter \"format\" is {text:?}; use debezium, debezium-typed, canal or maxwell"
        ))
    })
}

fn narrowed(text: &str) -> Result<TableFilter, Refusal> {
    let mut globs: Vec<&str> = text.split(',').map(str::trim).collect();
    if let Some(odd) = globs.iter().find(|glob| !glob.contains(['.', '*'])) {
        return Err(Refusal::bad(format!(
            "the query parameter \"tables\" contains {odd:?}, which cannot match any table; include the schema, as \
             in shop.orders,shop.item*"
        )));
    }
    globs.extend(globs.iter().all(|glob| glob.starts_with('!')).then_some("*"));
    Ok(TableFilter::new(globs))
}

/// Parses the parameter `wait`. A number without a unit means seconds.
fn time_to_wait(text: &str) -> Result<Duration, Refusal> {
    let wait =
        text.parse().map(Duration::from_secs).ok().or_else(|| text.parse().ok().map(|span: Span| span.0));
    wait.filter(|wait| *wait <= WAIT_MAX).ok_or_else(|| {
        Refusal::bad(format!(
            "the query parameter \"wait\" is {text:?}; use at most one hour, such as 5s or 200ms"
        ))
    })
}

pub(super) async fn command(
    caller: Caller,
    path: web::Path<(String, String)>,
    body: Bytes,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let (feed, verb) = path.into_inner();
    let FeedCommandBody { to } = input::optional_json(&body, r#"{"to": "oldest"}, for rewind"#)?;
    let (action, verb) = match (verb.as_str(), &to) {
        ("pause", None) => ("pause", FeedVerb::Pause),
        ("resume", None) => ("resume", FeedVerb::Resume),
        ("skip", None) => ("skip", FeedVerb::Skip),
        ("rewind", Some(to)) => ("rewind", FeedVerb::Rewind(start(to)?)),
        ("pause" | "resume" | "skip" | "rewind", _) => {
            return Err(Refusal::bad(
                "rewind requires the field \"to\" (a position, oldest, now or copy), and the other commands do not \
                 accept it",
            ));
        }
        _ => {
            let detail = format!("{verb:?} is not a command for a feed; use pause, resume, skip or rewind");
            return Err(Refusal::new(StatusCode::NOT_FOUND, "no such command", detail));
        }
    };
    let change = Change { action, subject: format!("feed {feed}"), detail: to.unwrap_or_default() };
    let work = |state: Arc<dyn AdminState>| async move { state.feeds().command(feed, verb).await };
    Ok(uncached_json(StatusCode::OK, carry_out(&state, &caller, change, work).await?))
}

impl From<FeedError> for Refusal {
    fn from(error: FeedError) -> Refusal {
        let code = StatusCode::from_u16(error.kind.code()).expect("they are statuses");
        let refusal = Refusal::new(code, code.canonical_reason().unwrap_or("refused"), error.detail);
        Refusal { position: error.position.map(|position| position.to_string()), ..refusal }
    }
}
