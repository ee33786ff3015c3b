//! The interface between the applier's state machine and a database session: the steps of a batch, and the
//! outcome of each.

use std::sync::Arc;

use crate::apply::applier::merge::{Credit, MergeAccount, TargetRow};
use crate::capture::mark::Mark;
use crate::common::key_hash::KeyHash;
use crate::common::scn::{LogPosition, Scn};
use crate::common::stop::Stop;
use crate::common::tables::TableName;
use crate::common::time::Micros;
use crate::common::transaction::{RowKind, RowStamp, Span};
use crate::common::version::Version;
use crate::transport::cascade::{CascadeRows, CascadeStep, NetDeletes};
use crate::transport::delivery::Delivery;
use crate::transport::filter::resolver::opens;
use crate::transport::filter::verdict::Verdict;

/// What to do at the target next. Each step gets exactly one [`Outcome`], except `NeedPart` and the steps
/// that end the batch: `Done`, `Retry` and `Stop`.
#[derive(Debug, Clone)]
pub enum Step {
    /// Begin a transaction.
    Begin(Isolation),
    /// Lock rows for update, and report which of them exist. A row is found by its primary key, or by its
    /// value in a secondary unique key.
    Lock(Vec<LockRow>),
    /// Read the server's own binlog file and position.
    ReadPosition,
    /// Wait until the ledger has read past this position of the target's binlog, at most the fence
    /// timeout.
    AwaitLedger(LogPosition),
    /// Read the whole current rows, for the conflict log.
    ReadRows(Vec<ReadRow>),
    /// Read the credits of rows that are locked.
    ReadCredits(Vec<KeyHash>),
    /// Store these credits, and delete those that are `None`. Credits older than the given time, which is the
    /// ledger's horizon, may be deleted too.
    WriteCredits(Vec<(KeyHash, Option<Credit>)>, Micros),
    /// Try writing these merged rows, each as if no other row had its unique values, and undo the writes.
    /// Rows that are requested with [`LockBy::Reading`] are returned as the server would store them.
    Rehearse(Vec<LockRow>),
    /// Write the mark. It always precedes the rows that it names.
    WriteMark(Box<Mark>),
    /// Set the savepoint that `RollBackToSavepoint` goes to.
    Savepoint,
    RollBackToSavepoint,
    /// Write rows, in this order where they touch the same row or unique key.
    Write(Vec<RowWrite>),
    /// Delete some arbitrary rows of a table without a primary key.
    DeleteSome(TableName),
    /// Carry out part of a cascade that the source did not log.
    Cascade(CascadeStep),
    /// Insert into `weft.conflict`.
    RecordConflicts(Vec<ConflictRecord>),
    Commit,
    /// The part is written but not committed. The caller continues with `Apply::part` instead of an outcome.
    NeedPart,
    /// Roll back. The outcome is `Ok` even if there was nothing to roll back.
    RollBack,
    /// The batch is applied.
    Done(Report),
    /// The transaction is rolled back; run the same batch again, after a backoff.
    Retry(RetryCause),
    /// The transaction is rolled back; the shard stops at this change and reports it.
    Stop(Stop),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    ReadCommitted,
    /// Its gap locks protect the keys of missing rows.
    RepeatableRead,
}

/// A row to be read for the conflict log.
#[derive(Debug, Clone)]
pub struct ReadRow {
    pub row: LockRow,
    /// An image to compare the row with. It is the state that the incoming change was based on, if no version
    /// identifies that state.
    pub before: Option<Span>,
    /// Compare only the columns in which `before` differs from the image in `row`.
    pub only_changed: bool,
}

/// The result of reading one row for the conflict log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowSeen {
    Gone,
    There,
    /// The row equals the image that it was compared with.
    AsBefore,
}

