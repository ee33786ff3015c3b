//! The traits through which the conflict resolver reaches the conflict log, the rows, the home maps and the
//! webhook.

use std::time::Duration;

use futures::future::BoxFuture;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::LogPosition;
use weft_core::common::tables::TableName;
use weft_core::transport::filter::resolver::{
    ConflictCase, Contest, Entry, PureRule, Resolution, Row, RulingReason, Winner,
};

use crate::ports::TargetError;

/// The open conflicts at an instance that decides them.
pub trait PendingConflicts: Send + Sync {
    /// The keys with open conflicts, the oldest first, and at most `cases_max` for each channel.
    fn open(&self, cases_max: usize) -> BoxFuture<'_, Result<Vec<OpenCase>, TargetError>>;
    /// How many conflicts are open, and for how long.
    fn backlog(&self) -> BoxFuture<'_, Result<ConflictBacklog, TargetError>>;
    /// The key of a recorded conflict, whether it is open or not. Returns `None` if there is no such record,
    /// or if its rows were not stored.
    fn recorded(&self, id: u64) -> BoxFuture<'_, Result<Option<OpenCase>, TargetError>>;
    /// Begins a transaction that locks the key's row, whether the row exists or not.
    fn hold<'a>(
        &'a self,
        case: &'a OpenCase,
    ) -> BoxFuture<'a, Result<Box<dyn LockedConflictRow>, TargetError>>;
}

/// A summary of an instance's open conflicts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ConflictBacklog {
    pub open: u64,
    /// The age of the oldest one, by the instance's clock. It is zero if none is open.
    pub oldest_age: Duration,
}

/// A key with conflicts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenCase {
    pub key: KeyHash,
    /// The channel of the oldest open conflict, or of the conflict that was requested.
    pub channel: String,
    pub table: TableName,
    /// Names and SQL literals of the primary key.
    pub row_key: Vec<(String, String)>,
}

/// A transaction that has locked the row of a case. It is rolled back if it is dropped without
/// [`LockedConflictRow::commit`].
pub trait LockedConflictRow: Send {
    /// Whether the table can still find the row by the key that was recorded.
    fn fits(&self) -> bool;
    /// The id of the server that has the row. Positions refer to its binlog.
    fn server_id(&self) -> u32;
    /// The binlog position just after the row was locked. The ledger must have passed it before it is
    /// consulted.
    fn position(&self) -> LogPosition;
    /// The binlog's position now.
    fn position_now(&mut self) -> BoxFuture<'_, Result<LogPosition, TargetError>>;
    /// The records of the key, by rising id: all open ones and the newest of the others.
    fn entries(&mut self) -> BoxFuture<'_, Result<Vec<Entry>, TargetError>>;
    /// The row, or `None` if it does not exist.
    fn row(&self) -> Option<Row>;
    /// Writes the row that the resolution names, and closes its conflicts, which must be from
    /// [`LockedConflictRow::entries`]. If the row cannot be written, this returns the reason and changes nothing.
    fn write<'a>(
        &'a mut self,
        ruled: &'a Resolution,
    ) -> BoxFuture<'a, Result<Result<(), RulingReason>, TargetError>>;
    fn commit(self: Box<Self>) -> BoxFuture<'static, Result<(), TargetError>>;
    /// Unlocks the row without changing anything.
    fn release(self: Box<Self>) -> BoxFuture<'static, ()>;
}

/// Ranks the sites for the rule `home`.
pub trait HomeRules: Send + Sync {
    /// Fetches the maps of the writers in the case, and returns the rule for its row. `instance` is the one
    /// that decides. Returns `None` if a map cannot be fetched now, so that the case is tried again later.
    fn rule<'a>(
        &'a self,
        instance: &'a str,
        table: &'a TableName,
        case: &'a ConflictCase,
    ) -> BoxFuture<'a, Option<PureRule>>;
}

/// Asks the user's webhook which row wins.
pub trait ConflictWebhook: Send + Sync {
    /// Makes one attempt.
    fn ask<'a>(
        &'a self,
        case: &'a OpenCase,
        contest: &'a Contest,
    ) -> BoxFuture<'a, Result<Winner, ConflictWebhookError>>;
}

/// Why an attempt brought no usable reply. Every kind is retried. None of them includes the URL, which may
/// contain a password.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
pub enum ConflictWebhookError {
    #[error("the webhook did not respond in time")]
    Timeout,
    #[error("the webhook cannot be reached")]
    Unreachable,
    #[error("the webhook returned an HTTP status other than 200")]
    Status,
    #[error("the webhook's response is neither {{\"winner\": \"incoming\"}} nor {{\"winner\": \"local\"}}")]
    BadReply,
}
