//! The arguments of a direction actor: its configuration, its ports to the source and the target, and the
//! shared state that it writes.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::watch;
use weft_core::apply::applier::batch::ApplyConfig;
use weft_core::capture::ledger::Ledger;
use weft_core::capture::mark::receipts::Receipts;
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableName;
use weft_core::transport::channel::schedule::ScheduleConfig;
use weft_core::transport::channel::throttle::RateLimit;
use weft_core::transport::filter::transform::Transforms;

use super::chunks::CopySignals;
use super::holding::{HeldQueueLink, Holding};
use crate::binlog::ledger::SharedLedger;
use crate::direction_report::metrics::DirectionMetrics;
use crate::direction_report::status::DirectionStatus;
use crate::link::puller::PullHandle;
use crate::ports::{Clock, Target, WatermarkStore};
use crate::shared_cell::SharedCell;
use crate::trace::direction::DirectionTrace;

/// Where a pull begins.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PullFrom {
    /// The pull starts after this SCN (exclusive). With `None`, it starts at the channel's stored start.
    pub after: Option<Scn>,
    /// See [`weft_core::transport::link::message::Pull::renews_to`].
    pub renews_to: Option<Scn>,
    /// See [`crate::link::puller::PullerConfig::receipts`].
    pub receipts: Option<Receipts>,
}

/// Starts a pull.
pub type StartPull = Arc<dyn Fn(PullFrom) -> PullHandle + Send + Sync>;

/// Why a direction that has never run must not start yet. Each text says what to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StartObstacle {
    /// An instance could not be checked.
    NotChecked(String),
    /// The check found errors that nobody has accepted.
    Refused(String),
}

/// Checks whether a direction may start for the first time.
pub type CheckStart = Arc<dyn Fn() -> BoxFuture<'static, Result<(), StartObstacle>> + Send + Sync>;

#[derive(Clone)]
pub struct DirectionArgs {
    pub channel: String,
    /// The full names of the source and the target.
    pub source: String,
    pub target_name: String,
    pub schedule: ScheduleConfig,
    pub limit: RateLimit,
    pub replica_lag_max: Option<Duration>,
    pub transforms: Transforms,
    pub apply: ApplyConfig,
    pub batch_rows_max: usize,
    pub fence_timeout: Duration,
    pub target: Arc<dyn Target>,
    /// The target's ledger, if the target is captured too.
    pub ledger: Option<Arc<SharedLedger>>,
    pub pulls: StartPull,
    /// With `None`, the direction starts without a check.
    pub check_start: Option<CheckStart>,
    /// The source relays changes from other instances.
    pub is_relayed: bool,
    /// True while the site's shared state says that an operator has paused the direction.
    pub paused: watch::Receiver<bool>,
    pub copy: Arc<CopySignals>,
    /// It is `None` if the target can neither hold tables nor run statements.
    pub holding: Option<Holding>,
    pub watermarks: Arc<dyn WatermarkStore>,
    pub clock: Arc<dyn Clock>,
    pub status_cell: SharedCell<DirectionStatus>,
    pub metrics: DirectionMetrics,
    pub trace: DirectionTrace,
}

impl DirectionArgs {
    /// `channel:source>target`: the direction's name in logs, metrics and files.
    pub fn direction(&self) -> String {
        format!("{}:{}>{}", self.channel, self.source, self.target_name)
    }

    /// Call it only if the intake has stopped at a gate, or if there are held-table queues.
    pub(super) fn holding(&self) -> &Holding {
        self.holding.as_ref().expect("without it nothing is asked, and no line parts")
    }

    /// The link to the main queue, or `None` if this is the main queue.
    pub(super) fn held_queue(&self) -> Option<&HeldQueueLink> {
        self.holding.as_ref()?.held_queue.as_ref()
    }

    /// The target's name of a table of the source.
    pub(super) fn at_target(&self, table: &TableName) -> TableName {
        self.transforms.of(table).map_or(table, |transform| transform.target()).clone()
    }

    /// The source's name of a table of the target.
    pub(super) fn at_source(&self, table: &TableName) -> TableName {
        self.transforms.into_target(table).map_or(table, |transform| &transform.table).clone()
    }

    /// One-way channels never consult a ledger, but the applier requires one.
    pub fn ledger_or_empty(&self) -> Arc<SharedLedger> {
        self.ledger.clone().unwrap_or_else(|| Arc::new(SharedLedger::new(Ledger::default())))
    }
}
