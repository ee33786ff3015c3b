//! The HTTP handlers for `/v1/homes`. They serve home maps to the routers that send each write to its home
//! site, move buckets, and list misrouted writes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use actix_web::http::StatusCode;
use actix_web::{HttpRequest, HttpResponse, web};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use weft_core::cluster::home::{
    AtRisk, BucketRule, BucketSet, BucketState, MisroutedWrite, NotBuckets, SharedMap,
};

use super::access::{Caller, of_request};
use super::audit::{Change, Outcome, carry_out};
use super::problem::Refusal;
use super::{AdminState, CommandError, denials, input, uncached_json};
use crate::config::{HomeOptions, Role, Span};

const WAIT_DEFAULT: Duration = Duration::from_secs(30);
const WAIT_MAX: Span = Span::secs(3_600);
const LIMIT_DEFAULT: usize = 100;
const LIMIT_MAX: usize = 10_000;

/// The node's operations that these routes need. `name` is the name of a map.
pub trait Homes: Send + Sync {
    /// The maps that this node's site has.
    fn names(&self) -> Vec<String>;
    /// Returns as soon as the map's version is not `after`, or when `wait` has passed.
    fn show(
        &self,
        name: String,
        after: Option<u64>,
        wait: Duration,
    ) -> BoxFuture<'_, Result<HomeMap, CommandError>>;
    fn lookup(&self, name: String, key: String) -> BoxFuture<'_, Result<KeyHome, CommandError>>;
    /// Starts the move unless it has started already, and waits for it until the order's timeout.
    fn move_buckets(&self, name: String, order: MoveOrder)
    -> BoxFuture<'_, Result<MoveResult, CommandError>>;
    fn misrouted(&self, name: String, limit: usize) -> BoxFuture<'_, Result<MisroutedList, CommandError>>;
}

/// A home map as one site knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct HomeMap {
    pub name: String,
    /// The site that reports the map.
    pub site: String,
    /// It changes with the map, and is comparable only within one site.
    pub version: u64,
    pub channel: String,
    /// Each table with its key column.
    pub tables: BTreeMap<String, String>,
    /// The sites that can be homes.
    pub sites: Vec<String>,
    /// How a key becomes a bucket: `modulo`, `crc32`, `range` or `value`.
    pub by: String,
    /// The number of buckets.
    pub buckets: u16,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bounds: Option<Vec<i64>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub values: Option<Vec<String>>,
    pub ranges: Vec<HomeRange>,
}

/// Consecutive buckets with the same home and state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct HomeRange {
    pub first: u16,
    pub last: u16,
    /// For buckets that are moving, this is the site that they are moving to.
    pub home: String,
    pub state: HomeState,
}

/// Applications must write only to buckets that their own site reports as `open` at that site.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum HomeState {
    Open,
    Moving,
}

impl HomeState {
    fn of(state: &BucketState) -> HomeState {
        if state.is_open() { HomeState::Open } else { HomeState::Moving }
    }

    pub const fn as_str(self) -> &'static str {
        match self {
            HomeState::Open => "open",
            HomeState::Moving => "moving",
        }
    }
}

impl HomeMap {
    pub fn new(options: &HomeOptions, site: &str, version: u64, shared: &SharedMap) -> HomeMap {
        let mut ranges: Vec<HomeRange> = Vec::new();
        for (first, last, bucket) in shared.runs() {
            let (home, state) = (bucket.claim.site.clone(), HomeState::of(bucket));
            match ranges.last_mut() {
                Some(range) if range.home == home && range.state == state => range.last = last,
                _ => ranges.push(HomeRange { first, last, home, state }),
            }
        }
        let (bounds, values) = match &shared.rule {
            BucketRule::Modulo(_) | BucketRule::Crc32(_) => (None, None),
            BucketRule::Range(bounds) => (Some(bounds.clone()), None),
            BucketRule::Value(values) => (None, Some(values.clone())),
        };
        HomeMap {
            name: options.name.clone(),
            site: site.to_owned(),
            version,
            channel: options.channel.clone(),
            tables: options
                .tables
                .iter()
                .map(|(table, column)| (table.to_string(), column.clone()))
                .collect(),
            sites: options.instances.keys().cloned().collect(),
            by: shared.rule.name().to_owned(),
            buckets: shared.rule.buckets(),
            bounds,
            values,
            ranges,
        }
    }
}

