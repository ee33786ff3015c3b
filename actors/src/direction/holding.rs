//! The settings and ports that a direction needs to run DDL and [hold tables](weft_core::hold), and the state
//! that its main queue shares with its held-table queues.

use std::sync::Arc;
use std::time::Duration;

use weft_core::buffer::row_filter::RowFilter;
use weft_core::channel::recovery::StoredWatermark;
use weft_core::ddl::DdlPolicy;
use weft_core::hold::bookkeeping::MigrationTables;
use weft_core::hold::fuse::{FuseLimit, Losses};
use weft_core::hold::limit::LineLimit;
use weft_core::hold::line::LineId;
use weft_core::hold::report::SideReport;
use weft_core::hold::waiting::Hold;
use weft_core::scn::Scn;
use weft_core::tables::TableName;

use crate::board::Board;
use crate::ports::holding::{HoldingTarget, SourceTables};
use crate::ports::{EventBuffer, TargetError, WatermarkStore};
use crate::report::status::DirectionStatus;

#[derive(Clone)]
pub struct Holding {
    pub policy: DdlPolicy,
    pub fuse: Option<FuseLimit>,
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
    pub side: Option<SideLink>,
}

/// The state that a held-table queue shares with the main queue.
#[derive(Clone)]
pub struct SideLink {
    pub(super) id: LineId,
    /// The main queue's watermark, which the held-table queue never passes.
    pub(super) bound: Board<Scn>,
    /// How far the other held-table queues let this one advance.
    pub(super) limit: Board<LineLimit>,
    pub(super) report: Board<SideReport>,
    /// The main queue's status, which also counts what this queue applies.
    pub(super) main: Board<DirectionStatus>,
}

/// A held-table queue is either at its hold or catching up, so it has little to read again after a restart.
#[derive(Default)]
pub(super) struct WatermarkInMemory(Board<Option<StoredWatermark>>);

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
pub enum Finding {
    /// The statement is dealt with.
    Settled,
    /// The table has this many rows at the target.
    Counted(Losses, u64),
    /// These tables wait, by the source's names.
    Waits(Hold, Vec<TableName>),
    /// The statement waits, but rows may overtake it.
    Defers(Hold, Vec<TableName>),
    /// A new order was stored for the queue, so it must restart.
    Ordered,
    Failed(TargetError),
}

impl From<Result<Finding, TargetError>> for Finding {
    fn from(found: Result<Finding, TargetError>) -> Finding {
        found.unwrap_or_else(Finding::Failed)
    }
}
