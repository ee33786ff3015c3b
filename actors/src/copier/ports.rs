//! What the copier needs from its node: the configuration, the target server, the planner and the comparisons.
//!
//! Tables are given by their names at the direction's source, except in [`CopySession`].

use std::time::Duration;

use futures::future::BoxFuture;
use weft_core::apply::copy::chunk::ChunkSize;
use weft_core::apply::copy::deletes::{DeletedBy, SurplusRows};
use weft_core::apply::copy::job::{CopyConditions, StoredJob, StoredJobs, TableJob};
use weft_core::apply::copy::moves::TableMoves;
use weft_core::apply::copy::pair::TablePair;
use weft_core::apply::verify::ComparisonCursor;
use weft_core::common::instance::DirectionName;
use weft_core::common::scn::Scn;
use weft_core::common::tables::{NameCase, TableFilter, TableName};
use weft_core::common::time::Micros;
use weft_core::transport::filter::transform::Transforms;

use crate::node::fill::CopyError;
use crate::ports::TargetError;
use crate::shared_cell::SharedCell;

pub type CopyFuture<'a, T> = BoxFuture<'a, Result<T, CopyError>>;
pub type SessionFuture<'a, T> = BoxFuture<'a, Result<T, TargetError>>;

/// One direction, and what the other directions of the configuration mean for its tables.
pub trait CopyTopology: Send + Sync {
    fn name(&self) -> DirectionName;
    /// All directions of its channel, including itself.
    fn channel_directions(&self) -> Vec<DirectionName>;
    fn is_two_way(&self) -> bool;
    /// What `start = "copy"` has to copy. It is None if the channel starts in another way.
    fn start_contents(&self) -> Option<TableFilter>;
    /// The largest chunk for a target with this `max_allowed_packet`.
    fn chunk_size(&self, packet_bytes: u64) -> ChunkSize;
    fn transforms(&self) -> Transforms;
    fn carries(&self, table: &TableName) -> bool;
    /// The table's name at the target.
    fn target_of(&self, table: &TableName) -> TableName;
    /// Whether an operator means the table by this name, which may be that of either end.
    fn is_called(&self, table: &TableName, name: &str) -> bool;
    fn terms(&self, table: &TableName) -> CopyConditions;
    /// Whether the target gets the table only from this source, and passes it on to no other instance.
    fn is_only_way(&self, table: &TableName) -> bool;
    /// The directions into the source whose changes of the table this direction passes on.
    fn upstream(&self, table: &TableName) -> Vec<DirectionName>;
    /// The directions out of the target that pass on this direction's changes of the table.
    fn downstream(&self, table: &TableName) -> Vec<Box<dyn CopyTopology + '_>>;
}

/// The instance that receives the rows.
pub trait CopyTarget: Send + Sync {
    /// Opens a session at its primary.
    fn open_session(&self) -> CopyFuture<'_, Box<dyn CopySession>>;
}

/// A session at the target, which stores the jobs and creates tables. Tables are given by their names at the target.
pub trait CopySession: Send {
    fn jobs<'a>(&'a mut self, of: &'a DirectionName) -> SessionFuture<'a, StoredJobs>;
    /// Atomically replaces the jobs of the same tables, and stores `planned` if it is given.
    fn order<'a>(
        &'a mut self,
        of: &'a DirectionName,
        jobs: &'a [TableJob],
        planned: Option<&'a TableFilter>,
    ) -> SessionFuture<'a, ()>;
    /// Stores a job's progress, unless a later job has replaced it. Use a session that was opened before the rows were
    /// committed, because a later one may reach a server that has lost them.
    fn save<'a>(&'a mut self, of: &'a DirectionName, job: &'a StoredJob) -> SessionFuture<'a, ()>;
    /// Deletes the job if the target does not have its table. Returns whether the table is missing.
    fn forget_if_missing<'a>(
        &'a mut self,
        of: &'a DirectionName,
        job: &'a StoredJob,
    ) -> SessionFuture<'a, bool>;
    /// Whether the conflict log has a row of the table that a change of the direction evicted.
    fn has_evicted<'a>(&'a mut self, of: &'a DirectionName, table: &'a TableName) -> SessionFuture<'a, bool>;
    /// Creates the table, and its schema with this collation, unless they exist.
    fn create<'a>(
        &'a mut self,
        table: &'a TableName,
        statement: &'a str,
        collation: &'a str,
    ) -> SessionFuture<'a, ()>;
    /// Renames the table, unless it is missing or `aside` already exists.
    fn set_aside<'a>(&'a mut self, table: &'a TableName, aside: &'a TableName) -> SessionFuture<'a, ()>;
    /// Sets the table's AUTO_INCREMENT counter.
    fn count_from<'a>(&'a mut self, table: &'a TableName, number: u64) -> SessionFuture<'a, ()>;
    fn name_case(&mut self) -> SessionFuture<'_, NameCase>;
    /// The server's `max_allowed_packet`.
    fn packet_bytes(&mut self) -> SessionFuture<'_, u64>;
    /// The server's time, in whole seconds.
    fn clock(&mut self) -> SessionFuture<'_, Micros>;
}