/// The home of one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct KeyHome {
    /// The site that reports the map.
    pub site: String,
    pub version: u64,
    pub key: String,
    pub bucket: u16,
    pub home: String,
    pub state: HomeState,
}

impl KeyHome {
    /// # Errors
    /// The key has no bucket.
    pub fn new(
        map: &str,
        site: &str,
        version: u64,
        shared: &SharedMap,
        key: String,
    ) -> Result<KeyHome, CommandError> {
        let found =
            shared.rule.bucket_of(Some(&key)).and_then(|bucket| Some((bucket, shared.state(bucket)?)));
        let Some((bucket, state)) = found else {
            let why = if shared.rule.needs_integers() {
                "is not a whole number"
            } else {
                "is not one of its values"
            };
            return Err(CommandError::NotFound(format!(
                "the key {key:?} has no bucket in home map {map}, because it {why}"
            )));
        };
        let (site, home) = (site.to_owned(), state.claim.site.clone());
        Ok(KeyHome { site, version, key, bucket, home, state: HomeState::of(state) })
    }
}

/// A request to move buckets. Repeating it is harmless.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MoveBody {
    /// Buckets and ranges of buckets, such as `0-99,200`.
    pub buckets: String,
    /// The site that becomes their home.
    pub to: String,
    /// Lost sites that the move does not wait for. This requires the role `admin`.
    #[serde(default)]
    pub without: Vec<String>,
    /// How long to wait for the move to finish. The default is `30s`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<String>,
}

/// A [`MoveBody`], checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MoveOrder {
    pub buckets: BucketSet,
    pub to: String,
    pub without: BTreeSet<String>,
    pub timeout: Duration,
}

/// The state of a move. The status is 200 if it has finished, and 202 if it continues.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct MoveResult {
    pub finished: bool,
    /// True if every other site has closed the buckets, and the new home has applied all their earlier commits.
    pub proven: bool,
    /// The sites that a forced move left out.
    pub at_risk: Vec<SiteAtRisk>,
    /// What an unfinished move is waiting for.
    pub waits_for: Option<String>,
}

/// The new home may lack what this site wrote after this point.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct SiteAtRisk {
    pub site: String,
    /// The SCN of the last change that was received from the site. It is null if that is not known.
    pub scn: Option<String>,
    /// The commit time of that change, in UTC.
    pub committed: Option<String>,
}

impl SiteAtRisk {
    pub fn new(site: String, risk: &AtRisk) -> SiteAtRisk {
        let committed = risk.committed.filter(|time| time.0 > 0).map(|time| time.utc().to_string());
        SiteAtRisk { site, scn: risk.scn.map(|scn| scn.to_string()), committed }
    }
}

impl Outcome for MoveResult {
    fn outcome(&self) -> String {
        let at_risk = self.at_risk.iter().map(|risk| match &risk.scn {
            Some(scn) => format!("writes at {} after SCN {scn} are at risk", risk.site),
            None => format!("writes at {} are at risk", risk.site),
        });
        let state =
            self.waits_for.as_ref().map_or_else(|| "done".to_owned(), |what| format!("continues: {what}"));
        [state].into_iter().chain(at_risk).collect::<Vec<_>>().join("; ")
    }
}

/// The misrouted writes of all sites, newest first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct MisroutedList {
    pub rows: Vec<MisroutedRow>,
    /// The instances whose writes could not be read, each with the reason.
    pub missing: Vec<String>,
}

/// A row that was written at a site that was not its home.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct MisroutedRow {
    pub instance: String,
    pub table: String,
    /// The primary key, such as `id = 7`.
    pub key: String,
    /// It is null if the kind is `unmapped`.
    pub bucket: Option<u16>,
    pub scn: String,
    /// The commit time, in UTC.
    pub committed: String,
    /// `misrouted`, `unmapped` or `late`.
    pub kind: String,
}

impl MisroutedRow {
    pub fn new(instance: &str, write: MisroutedWrite) -> MisroutedRow {
        MisroutedRow {
            instance: instance.to_owned(),
            table: write.table.to_string(),
            key: write.key,
            bucket: write.bucket,
            scn: write.scn.to_string(),
            committed: write.committed.utc().to_string(),
            kind: write.kind.as_str().to_owned(),
        }
    }
}

