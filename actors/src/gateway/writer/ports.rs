//! What the writer needs from the database and from the application's reader.

use std::sync::Arc;

use weft_core::common::tables::TableName;
use weft_core::outputs::gateway::condition::SqlCondition;
use weft_core::outputs::gateway::error::GatewayError;
use weft_core::outputs::gateway::layout::TableLayout;
use weft_core::outputs::gateway::write::{
    BoundValue, ClientId, ClientRecord, LockedRow, RowPlan, WriteError, WriteTable,
};

use crate::gateway::reads::AppReads;

/// Why a statement failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WriteFault {
    /// The statement changed nothing, and the transaction can continue.
    Refused(WriteError),
    /// Another transaction won a deadlock or a race. This one must be rolled back, and may succeed at once.
    Conflict,
    /// Another transaction has held a lock for a second. This one must be rolled back.
    LockWait,
    /// The session must not be used again. Unless this happened during the commit, nothing was written.
    Lost,
}

impl From<WriteError> for WriteFault {
    fn from(error: WriteError) -> WriteFault {
        WriteFault::Refused(error)
    }
}

impl From<GatewayError> for WriteFault {
    fn from(error: GatewayError) -> WriteFault {
        WriteFault::Refused(error.into())
    }
}

/// A table's rules with one user's claims filled in.
#[derive(Debug)]
pub struct RowConditions {
    pub read: SqlCondition,
    pub write: SqlCondition,
}

/// The primary of an application's instance.
pub trait WriteDatabase: Send + Sync + 'static {
    type Session: WriteSession;

    /// Opens a session of the application's account. Returns `None`, and logs why, if that is not possible now.
    fn connect(&self) -> impl Future<Output = Option<Self::Session>> + Send;
}

/// A session in which transactions are READ COMMITTED and wait one second for a lock.
pub trait WriteSession: Send + 'static {
    /// Starts a transaction, and locks those of these clients' rows that exist.
    fn begin(
        &mut self,
        clients: &[ClientId],
    ) -> impl Future<Output = Result<Vec<ClientRecord>, WriteFault>> + Send;

    /// Returns the name of the table's AUTO_INCREMENT column. It refuses a table whose changes cannot be rolled back.
    fn examine(
        &mut self,
        table: &TableName,
    ) -> impl Future<Output = Result<Option<String>, WriteFault>> + Send;

    /// Selects a column of the matching rows under a shared lock, so that no membership ends before the commit.
    fn members(
        &mut self,
        layout: &TableLayout,
        column: &str,
        condition: &SqlCondition,
    ) -> impl Future<Output = Result<Vec<Option<String>>, WriteFault>> + Send;

    /// Locks and reads the row with this primary key.
    fn lock_row(
        &mut self,
        table: &WriteTable,
        key: &[BoundValue],
        conditions: &RowConditions,
    ) -> impl Future<Output = Result<Option<LockedRow>, WriteFault>> + Send;

    /// Writes one row. An insert does not use `key`, and returns its AUTO_INCREMENT value.
    fn write_row(
        &mut self,
        table: &WriteTable,
        key: &[BoundValue],
        plan: &RowPlan,
    ) -> impl Future<Output = Result<Option<u64>, WriteFault>> + Send;

    /// Inserts and updates clients' rows. If a new one exists already, that is a [`WriteFault::Conflict`].
    fn store(
        &mut self,
        new: &[ClientRecord],
        changed: &[ClientRecord],
    ) -> impl Future<Output = Result<(), WriteFault>> + Send;

    /// Returns the sequence number of the transaction's GTID, if the server tells it.
    fn commit(&mut self) -> impl Future<Output = Result<Option<u64>, WriteFault>> + Send;

    fn roll_back(&mut self) -> impl Future<Output = Result<(), WriteFault>> + Send;

    /// Deletes some rows of clients that have not written for 30 days. Returns whether there may be more.
    fn forget_old_clients(&mut self) -> impl Future<Output = Result<bool, WriteFault>> + Send;
}

/// The current definitions of an application's tables. Writes use the same ones as shapes, so that the texts and hashes of
/// rows agree.
pub trait LayoutSource: Send + Sync + 'static {
    fn current_layout(
        &self,
        table: &TableName,
    ) -> impl Future<Output = Result<Arc<TableLayout>, GatewayError>> + Send;
}

impl LayoutSource for Arc<AppReads> {
    async fn current_layout(&self, table: &TableName) -> Result<Arc<TableLayout>, GatewayError> {
        self.layout(table).await
    }
}
