//! What a direction needs of the world to hold tables and to run statements.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use weft_core::binlog::settings::SessionSettings;
use weft_core::catalog::TableVersion;
use weft_core::ddl::objects::definition::{ObjectLook, ObjectQuestion};
use weft_core::ddl::origin::StatementId;
use weft_core::ddl::settlement::{SettledStatement, Settlement, StatementRecord};
use weft_core::delivery::Delivery;
use weft_core::hold::approval::Coverage;
use weft_core::hold::line::{LineId, LineOrder};
use weft_core::hold::regroup::Regroup;
pub use weft_core::hold::settle::{StatementRefusal, TableLook};
use weft_core::hold::ties::ForeignKeyGraph;
use weft_core::instance::InstanceId;
use weft_core::mark::Epoch;
use weft_core::scn::{LogPosition, Scn};
use weft_core::sink::rekey::RenameProgress;
use weft_core::site::DirectionName;
use weft_core::tables::{NameCase, TableName};
use weft_core::time::Micros;

use super::{Target, TargetError};

/// The target of a direction, for all its lines. Tables have the names of there.
pub trait HoldingTarget: Send + Sync {
    /// The same target under the marks of a side line.
    fn side(&self, line: LineId) -> Arc<dyn Target>;
    /// Shuts the sessions of the lines out, and does it in one transaction.
    ///
    /// # Errors
    /// `Fenced`: a line is not where it was seen. Nothing is changed then.
    fn regroup(&self, regroup: Regroup) -> BoxFuture<'_, Result<(), TargetError>>;
    /// Adds an order to a side line; and with it, to the conflict log, that the change at this SCN is skipped.
    fn add_order<'a>(
        &'a self,
        line: LineId,
        order: &'a LineOrder,
        skips: Option<(Scn, &'a str)>,
    ) -> BoxFuture<'a, Result<(), TargetError>>;
    /// Records every row of these deliveries as skipped in the conflict log. Returns how many were not recorded before.
    fn record_discards<'a>(
        &'a self,
        deliveries: &'a [Arc<Delivery>],
    ) -> BoxFuture<'a, Result<u64, TargetError>>;
    /// The foreign keys of the tables in these schemas, and in all schemas that those refer to.
    fn foreign_keys(&self, schemas: BTreeSet<String>) -> BoxFuture<'_, Result<ForeignKeyGraph, TargetError>>;
    /// How many rows the table has, up to `most`; None: it is not there. A whole schema counts as 1 if it has any table.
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
    /// The one session in which Weft may run statements on the table; None: another one lives. It may be that of a node
    /// that died: the server goes on with its statement.
    fn statements<'a>(
        &'a self,
        table: &'a TableName,
    ) -> BoxFuture<'a, Result<Option<Box<dyn StatementSession>>, TargetError>>;
}

/// A statement of the direction, for the record.
#[derive(Debug, Clone, Copy)]
pub struct StatementEntry<'a> {
    pub scn: Scn,
    pub id: StatementId,
    pub text: &'a str,
}

