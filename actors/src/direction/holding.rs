//! The settings and ports that a direction needs to run DDL and [hold tables](weft_core::apply::hold), and the state
//! that its main queue shares with its held-table queues.

use std::sync::Arc;
use std::time::Duration;

use weft_core::apply::hold::delete_guard::{DeleteCount, DeleteGuardLimit};
use weft_core::apply::hold::limit::QueueLimit;
use weft_core::apply::hold::migration_tables::MigrationTables;
use weft_core::apply::hold::queue::QueueId;
use weft_core::apply::hold::release::Hold;
use weft_core::apply::hold::report::HeldQueueReport;
use weft_core::capture::buffer::row_filter::RowFilter;
use weft_core::capture::ddl::DdlPolicy;
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableName;
use weft_core::transport::channel::recovery::StoredWatermark;

use crate::direction_report::status::DirectionStatus;
use crate::ports::holding::{HoldingTarget, SourceTables};
use crate::ports::{EventBuffer, TargetError, WatermarkStore};
use crate::shared_cell::SharedCell;

#[derive(Clone)]
pub struct Holding {
    pub policy: DdlPolicy,
    pub fuse: Option<DeleteGuardLimit>,
    /// A statement may block writes to a table with up to this many rows. `None` means any table.
    pub ddl_rows_max: Option<u64>,
    /// The channel's tables are compared automatically.
    pub is_compared: bool,
    pub migration_tables: MigrationTables,
    /// Changes are applied this long after their commit.
    pub delay: Duration,
    pub two_way: bool,
    pub filter: RowFilter,
    pub target: Arc<dyn HoldingTarget>,
    pub source: Arc<dyn SourceTables>,
    /// The target's own event buffer, if the target is captured.
    pub history: Option<Arc<dyn EventBuffer>>,
    /// It is `None` for the main queue.
    pub held_queue: Option<HeldQueueLink>,
}

/// The state that a held-table queue shares with the main queue.
#[derive(Clone)]
pub struct HeldQueueLink {
    pub(super) id: QueueId,
    /// The main queue's watermark, which the held-table queue never passes.
    pub(super) bound: SharedCell<Scn>,
    /// How far the other held-table queues let this one advance.
    pub(super) limit: SharedCell<QueueLimit>,
    pub(super) report: SharedCell<HeldQueueReport>,
    /// The main queue's status, which also counts what this queue applies.
    pub(super) main: SharedCell<DirectionStatus>,
}

/// A held-table queue is either at its hold or catching up, so it has little to read again after a restart.
#[derive(Default)]
pub(super) struct WatermarkInMemory(SharedCell<Option<StoredWatermark>>);

impl WatermarkStore for WatermarkInMemory {
    fn load(&self, _: &str) -> Option<StoredWatermark> {
        self.0.get()
    }

    fn save(&self, _: &str, stored: StoredWatermark) {
        self.0.set(Some(stored));
    }
}

/// The result of examining a change at which a queue's intake has stopped.
#[derive(Debug)]
pub enum GateOutcome {
    /// The statement is dealt with.
    Settled,
    /// The table has this many rows at the target.
    Counted(DeleteCount, u64),
    /// These tables wait, by the source's names.
    Waits(Hold, Vec<TableName>),
    /// The statement waits, but rows may overtake it.
    Defers(Hold, Vec<TableName>),
    /// A new order was stored for the queue, so it must restart.
    Ordered,
    Failed(TargetError),
}

impl From<Result<GateOutcome, TargetError>> for GateOutcome {
    fn from(found: Result<GateOutcome, TargetError>) -> GateOutcome {
        found.unwrap_or_else(GateOutcome::Failed)
    }
}