/// A row to be found by the key values of an image.
#[derive(Debug, Clone)]
pub struct LockRow {
    pub delivery: Arc<Delivery>,
    /// Index into the transaction's tables.
    pub table: u16,
    /// The row image whose values are used.
    pub image: Span,
    pub by: LockBy,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockBy {
    /// The primary key.
    PrimaryKey,
    /// The primary key, and the row is also returned as [`Found::Row`].
    Reading,
    /// The table version's [contested key](crate::capture::key::rivals::contested_keys) with this number.
    UniqueKey(u16),
}

impl Step {
    /// Visits the delivery of each row that the step is about, with the index of the row's table in it.
    pub fn each_row(&mut self, mut visit: impl FnMut(&mut Arc<Delivery>, u16)) {
        match self {
            Step::Lock(rows) | Step::Rehearse(rows) => {
                rows.iter_mut().for_each(|row| visit(&mut row.delivery, row.table))
            }
            Step::ReadRows(rows) => {
                rows.iter_mut().for_each(|read| visit(&mut read.row.delivery, read.row.table))
            }
            Step::Write(rows) => rows.iter_mut().for_each(|row| visit(&mut row.delivery, row.table)),
            Step::RecordConflicts(records) => {
                records.iter_mut().for_each(|one| visit(&mut one.delivery, one.table))
            }
            _ => {}
        }
    }
}

/// A row to write.
#[derive(Debug, Clone)]
pub struct RowWrite {
    pub delivery: Arc<Delivery>,
    /// Index into the transaction's rows.
    pub row: u32,
    /// Index into the transaction's tables.
    pub table: u16,
    pub op: WriteOp,
    /// The key and version of the change that this write applies.
    pub key: KeyHash,
    pub version: Version,
    pub replaces: Overwritten,
}

impl RowWrite {
    /// Whether this write is for the old or the new key of an update that changes the primary key.
    pub fn is_of_move(&self) -> bool {
        self.delivery.transaction.rows().is_some_and(|rows| rows.rows[self.row as usize].moved.is_some())
    }

    /// Whether the values that this update preserves need a [compensating write](crate::apply::applier::compensation_versions). It
    /// must be the row's last write in the step. `changes_table` tells whether it changes a column that the
    /// target's table has.
    pub fn is_to_be_compensated(&self, follows_others: bool, changes_table: impl FnOnce() -> bool) -> bool {
        // A row that a mark has carried does not show which columns changed.
        let is_carried = matches!(self.op, WriteOp::Update { before, after } if before == after);
        follows_others
            || match self.replaces {
                Overwritten::Unseen => true,
                Overwritten::Compensated => false,
                // A change of only columns that the target lacks may be a compensating write that its frame
                // does not identify.
                Overwritten::Seen => is_carried || changes_table(),
            }
    }

    /// Whether this delete only releases a unique value until `later` inserts the row again. Both writes then
    /// belong to one change, and the source has deleted nothing.
    pub fn is_undone_by(&self, later: &RowWrite) -> bool {
        matches!((self.op, later.op), (WriteOp::Delete { before }, WriteOp::Insert { after }) if before == after)
            && Arc::ptr_eq(&self.delivery, &later.delivery)
    }
}

/// What a write replaces. This decides whether it needs a [compensating write](crate::apply::applier::compensation_versions).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Overwritten {
    /// The state that its writer had seen, as far as is known.
    Seen,
    /// A version that its writer had not seen.
    Unseen,
    /// The write is itself a compensating write. It replaces its original change, or a third site's
    /// compensating write for that change, so it beats nothing that has replicated a value of the target.
    Compensated,
}

/// Images are spans of the delivery's `raw`. An update finds its row by the primary key of
/// `before`. In a table without a key, an update or a delete affects one row that equals `before`. If there is none, the delete
/// does nothing and the update inserts `after`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteOp {
    Insert {
        after: Span,
    },
    Update {
        before: Span,
        after: Span,
    },
    Delete {
        before: Span,
    },
    /// Deletes whatever other row holds the value that `image` has in this unique key. The row was locked by the same
    /// image and key, as [`LockBy::UniqueKey`].
    DeleteHolder {
        image: Span,
        unique: u16,
    },
}

/// One conflict, for `weft.conflict`.
#[derive(Debug, Clone)]
pub struct ConflictRecord {
    pub delivery: Arc<Delivery>,
    pub table: u16,
    pub scn: Scn,
    pub key: KeyHash,
    /// The source's before-image or after-image. The row is found by its primary key.
    pub image: Span,
    /// The image of the incoming row, or `None` for a delete.
    pub incoming: Option<Span>,
    /// The index into the result of the batch's `ReadRows` step, or `None` if the target had no row.
    pub local: Option<u32>,
    pub incoming_version: Version,
    /// The version that the incoming change overwrote at its origin. For a compensating write, this and
    /// `incoming_version` are both the version of its original change.
    pub base: Option<Version>,
    pub local_version: Option<Version>,
    pub verdict: Verdict,
    /// Set if the verdict is [`Verdict::Merged`].
    pub merged: Option<MergeAccount>,
}

impl ConflictRecord {
    /// Whether the conflict resolver must decide this conflict.
    pub fn opens(&self) -> bool {
        opens(self.verdict, self.incoming_version, self.local_version)
    }

    /// Whether the change has already arrived through its [compensating write](crate::apply::applier::compensation_versions). Nothing
    /// is lost then. It is recorded only because the conflict of that write is waiting to learn the change's
    /// base.
    fn is_repeat(&self) -> bool {
        self.verdict == Verdict::LocalWon && self.local_version == Some(self.incoming_version)
    }

