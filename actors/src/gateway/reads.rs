//! The read side of one application on one node.
//!
//! | Module | Contents |
//! |---|---|
//! | `reader` | Follows the event buffer, and fills the window. |
//! | `layouts` | Asks the server for the definitions of the tables. |
//! | `snapshot` | Reads pages of existing rows. |
//! | `members` | Keeps the results of membership subqueries. |

mod layouts;
mod members;
mod reader;
mod snapshot;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use ::metrics::Counter;
use futures::future::BoxFuture;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableName;
use weft_core::outputs::feed::position::FeedPosition;
use weft_core::outputs::gateway::app::{AppSpec, ExposedTable};
use weft_core::outputs::gateway::claims::Claims;
use weft_core::outputs::gateway::error::{GatewayError, ResetReason};
use weft_core::outputs::gateway::layout::read_tables;
use weft_core::outputs::gateway::merge::{Candidates, ShapeChanges};
use weft_core::outputs::gateway::offset::OffsetKey;
use weft_core::outputs::gateway::shape::{Shape, ShapeRequest, SharedRules};
use weft_core::outputs::gateway::source::{SourceReply, SourceRequest};
use weft_core::outputs::gateway::window::ChangeWindow;

use super::admission::{Admission, SubscriptionPermit, lock};
use super::shared_call::SharedCall;
use crate::binlog::args::ReplicatorArgs;
use crate::metrics;
use crate::shared_cell::SharedCell;
use members::MemberCache;

/// How long a request waits for this node to reach a position, or to receive changes again.
const BEHIND_MAX: Duration = Duration::from_secs(5);
/// How long the database, and the node that captures it, may take for one request.
const SOURCE_WAIT_MAX: Duration = Duration::from_secs(12);
const MEASURE_EVERY: Duration = Duration::from_millis(500);

/// The application's database, reached through the node that captures it.
pub trait AppSource: Send + Sync {
    fn ask(&self, request: SourceRequest) -> BoxFuture<'_, Result<SourceReply, GatewayError>>;
    /// How long a long snapshot must pause after this much work, so that it does not slow down a channel.
    fn pause_after(&self, worked: Duration) -> Duration;
}

pub struct AppReads {
    pub spec: Arc<AppSpec>,
    /// The full name of the application's instance at this site.
    pub instance: String,
    args: Arc<ReplicatorArgs>,
    source: Box<dyn AppSource>,
    /// By table number.
    tables: Vec<TableName>,
    window: Mutex<ChangeWindow<Arc<Notify>>>,
    state: watch::Sender<WindowState>,
    /// By table number. It is held while the server is asked for the table's definition.
    describing: Vec<tokio::sync::Mutex<()>>,
    /// By table number: when the table was last found not to fit the application, and why.
    broken: Mutex<BTreeMap<usize, (Instant, String)>>,
    /// It arrives with the first definition.
    offset_key: SharedCell<Option<OffsetKey>>,
    rules: Mutex<SharedRules>,
    members: Mutex<MemberCache>,
    admission: Arc<Admission>,
    fences: SharedCall<Scn>,
    snapshots: Counter,
    delivered: Counter,
}

#[derive(Debug, Clone, Default)]
struct WindowState {
    read_to: Scn,
    /// The window has been filled up to the end of the event buffer once.
    is_filled: bool,
    /// Why no changes arrive.
    trouble: Option<String>,
    is_closed: bool,
    lag_us: u64,
}

impl WindowState {
    fn is_ready(&self) -> bool {
        self.is_filled && self.trouble.is_none() && !self.is_closed
    }
}

/// The state of an application's reads, for operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadsReport {
    pub is_ready: bool,
    /// Why no changes arrive.
    pub trouble: Option<String>,
    pub subscriptions: usize,
    pub window_bytes: usize,
    pub lag_us: u64,
    /// The tables that cannot be served, each with the reason.
    pub broken_tables: Vec<(TableName, String)>,
}

