//! The ports that a direction needs to hold tables and to replicate DDL. They cover the target's held-table
//! queues, a session that runs statements there, and the questions that the direction asks the source's node.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use weft_core::apply::applier::rekey::RenameProgress;
use weft_core::apply::hold::approval::Coverage;
use weft_core::apply::hold::queue::{QueueId, QueueOrder};
use weft_core::apply::hold::regroup::Regroup;
pub use weft_core::apply::hold::settle::{StatementRefusal, TableAtServer};
use weft_core::apply::hold::ties::ForeignKeyGraph;
use weft_core::capture::binlog::settings::SessionSettings;
use weft_core::capture::ddl::objects::definition::{ObjectListing, ObjectRequest};
use weft_core::capture::ddl::origin::StatementId;
use weft_core::capture::ddl::settlement::{SettledStatement, Settlement, StatementRecord};
use weft_core::capture::mark::Epoch;
use weft_core::common::catalog::TableVersion;
use weft_core::common::instance::DirectionName;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::{LogPosition, Scn};
use weft_core::common::tables::{NameCase, TableName};
use weft_core::common::time::Micros;
use weft_core::transport::delivery::Delivery;

use super::{Target, TargetError};

/// The target of a direction, for all its queues. Tables are given by their names at the target.
pub trait HoldingTarget: Send + Sync {
    /// The same target, using the marks of a held-table queue.
    fn held_queue(&self, line: QueueId) -> Arc<dyn Target>;
    /// Splits off or joins a queue in one transaction, after fencing off the sessions of the queues involved.
    ///
    /// # Errors
    /// `Fenced` is returned if a queue is not at the expected position. Nothing is changed then.
    fn regroup(&self, regroup: Regroup) -> BoxFuture<'_, Result<(), TargetError>>;
    /// Adds an order to a held-table queue. With `skips`, it also records in the conflict log that this
    /// change is skipped.
    fn add_order<'a>(
        &'a self,
        line: QueueId,
        order: &'a QueueOrder,
        skips: Option<(Scn, &'a str)>,
    ) -> BoxFuture<'a, Result<(), TargetError>>;
    /// Records every row of these deliveries as skipped in the conflict log. Returns how many were not recorded before.
    fn record_discards<'a>(
        &'a self,
        deliveries: &'a [Arc<Delivery>],
    ) -> BoxFuture<'a, Result<u64, TargetError>>;
    /// The foreign keys of the tables in these schemas, and in all schemas that those refer to.
    fn foreign_keys(&self, schemas: BTreeSet<String>) -> BoxFuture<'_, Result<ForeignKeyGraph, TargetError>>;
    /// Counts the table's rows up to `most`, or returns `None` if it does not exist. A whole schema counts as
    /// 1 if it has any table.
    fn count<'a>(
        &'a self,
        table: &'a TableName,
        most: u64,
    ) -> BoxFuture<'a, Result<Option<u64>, TargetError>>;
    /// The table as the server defines it now, without type codes. None: it does not exist.
    fn definition<'a>(
        &'a self,
        table: &'a TableName,
    ) -> BoxFuture<'a, Result<Option<TableVersion>, TargetError>>;
    /// Whether the table exists and declares no primary key. A unique key may serve as one.
    fn lacks_primary_key<'a>(&'a self, table: &'a TableName) -> BoxFuture<'a, Result<bool, TargetError>>;
    fn name_case(&self) -> BoxFuture<'_, Result<NameCase, TargetError>>;
    /// See [`StatementSession::accounted`].
    fn accounted(&self, ids: Vec<StatementId>) -> BoxFuture<'_, Result<BTreeSet<StatementId>, TargetError>>;
    /// Whether the table was created at or after this time, and after Weft's own tables. None: it does not exist.
    fn is_created_since<'a>(
        &'a self,
        table: &'a TableName,
        since: Micros,
    ) -> BoxFuture<'a, Result<Option<bool>, TargetError>>;
    /// Opens the only session in which Weft may run statements on the table. Returns `None` if another such
    /// session exists. That may belong to a dead node, because the server finishes its statement.
    fn statements<'a>(
        &'a self,
        table: &'a TableName,
    ) -> BoxFuture<'a, Result<Option<Box<dyn StatementSession>>, TargetError>>;
}

/// A DDL statement of the direction, as it is recorded at the target.
#[derive(Debug, Clone, Copy)]
pub struct StatementEntry<'a> {
    pub scn: Scn,
    pub id: StatementId,
    pub text: &'a str,
}