    /// Whether the conflict loses a write. Two equal rows lose nothing. `was_there` says whether the target
    /// had the row, and `as_incoming` whether it equalled the incoming one.
    pub fn has_lost(&self, was_there: bool, as_incoming: bool) -> bool {
        match (&self.merged, self.incoming) {
            _ if self.is_repeat() => false,
            (Some(account), _) => !account.lost.is_empty(),
            (None, None) => was_there,
            (None, Some(_)) => !as_incoming,
        }
    }

    /// Whether both sites inserted the row, which means that the origin did not know the key. Two different
    /// rows then have one key, and one of them is lost. The caller must check that the target had a row.
    pub fn both_inserted(&self) -> bool {
        self.base.is_none()
            && !self.is_repeat()
            && self.stamp().is_some_and(|row| row.kind == RowKind::Insert)
    }

    /// The stamp of the incoming change.
    pub(super) fn stamp(&self) -> Option<&RowStamp> {
        let rows = &self.delivery.transaction.rows()?.rows;
        rows.binary_search_by_key(&self.scn.row, |stamp| stamp.row).ok().map(|place| &rows[place])
    }
}

/// The result of a step.
#[derive(Debug, Clone)]
pub enum Outcome {
    /// The step was carried out.
    Ok,
    /// For `Lock` and `Rehearse`: one entry for each requested row.
    Locked(Vec<Found>),
    /// For `DeleteSome`: how many rows were deleted. 0 means that the table is empty.
    Deleted(u64),
    /// For [`CascadeStep::Lock`].
    Children(Arc<CascadeRows>),
    /// For `ReadPosition`.
    Position(LogPosition),
    /// For `AwaitLedger`: the ledger did not pass the position in time.
    FenceTimedOut,
    /// For `ReadRows`: one entry for each requested row.
    RowsRead(Vec<RowSeen>),
    /// For `ReadCredits`: one entry for each requested key.
    Credits(Vec<Option<Credit>>),
    /// For `Write` and `Rehearse`: the merged rows of these keys, and possibly others, break a `CHECK` or the
    /// range of a generated column. The stop is used if no retry helps.
    BreaksCheck(Vec<KeyHash>, Stop),
    /// The mark's update matched no row: another owner has raised the epoch.
    Fenced,
    /// A write met a duplicate key (1062).
    DuplicateKey,
    /// A write missed its row (1032).
    MissingRow,
    /// Deadlock (1213); the server rolled back.
    Deadlock,
    /// A lock wait on a row or a table timed out (1205). Only that statement is undone, and the transaction
    /// keeps its locks.
    LockTimedOut,
    /// The connection is gone; a commit under way may or may not have happened.
    ConnectionLost,
    /// The target refused the step for a reason that an operator must fix.
    Refused(Stop),
}

/// The result of locking one row.
#[derive(Debug, Clone, PartialEq)]
pub enum Found {
    No,
    Yes,
    /// The row exists, but its table has another layout than the source's, so values are converted. A change
    /// at the source may then change nothing at the target.
    Converted,
    /// Like `Converted`, and the target's columns also have [other names](crate::apply::applier::names).
    Renamed,
    /// The row exists, and was requested with [`LockBy::Reading`].
    Row(TargetRow),
    /// The row that holds the value in a unique key. It is given as the hash of its primary key, with a
    /// canonical table map and delete event for it.
    Holder {
        key: KeyHash,
        delete_events: Vec<u8>,
    },
}

/// What applying a batch did.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Report {
    pub rows_applied: u64,
    pub rows_skipped: u64,
    /// The rows whose write was adjusted for a harmless difference, such as a delete of a missing row or an
    /// insert of an existing one.
    pub rows_adjusted: u64,
    /// For a chunk of a copy: the rows that the target lacks and that were not inserted. Only a comparison
    /// shows whether they should exist.
    pub rows_in_doubt: u64,
    pub conflicts: Vec<(Verdict, u64)>,
    /// For the mass-delete guard, if the channel has one.
    pub net_deletes: NetDeletes,
    /// The target committed a mark. This is false if there was nothing to write.
    pub committed: bool,
    /// The mark's runs after this batch.
    pub runs: Vec<crate::capture::mark::ScnRange>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RetryCause {
    /// Another session inserted or deleted a row between the lock and the write, so the batch must be decided
    /// again.
    Raced,
    FenceTimedOut,
    Deadlock,
    /// A row would be evicted, because another one has its unique value. A change in transit may release that
    /// value, so the batch is retried together with the units that follow it.
    Contested,
    /// The rows are what a third site's removal has cascaded to, and that removal has not arrived yet.
    AheadOfRemoval,
}