fn wake(subscribers: Vec<Arc<Notify>>) {
    subscribers.iter().for_each(|subscriber| subscriber.notify_one());
}

impl AppReads {
    /// Nothing can be read until [`AppReads::run`] runs.
    pub fn new(spec: Arc<AppSpec>, args: Arc<ReplicatorArgs>, source: Box<dyn AppSource>) -> AppReads {
        let (tables, app) = (read_tables(&spec), [("app", spec.name.as_str())]);
        let nowhere = FeedPosition::new(args.id, Scn::ZERO, None);
        AppReads {
            instance: args.instance.clone(),
            window: Mutex::new(ChangeWindow::new(tables.len(), spec.limits.window_bytes, nowhere)),
            state: watch::Sender::default(),
            describing: tables.iter().map(|_| tokio::sync::Mutex::default()).collect(),
            broken: Mutex::default(),
            offset_key: SharedCell::new(None),
            rules: Mutex::default(),
            members: Mutex::default(),
            admission: Arc::new(Admission::new(spec.limits)),
            fences: SharedCall::default(),
            snapshots: metrics::GATEWAY_SNAPSHOTS.counter(&app),
            delivered: metrics::GATEWAY_DELIVERED.counter(&app),
            spec: spec.clone(),
            args,
            source,
            tables,
        }
    }

    /// Keeps the window, the tables' definitions and the metrics current, until the future is dropped.
    pub async fn run(&self) {
        tokio::join!(self.keep_reading(), self.keep_describing(), self.keep_measuring());
    }

    /// Frees the window, ends all waiting, and refuses further reads.
    pub fn close(&self) {
        self.state.send_modify(|state| state.is_closed = true);
        self.restart(FeedPosition::new(self.args.id, Scn::ZERO, None));
    }

    fn restart(&self, position: FeedPosition) {
        self.state.send_modify(|state| (state.is_filled, state.read_to) = (false, position.scn));
        let woken = self.window().restart(position);
        wake(woken);
    }

