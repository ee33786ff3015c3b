//! The ports of a global binlog: its files at this node, the members' servers, and the other nodes of the site.

use futures::future::BoxFuture;
use weft_core::capture::pipeline::member::BarrierRound;
use weft_core::cluster::site::Member;
use weft_core::outputs::global::release::MergerTerm;
use weft_core::outputs::global::schema::MemberTables;

use super::message::{LogReply, LogRequest};
use crate::ports::archive::WritableArchive;
use crate::ports::{SourceError, StoreError};

/// An archive whose contents cannot be fetched from a database again. The methods block on the disk.
pub trait LogStore: WritableArchive {
    /// The node rejects mergers of lower terms than this. It is 0 if there has been none.
    fn promised(&self) -> Result<MergerTerm, StoreError>;
    /// Replaces that term, durably.
    fn promise(&self, term: MergerTerm) -> Result<(), StoreError>;
    /// Makes everything that was appended so far survive a crash of the machine. Appends may run concurrently.
    fn sync(&self) -> Result<(), StoreError>;
    /// Shortens the newest file to this many bytes, where a transaction must end.
    fn cut(&self, bytes: u64) -> Result<(), StoreError>;
}

/// A global instance's row of `weft.barrier`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StoredBarrier {
    pub round: BarrierRound,
    /// The term of the newest merger that has written the row.
    pub term: MergerTerm,
}

/// The primary of one member.
pub trait MemberServer: Send + Sync {
    /// Returns `None` if no merger has written a barrier. It changes nothing.
    fn barrier(&self) -> BoxFuture<'_, Result<Option<StoredBarrier>, SourceError>>;
    /// Raises the row's round and term, unless it has a higher term. Returns the row after the commit.
    fn raise(&self, to: StoredBarrier) -> BoxFuture<'_, Result<StoredBarrier, SourceError>>;
    /// The current definitions of the tables that the log reads.
    fn tables(&self) -> BoxFuture<'_, Result<MemberTables, SourceError>>;
    /// Deletes the committed rows of `weft.omit`.
    fn prune(&self) -> BoxFuture<'_, Result<(), SourceError>>;
}

/// The other nodes of the site.
pub trait LogPeers: Send + Sync {
    /// Returns what that node's [`GlobalLog::answer`](super::GlobalLog::answer) returns, or why it could not be asked.
    /// A request may arrive twice.
    fn ask<'a>(&'a self, node: &'a Member, request: LogRequest) -> BoxFuture<'a, Result<LogReply, String>>;
}