fn time_to_wait(field: &str, text: Option<&str>) -> Result<Duration, Refusal> {
    match text.map(str::parse::<Span>) {
        None => Ok(WAIT_DEFAULT),
        Some(Ok(span)) if span <= WAIT_MAX => Ok(span.0),
        Some(Ok(span)) => Err(Refusal::bad(format!("{field} is {span}, but the maximum is {WAIT_MAX}"))),
        Some(Err(why)) => Err(Refusal::bad(format!("{field} is not valid: {why}"))),
    }
}

/// A router should ask again if the map cannot be read at the moment.
fn unavailable(error: CommandError) -> Refusal {
    match error {
        CommandError::Conflict(why) => Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", why),
        other => other.into(),
    }
}

pub(super) async fn list(state: web::Data<dyn AdminState>) -> Result<HttpResponse, Refusal> {
    let mut maps = Vec::new();
    for name in state.homes().names() {
        maps.push(state.homes().show(name, None, Duration::ZERO).await.map_err(unavailable)?);
    }
    Ok(uncached_json(StatusCode::OK, maps))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct HomeMapQuery {
    after: Option<u64>,
    wait: Option<String>,
}

pub(super) async fn show(
    name: web::Path<String>,
    request: HttpRequest,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let HomeMapQuery { after, wait } = input::query(&request)?;
    let wait = time_to_wait("wait", wait.as_deref())?;
    Ok(uncached_json(
        StatusCode::OK,
        state.homes().show(name.into_inner(), after, wait).await.map_err(unavailable)?,
    ))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LookupQuery {
    key: Option<String>,
}

pub(super) async fn lookup(
    name: web::Path<String>,
    request: HttpRequest,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let LookupQuery { key } = input::query(&request)?;
    let key =
        key.ok_or_else(|| Refusal::bad("the request needs the query parameter \"key\", as in ?key=7"))?;
    Ok(uncached_json(
        StatusCode::OK,
        state.homes().lookup(name.into_inner(), key).await.map_err(unavailable)?,
    ))
}

impl MoveOrder {
    fn check(MoveBody { buckets, to, without, timeout }: MoveBody) -> Result<MoveOrder, Refusal> {
        let bad_buckets =
            |why: String| Refusal::bad(format!("{why}; list the buckets to move, such as 0-99,200"));
        let buckets: BucketSet =
            buckets.parse().map_err(|error: NotBuckets| bad_buckets(error.to_string()))?;
        if buckets.is_empty() {
            return Err(bad_buckets("no bucket is given".to_owned()));
        } else if without.contains(&to) {
            return Err(Refusal::bad(format!("a move to site {to} cannot leave out that site")));
        }
        let timeout = time_to_wait("timeout", timeout.as_deref())?;
        Ok(MoveOrder { buckets, to, without: without.into_iter().collect(), timeout })
    }
}

pub(super) async fn move_buckets(
    caller: Caller,
    name: web::Path<String>,
    request: HttpRequest,
    body: web::Bytes,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let order = MoveOrder::check(input::json(&body, r#"{"buckets": "0-99", "to": "bj"}"#)?)?;
    if !order.without.is_empty()
        && let Err(denied) = of_request(&request, Role::Admin)
    {
        denials::tell(&request, &denied);
        return Err(denied.refusal());
    }
    let mut detail = format!("buckets {} to {}", order.buckets, order.to);
    detail.extend(order.without.iter().map(|site| format!("; without {site}")));
    let name = name.into_inner();
    let change = Change { action: "move", subject: format!("home map {name}"), detail };
    let work = |state: Arc<dyn AdminState>| async move { state.homes().move_buckets(name, order).await };
    let result = carry_out(&state, &caller, change, work).await?;
    Ok(uncached_json(if result.finished { StatusCode::OK } else { StatusCode::ACCEPTED }, result))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MisroutedQuery {
    limit: Option<usize>,
}

pub(super) async fn misrouted(
    name: web::Path<String>,
    request: HttpRequest,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let MisroutedQuery { limit } = input::query(&request)?;
    let limit = limit.unwrap_or(LIMIT_DEFAULT);
    if limit == 0 {
        return Err(Refusal::bad(format!("limit is 0, but it must be from 1 to {LIMIT_MAX}")));
    } else if limit > LIMIT_MAX {
        return Err(Refusal::bad(format!(
            "limit is {limit}, but the maximum is {LIMIT_MAX}; to see more, read weft.misrouted at each instance"
        )));
    }
    Ok(uncached_json(StatusCode::OK, state.homes().misrouted(name.into_inner(), limit).await?))
}