/// Dropping it frees the table for the next one.
pub trait StatementSession: Send {
    fn record(&mut self, scn: Scn) -> BoxFuture<'_, Result<Option<StatementRecord>, TargetError>>;
    /// Those of these that came by in this direction, or are the twins of some that did.
    fn accounted(
        &mut self,
        ids: Vec<StatementId>,
    ) -> BoxFuture<'_, Result<BTreeSet<StatementId>, TargetError>>;
    /// None: no direction is done with it.
    fn settled(&mut self, id: StatementId) -> BoxFuture<'_, Result<Option<SettledStatement>, TargetError>>;
    /// The server's id, and where its binlog is.
    fn position(&mut self) -> BoxFuture<'_, Result<(u32, LogPosition), TargetError>>;
    fn look<'a>(
        &'a mut self,
        table: &'a TableName,
        time: Micros,
    ) -> BoxFuture<'a, Result<TableLook, TargetError>>;
    /// # Errors
    /// Also: the account lacks a privilege without which the server would leave objects out.
    fn objects<'a>(
        &'a mut self,
        question: &'a ObjectQuestion,
    ) -> BoxFuture<'a, Result<ObjectLook, TargetError>>;
    /// Waits a moment until no other session alters the table, and keeps it so for [`run`](Self::run), which is
    /// refused if one begins to, or some seconds pass.
    fn reserve<'a>(
        &'a mut self,
        table: &'a TableName,
    ) -> BoxFuture<'a, Result<Option<StatementRefusal>, TargetError>>;
    /// Puts on record that it is about to be run, unless the line has another epoch by now.
    fn begin<'a>(
        &'a mut self,
        entry: StatementEntry<'a>,
        before: &'a str,
        owner: (Option<LineId>, Epoch),
    ) -> BoxFuture<'a, Result<(), TargetError>>;
    /// Runs it with this default schema; at the time of the settings, unless that is 0. It waits for the table's lock only a moment: whoever comes behind waits too.
    /// One that is refused is taken off the record.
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
    /// Why there is no answer, in a line.
    fn objects<'a>(
        &'a self,
        instance: &'a str,
        question: &'a ObjectQuestion,
    ) -> BoxFuture<'a, Result<ObjectLook, String>>;
    /// Has those of the source's tables copied that the target lacks, if the channel does that by itself. `are_new`: a statement
    /// of the source has just created them. Returns the target's names of the tables that are about to be created.
    ///
    /// # Errors
    /// Why the order is not stored, in a line.
    fn copy_missing<'a>(
        &'a self,
        direction: &'a DirectionName,
        tables: &'a [TableName],
        are_new: bool,
    ) -> BoxFuture<'a, Result<Vec<TableName>, String>>;
    /// Whether a migration has approved this statement, which changes these tables. The statement's origin is asked.
    ///
    /// # Errors
    /// Why there is no answer, in a line.
    fn coverage<'a>(
        &'a self,
        statement: StatementId,
        tables: &'a [TableName],
        destroys: bool,
    ) -> BoxFuture<'a, Result<Coverage, String>>;
    /// The table as the instance has it now.
    ///
    /// # Errors
    /// Why there is no answer, in a line.
    fn look<'a>(
        &'a self,
        instance: &'a str,
        table: &'a TableName,
        time: Micros,
    ) -> BoxFuture<'a, Result<TableLook, String>>;
    /// Whose statements the instance has run on the table behind this SCN, of all that it has committed by now.
    ///
    /// # Errors
    /// Why there is no answer, in a line.
    fn altered_by<'a>(
        &'a self,
        instance: &'a str,
        table: &'a TableName,
        since: Scn,
    ) -> BoxFuture<'a, Result<Vec<InstanceId>, String>>;
    /// What the direction's source has done about a rename of this table at the target. The first SCN is that of a row of the
    /// source, and the second that of the rename at the target.
    ///
    /// # Errors
    /// Why there is no answer, in a line.
    fn rename_progress<'a>(
        &'a self,
        direction: &'a DirectionName,
        table: &'a TableName,
        scns: (Scn, Scn),
    ) -> BoxFuture<'a, Result<RenameProgress, String>>;
    /// Whether the instance's binlog shows that the table existed before this SCN.
    ///
    /// # Errors
    /// Why there is no answer, in a line.
    fn has_seen<'a>(
        &'a self,
        instance: &'a str,
        table: &'a TableName,
        scn: Scn,
    ) -> BoxFuture<'a, Result<bool, String>>;
    /// Has the tables copied that have these names after the source's `statement`, and returns once the order is stored.
    /// With `source_is_right`, rows that only the target has are deleted, unless an application wrote them there.
    ///
    /// # Errors
    /// Why the order is not stored, in a line.
    fn order_copy<'a>(
        &'a self,
        direction: &'a DirectionName,
        tables: &'a [TableName],
        statement: Scn,
        source_is_right: bool,
    ) -> BoxFuture<'a, Result<(), String>>;
}