    pub(super) fn window(&self) -> MutexGuard<'_, ChangeWindow<Arc<Notify>>> {
        lock(&self.window)
    }

    pub fn is_ready(&self) -> bool {
        self.state.borrow().is_ready()
    }

    pub fn report(&self) -> ReadsReport {
        let state = self.state.borrow().clone();
        let named =
            |(number, (_, why)): (&usize, &(Instant, String))| (self.tables[*number].clone(), why.clone());
        let broken_tables = lock(&self.broken).iter().map(named).collect();
        let (subscriptions, is_ready) = (self.admission.subscriptions(), state.is_ready());
        let window_bytes = self.window().bytes();
        ReadsReport {
            is_ready,
            trouble: state.trouble,
            subscriptions,
            window_bytes,
            lag_us: state.lag_us,
            broken_tables,
        }
    }

    /// Counts one listener or read against the limits.
    ///
    /// # Errors
    /// The application or the user has too many.
    pub fn admit(&self, claims: &Claims) -> Result<SubscriptionPermit, GatewayError> {
        self.admission.admit(claims.subject())
    }

    /// The table that a request names.
    pub(super) fn exposed(
        &self,
        request: &ShapeRequest,
        claims: &Claims,
    ) -> Result<&ExposedTable, GatewayError> {
        let unknown = || GatewayError::NotFound("the application has no such table".to_owned());
        let table = self.spec.table(&request.table).ok_or_else(unknown)?;
        table.read.require_token(claims)?;
        Ok(table)
    }

    /// Combines a client's request with the table's read rule.
    ///
    /// # Errors
    /// The client may not read the table, the request is invalid, or the table cannot be read now.
    pub async fn shape(&self, request: &ShapeRequest, claims: &Claims) -> Result<Arc<Shape>, GatewayError> {
        let table = self.exposed(request, claims)?;
        self.reach(Scn::ZERO).await?;
        let layout = self.layout(&table.name).await?;
        let (mut values, mut memberships) = (Vec::new(), Vec::new());
        for subquery in table.read.memberships() {
            let (found, source) = self.member_values(subquery, claims).await?;
            values.push(found);
            memberships.push(source);
        }
        let rule = table.read.bind(&layout.version, claims, &values)?;
        let rule = lock(&self.rules).share(&layout, rule);
        Shape::new(layout, request, rule, memberships).map(Arc::new)
    }

    /// Waits until the window has everything that the database had committed when this was called.
    ///
    /// # Errors
    /// The database does not respond, or this node is behind.
    pub async fn fence(&self) -> Result<(), GatewayError> {
        let asking = self.fences.run(async { self.ask(SourceRequest::Fence).await.map(|reply| reply.fence) });
        self.reach(timeout(SOURCE_WAIT_MAX, asking).await.map_err(|_| silent())??).await
    }

    async fn ask(&self, request: SourceRequest) -> Result<SourceReply, GatewayError> {
        timeout(SOURCE_WAIT_MAX, self.source.ask(request)).await.map_err(|_| silent())?
    }

    /// Waits until changes arrive, and the window has passed this SCN.
    pub(super) async fn reach(&self, scn: Scn) -> Result<(), GatewayError> {
        let has_reached = |state: &WindowState| state.is_ready() && state.read_to >= scn;
        if has_reached(&self.state.borrow()) {
            return Ok(());
        }
        let mut changes = self.state.subscribe();
        let _ = timeout(BEHIND_MAX, changes.wait_for(|state| state.is_closed || has_reached(state))).await;
        let state = self.state.borrow();
        if has_reached(&state) {
            Ok(())
        } else if state.is_closed {
            Err(GatewayError::unavailable("this node is shutting down or loading a new configuration"))
        } else if state.trouble.is_some() {
            Err(GatewayError::unavailable("this node is not receiving changes from the database"))
        } else {
            Err(GatewayError::unavailable("this node has not caught up with the database yet"))
        }
    }

    /// What may have changed for a shape after a position, and the position up to which that is known.
    fn candidates(&self, shape: &Arc<Shape>, after: Scn) -> Result<(Candidates, FeedPosition), ResetReason> {
        let window = self.window();
        Ok((window.candidates(shape, after)?, window.position().clone()))
    }

    /// Like [`AppReads::candidates`], with the changes merged.
    pub(super) fn changes(
        &self,
        shape: &Arc<Shape>,
        after: Scn,
    ) -> Result<(ShapeChanges, FeedPosition), ResetReason> {
        let (candidates, position) = self.candidates(shape, after)?;
        Ok((candidates.merge()?, position))
    }

    pub(super) fn count_delivered(&self, changes: usize) {
        self.delivered.increment(changes as u64);
    }

    pub(super) fn resets(&self, reason: ResetReason) -> Counter {
        metrics::GATEWAY_RESETS.counter(&[("app", &self.spec.name), ("reason", reason.label())])
    }

    async fn keep_measuring(&self) {
        let app = [("app", self.spec.name.as_str())];
        ResetReason::ALL.into_iter().for_each(|reason| self.resets(reason).increment(0));
        loop {
            let report = self.report();
            metrics::GATEWAY_READY.gauge(&app).set(u8::from(report.is_ready));
            metrics::GATEWAY_SUBSCRIPTIONS.gauge(&app).set(report.subscriptions as f64);
            metrics::GATEWAY_WINDOW.gauge(&app).set(report.window_bytes as f64);
            metrics::GATEWAY_LAG.gauge(&app).set(Duration::from_micros(report.lag_us).as_secs_f64());
            metrics::GATEWAY_BROKEN_TABLES.gauge(&app).set(report.broken_tables.len() as f64);
            sleep(MEASURE_EVERY).await;
        }
    }
}

fn silent() -> GatewayError {
    GatewayError::unavailable("the database does not respond")
}
