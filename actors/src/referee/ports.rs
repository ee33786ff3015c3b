//! What a referee needs of the world, as traits.

use std::time::Duration;

use futures::future::BoxFuture;
use weft_core::filter::referee::{Case, Contest, Entry, PureRule, Row, Ruled, Why, Winner};
use weft_core::key_hash::KeyHash;
use weft_core::scn::LogPosition;
use weft_core::tables::TableName;

use crate::ports::TargetError;

/// The open conflicts at an instance that decides them.
pub trait Docket: Send + Sync {
    /// Keys with open conflicts, those of the oldest first, at most `cases_max` of each channel.
    fn open(&self, cases_max: usize) -> BoxFuture<'_, Result<Vec<OpenCase>, TargetError>>;
    /// How many conflicts are open, and for how long.
    fn backlog(&self) -> BoxFuture<'_, Result<Backlog, TargetError>>;
    /// The key of a conflict on record, be it open or not; None: it is not there, or its rows were not kept.
    fn recorded(&self, id: u64) -> BoxFuture<'_, Result<Option<OpenCase>, TargetError>>;
    /// Begins a transaction that holds the key's row, be it there or not.
    fn hold<'a>(&'a self, case: &'a OpenCase) -> BoxFuture<'a, Result<Box<dyn RowHold>, TargetError>>;
}

/// The open conflicts of an instance together.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Backlog {
    pub open: u64,
    /// Of the one that was recorded first, by the instance's clock; zero where none is open.
    pub oldest_age: Duration,
}

/// A key with conflicts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenCase {
    pub key: KeyHash,
    /// The channel of the oldest open one, or of the one that was asked for.
    pub channel: String,
    pub table: TableName,
    /// Names and SQL literals of the primary key.
    pub row_key: Vec<(String, String)>,
}

/// A transaction that holds the row of a case. Dropped without [`RowHold::commit`], it is rolled back.
pub trait RowHold: Send {
    /// The table is as it was when the conflicts were recorded, as far as finding the row goes.
    fn fits(&self) -> bool;
    /// The server whose row it is: positions are of its binlog.
    fn server_id(&self) -> u32;
    /// The binlog's position once the row was held: what the ledger must have passed to be asked.
    fn position(&self) -> LogPosition;
    /// The binlog's position now.
    fn position_now(&mut self) -> BoxFuture<'_, Result<LogPosition, TargetError>>;
    /// The records of the key, by rising id: all open ones and the newest of the others.
    fn entries(&mut self) -> BoxFuture<'_, Result<Vec<Entry>, TargetError>>;
    /// The row; None: there is none.
    fn row(&self) -> Option<Row>;
    /// Writes the row that the ruling names and closes the conflicts, which [`RowHold::entries`] gave; where the row cannot be written,
    /// says why, and has changed nothing.
    fn write<'a>(&'a mut self, ruled: &'a Ruled) -> BoxFuture<'a, Result<Result<(), Why>, TargetError>>;
    fn commit(self: Box<Self>) -> BoxFuture<'static, Result<(), TargetError>>;
    /// Releases the row; nothing was changed.
    fn release(self: Box<Self>) -> BoxFuture<'static, ()>;
}

/// Ranks the sites for the rule `home`.
pub trait HomeRules: Send + Sync {
    /// Fetches the maps of the writers in the case, and returns the rule for its row. `instance` is the one that decides.
    /// Returns `None` if a map cannot be fetched now, so that the case is heard again.
    fn rule<'a>(
        &'a self,
        instance: &'a str,
        table: &'a TableName,
        case: &'a Case,
    ) -> BoxFuture<'a, Option<PureRule>>;
}

/// Asks the user's program who wins.
pub trait Arbiter: Send + Sync {
    /// One try.
    fn ask<'a>(
        &'a self,
        case: &'a OpenCase,
        contest: &'a Contest,
    ) -> BoxFuture<'a, Result<Winner, ArbiterError>>;
}

/// Why a try brought no answer. All are tried again. None has an address in it: there may be a
/// password in one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
pub enum ArbiterError {
    #[error("the webhook did not respond in time")]
    Timeout,
    #[error("the webhook cannot be reached")]
    Unreachable,
    #[error("the webhook returned an HTTP status other than 200")]
    Status,
    #[error("the webhook's response is neither {{\"winner\": \"incoming\"}} nor {{\"winner\": \"local\"}}")]
    BadAnswer,
}
