//! What a direction needs to [hold tables](weft_core::hold), and what its lines share with each other.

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
    /// A statement may block writes to a table with up to this many rows. None: to any table.
    pub ddl_rows_max: Option<u64>,
    /// The channel's tables are compared without being asked.
    pub is_compared: bool,
    pub migration_tables: MigrationTables,
    /// Changes are applied so long after their commit.
    pub delay: Duration,
    pub two_way: bool,
    pub filter: RowFilter,
    pub target: Arc<dyn HoldingTarget>,
    pub source: Arc<dyn SourceTables>,
    /// The target's own, where it is captured.
    pub history: Option<Arc<dyn EventBuffer>>,
    /// None: this is the main line.
    pub side: Option<SideLink>,
}

/// What a side line and its main line tell each other.
#[derive(Clone)]
pub struct SideLink {
    pub(super) id: LineId,
    /// The main line's watermark, which the side line never passes.
    pub(super) bound: Board<Scn>,
    /// How far the other side lines let it go.
    pub(super) limit: Board<LineLimit>,
    pub(super) report: Board<SideReport>,
    /// What the side line applies is counted there.
    pub(super) main: Board<DirectionStatus>,
}

/// A side line is either at its hold or catching up, so it has little to read again after a restart.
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

/// The result of examining a change at which a line's intake has stopped.
#[derive(Debug)]
pub enum Finding {
    /// The statement is dealt with.
    Settled,
    /// The table has so many rows.
    Counted(Losses, u64),
    /// These tables wait, by the source's names.
    Waits(Hold, Vec<TableName>),
    /// The statement waits, but rows may overtake it.
    Defers(Hold, Vec<TableName>),
    /// The line has a new order.
    Ordered,
    Failed(TargetError),
}

impl From<Result<Finding, TargetError>> for Finding {
    fn from(found: Result<Finding, TargetError>) -> Finding {
        found.unwrap_or_else(Finding::Failed)
    }
}