/// A session that runs DDL on one table. Dropping it releases the table for the next session.
pub trait StatementSession: Send {
    fn record(&mut self, scn: Scn) -> BoxFuture<'_, Result<Option<StatementRecord>, TargetError>>;
    /// Returns those of the statements that this direction has handled, or whose twins it has handled.
    fn accounted(
        &mut self,
        ids: Vec<StatementId>,
    ) -> BoxFuture<'_, Result<BTreeSet<StatementId>, TargetError>>;
    /// How the statement was settled, or `None` if no direction has settled it.
    fn settled(&mut self, id: StatementId) -> BoxFuture<'_, Result<Option<SettledStatement>, TargetError>>;
    /// The server's id, and where its binlog is.
    fn position(&mut self) -> BoxFuture<'_, Result<(u32, LogPosition), TargetError>>;
    fn look<'a>(
        &'a mut self,
        table: &'a TableName,
        time: Micros,
    ) -> BoxFuture<'a, Result<TableAtServer, TargetError>>;
    /// # Errors
    /// It also fails if the account lacks a privilege without which the server would hide objects.
    fn objects<'a>(
        &'a mut self,
        question: &'a ObjectRequest,
    ) -> BoxFuture<'a, Result<ObjectListing, TargetError>>;
    /// Waits briefly until no other session alters the table, and reserves it for [`run`](Self::run). That
    /// call is refused if another session starts to alter the table, or after some seconds.
    fn reserve<'a>(
        &'a mut self,
        table: &'a TableName,
    ) -> BoxFuture<'a, Result<Option<StatementRefusal>, TargetError>>;
    /// Records that the statement is about to run, unless the queue's epoch has changed.
    fn begin<'a>(
        &'a mut self,
        entry: StatementEntry<'a>,
        before: &'a str,
        owner: (Option<QueueId>, Epoch),
    ) -> BoxFuture<'a, Result<(), TargetError>>;
    /// Runs the statement with this default schema, and with the timestamp of the settings unless that is 0.
    /// It waits only briefly for the table's metadata lock, because all later queries wait behind it. The
    /// record of a refused statement is removed.
    fn run<'a>(
        &'a mut self,
        entry: StatementEntry<'a>,
        schema: &'a str,
        settings: &'a SessionSettings,
    ) -> BoxFuture<'a, Result<Option<StatementRefusal>, TargetError>>;
    fn settle<'a>(
        &'a mut self,
        entry: StatementEntry<'a>,
        how: Settlement,
    ) -> BoxFuture<'a, Result<(), TargetError>>;
}

/// Asks the node that serves another instance.
pub trait SourceTables: Send + Sync {
    /// # Errors
    /// The reason why there is no reply.
    fn objects<'a>(
        &'a self,
        instance: &'a str,
        question: &'a ObjectRequest,
    ) -> BoxFuture<'a, Result<ObjectListing, String>>;
    /// Orders copies of those tables that the target lacks, if the channel copies automatically. `are_new`
    /// says that a statement of the source has just created them. Returns the target's names of the tables
    /// that are about to be created.
    ///
    /// # Errors
    /// The reason why the order was not stored.
    fn copy_missing<'a>(
        &'a self,
        direction: &'a DirectionName,
        tables: &'a [TableName],
        are_new: bool,
    ) -> BoxFuture<'a, Result<Vec<TableName>, String>>;
    /// Whether a migration has approved this statement, which changes these tables. The statement's origin is
    /// asked.
    ///
    /// # Errors
    /// The reason why there is no reply.
    fn coverage<'a>(
        &'a self,
        statement: StatementId,
        tables: &'a [TableName],
        destroys: bool,
    ) -> BoxFuture<'a, Result<Coverage, String>>;
    /// The table as the instance has it now.
    ///
    /// # Errors
    /// The reason why there is no reply.
    fn look<'a>(
        &'a self,
        instance: &'a str,
        table: &'a TableName,
        time: Micros,
    ) -> BoxFuture<'a, Result<TableAtServer, String>>;
    /// The origins of all statements that the instance has committed on the table after this SCN.
    ///
    /// # Errors
    /// The reason why there is no reply.
    fn altered_by<'a>(
        &'a self,
        instance: &'a str,
        table: &'a TableName,
        since: Scn,
    ) -> BoxFuture<'a, Result<Vec<InstanceId>, String>>;
    /// What the direction's source has done about a rename of this table at the target. The first SCN is that
    /// of a row of the source, and the second that of the rename at the target.
    ///
    /// # Errors
    /// The reason why there is no reply.
    fn rename_progress<'a>(
        &'a self,
        direction: &'a DirectionName,
        table: &'a TableName,
        scns: (Scn, Scn),
    ) -> BoxFuture<'a, Result<RenameProgress, String>>;
    /// Whether the instance's binlog shows that the table existed before this SCN.
    ///
    /// # Errors
    /// The reason why there is no reply.
    fn has_seen<'a>(
        &'a self,
        instance: &'a str,
        table: &'a TableName,
        scn: Scn,
    ) -> BoxFuture<'a, Result<bool, String>>;
    /// Orders copies of the tables that have these names after the source's `statement`, and returns once the
    /// order is stored. With `source_is_right`, rows that only the target has are deleted, unless an
    /// application wrote them there.
    ///
    /// # Errors
    /// The reason why the order was not stored.
    fn order_copy<'a>(
        &'a self,
        direction: &'a DirectionName,
        tables: &'a [TableName],
        statement: Scn,
        source_is_right: bool,
    ) -> BoxFuture<'a, Result<(), String>>;
}