/// Looks at the tables of both instances.
pub trait CopyPlans: Send + Sync {
    /// The jobs of `start = "copy"`, except for the tables that were already `planned`.
    fn plan_start(&self, planned: TableFilter) -> CopyFuture<'_, Vec<TableJob>>;
    /// Returns those of the tables that the source has.
    fn inspect<'a>(&'a self, tables: &'a [TableName]) -> CopyFuture<'a, Vec<TablePair>>;
    /// The source's renames, truncations and drops after this SCN. It is None while its capture is stopped at a gap.
    fn moves(&self, after: Option<Scn>) -> CopyFuture<'_, Option<TableMoves>>;
}

/// Compares and repairs a table at all instances that have it. An instance is given by its index among those.
pub trait CopyComparisons: Send + Sync {
    /// It fails if the table cannot be compared, because a one-way target also gets it from elsewhere.
    fn scope(&self, table: &TableName) -> Result<ComparedScope, CopyError>;
    /// The instances that can be right, in the order in which they win. If `right` names one, it is the only one.
    fn ranks(&self, table: &TableName, right: Option<&str>) -> Result<Vec<usize>, CopyError>;
    /// The index and name of each instance at which the job may delete rows.
    fn losers(&self, job: &TableJob, by: DeletedBy) -> Result<Vec<(usize, String)>, CopyError>;
    /// Counts the rows that the job would delete at one instance.
    fn count_deletes<'a>(&'a self, job: &'a TableJob, loser: usize) -> CopyFuture<'a, SurplusRows>;
    /// Waits until all changes that were committed before the call have arrived at all instances.
    fn pass_barrier<'a>(&'a self, table: &'a TableName) -> CopyFuture<'a, ()>;
    /// Compares a table without a key at the source and the target. Returns the number of rows, and whether all are equal.
    fn compare_keyless<'a>(&'a self, table: &'a TableName) -> CopyFuture<'a, (u64, bool)>;
    /// Reports to the channel's instances that the table's rows are equal, which took this long to establish.
    fn report_equal<'a>(&'a self, table: &'a TableName, took: Duration) -> BoxFuture<'a, ()>;
    /// Starts a repair, which updates `progress` for each row that differs.
    fn open_repair<'a>(
        &'a self,
        table: &'a TableName,
        ranks: Vec<usize>,
        progress: SharedCell<RepairProgress>,
    ) -> CopyFuture<'a, Box<dyn TableRepair + 'a>>;
}

/// The instances that have a table.
pub struct ComparedScope {
    pub instances: usize,
    /// How many of them take writes.
    pub writers: usize,
    /// Each direction between them, with the table's name at its target.
    pub arrivals: Vec<(DirectionName, TableName)>,
}

#[derive(Debug, Clone)]
pub struct RepairProgress {
    pub rows_repaired: u64,
    /// The last row that could not be repaired, and why.
    pub left: Option<String>,
}

/// A repair of one table, in the order of its primary key.
pub trait TableRepair: Send {
    /// A column that an instance which takes writes lacks, and the name of that instance.
    fn missing_column(&self) -> Option<(&str, &str)>;
    /// Resets a cursor to the first row, unless it was stored by a comparison of the same kind.
    fn adapt(&self, cursor: &mut ComparisonCursor);
    /// Repairs the rows after the cursor for some seconds, and advances the cursor. Returns how many of the table's rows
    /// are done, or None if the cursor was already at the end.
    fn next_stretch<'a>(&'a mut self, cursor: &'a mut ComparisonCursor) -> CopyFuture<'a, Option<u64>>;
}
