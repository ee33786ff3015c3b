//! The steps of applying a batch, and what comes back from each.

use std::sync::Arc;

use crate::cascade::{CascadeRows, CascadeStep, NetDeletes};
use crate::delivery::Delivery;
use crate::filter::referee::opens;
use crate::filter::verdict::Verdict;
use crate::key_hash::KeyHash;
use crate::mark::Mark;
use crate::scn::{LogPosition, Scn};
use crate::sink::merge::{Credit, HeldRow, MergeAccount};
use crate::stop::Stop;
use crate::tables::TableName;
use crate::time::Micros;
use crate::transaction::{RowKind, RowStamp, Span};
use crate::version::Version;

/// What to do at the target next. Exactly one [`Outcome`] answers each step, but the last ones
/// (`Done`, `Retry`, `Stop`), which end the batch.
#[derive(Debug, Clone)]
pub enum Step {
    /// Begin a transaction.
    Begin(Isolation),
    /// Lock rows for update and say which of them are there. By primary key, or the holder of a
    /// secondary unique key's value.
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
    /// Keep these credits; None: it is settled. Those before the time, the ledger's horizon, may go.
    WriteCredits(Vec<(KeyHash, Option<Credit>)>, Micros),
    /// Try these merged rows, each as if no other row had its unique values, and leave nothing of it. Those that are asked
    /// for by [`LockBy::Reading`] come back as the server would store them.
    Rehearse(Vec<LockRow>),
    /// Write the mark. Always before the rows that it names.
    WriteMark(Box<Mark>),
    /// Set the savepoint that `RollBackToSavepoint` goes to.
    Savepoint,
    RollBackToSavepoint,
    /// Write rows, in this order where they touch the same row or unique key.
    Write(Vec<RowWrite>),
    /// Delete some rows of a table without a key, whichever they are.
    DeleteSome(TableName),
    /// Carry out part of a cascade that the source did not log.
    Cascade(CascadeStep),
    /// Insert into `weft.conflict`.
    RecordConflicts(Vec<ConflictRecord>),
    Commit,
    /// The part is written, not committed; go on with the next part of the large transaction.
    /// Answered by `Apply::part`, not by an outcome.
    NeedPart,
    /// Roll back; answered by `Ok` even if there was nothing to roll back.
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
    /// Its gap locks hold keys that are not there.
    RepeatableRead,
}

/// A row to be read for the conflict log.
#[derive(Debug, Clone)]
pub struct ReadRow {
    pub row: LockRow,
    /// An image that the row is compared with: what the incoming change was made upon, where no version tells.
    pub before: Option<Span>,
    /// Only the columns are compared in which that image differs from the row's own.
    pub only_changed: bool,
}

/// How a row was found that the conflict log asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowSeen {
    Gone,
    There,
    /// As the image has it that it was compared with.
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
    /// The same, and the row is read: [`Found::Row`].
    Reading,
    /// The table version's [contested key](crate::key::rivals::contested_keys) with this number.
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
    /// Of the change that it is written for.
    pub key: KeyHash,
    pub version: Version,
    pub replaces: Overwritten,
}

impl RowWrite {
    /// Whether it is written for an update that changes its row's key: for the old key, or for the new one.
    pub fn is_of_move(&self) -> bool {
        self.delivery.transaction.rows().is_some_and(|rows| rows.rows[self.row as usize].moved.is_some())
    }

    /// Whether values that this update keeps, its row's last write in the step, are written again as an
    /// [answer](crate::sink::answers). `changes_table` tells whether it changes a column that the target's table has.
    pub fn is_to_answer(&self, follows_others: bool, changes_table: impl FnOnce() -> bool) -> bool {
        // A row that was carried does not say what it changes.
        let is_carried = matches!(self.op, WriteOp::Update { before, after } if before == after);
        follows_others
            || match self.replaces {
                Overwritten::Unseen => true,
                Overwritten::Answered => false,
                // A change of what the target does not have may be an answer that its frame does not tell of.
                Overwritten::Seen => is_carried || changes_table(),
            }
    }

    /// Whether this delete only frees a unique value until `later` inserts the row again. Both are written for one change then:
    /// the source has deleted nothing.
    pub fn is_undone_by(&self, later: &RowWrite) -> bool {
        matches!((self.op, later.op), (WriteOp::Delete { before }, WriteOp::Insert { after }) if before == after)
            && Arc::ptr_eq(&self.delivery, &later.delivery)
    }
}

/// What a write replaces, by which it is [answered](crate::sink::answers) or not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Overwritten {
    /// What its writer had, as far as is known.
    Seen,
    /// A version that its writer had not seen.
    Unseen,
    /// The change that it answers, or a third site's answer to that. It beats nothing that has brought a value from here.
    Answered,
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
    /// An image of the source's row, before or after: by its primary key the row is found.
    pub image: Span,
    /// Image of the incoming row; None: it deletes.
    pub incoming: Option<Span>,
    /// Index into the answer of the batch's `ReadRows`; None where no row was there.
    pub local: Option<u32>,
    pub incoming_version: Version,
    /// What the incoming change overwrote at its origin. An answer has the version of the change that it stands for, here too.
    pub base: Option<Version>,
    pub local_version: Option<Version>,
    pub verdict: Verdict,
    /// With [`Verdict::Merged`].
    pub merged: Option<MergeAccount>,
}

impl ConflictRecord {
    /// Whether a rule is to hear it.
    pub fn opens(&self) -> bool {
        opens(self.verdict, self.incoming_version, self.local_version)
    }

    /// The change has been here by way of an [answer](crate::sink::answers). It loses nothing, and is on record only as the answer's
    /// conflict waits to learn what it was made upon.
    fn is_repeat(&self) -> bool {
        self.verdict == Verdict::LocalWon && self.local_version == Some(self.incoming_version)
    }

    /// Whether a write is lost by it: two equal ones lose nothing. The target's row `was_there`, and was `as_incoming`.
    pub fn has_lost(&self, was_there: bool, as_incoming: bool) -> bool {
        match (&self.merged, self.incoming) {
            _ if self.is_repeat() => false,
            (Some(account), _) => !account.lost.is_empty(),
            (None, None) => was_there,
            (None, Some(_)) => !as_incoming,
        }
    }

    /// Whether both sites inserted the row: its origin knew nothing of the key when it took it. So two different rows
    /// have one key, and one of them is lost. The row that was there must be there.
    pub fn both_inserted(&self) -> bool {
        self.base.is_none()
            && !self.is_repeat()
            && self.stamp().is_some_and(|row| row.kind == RowKind::Insert)
    }

    /// Of the incoming change.
    pub(super) fn stamp(&self) -> Option<&RowStamp> {
        let rows = &self.delivery.transaction.rows()?.rows;
        rows.binary_search_by_key(&self.scn.row, |stamp| stamp.row).ok().map(|place| &rows[place])
    }
}

/// What came back from a step.
#[derive(Debug, Clone)]
pub enum Outcome {
    /// The step was carried out.
    Ok,
    /// Answer to `Lock` and `Rehearse`: parallel to its rows.
    Locked(Vec<Found>),
    /// Answer to `DeleteSome`: how many rows were deleted. 0: the table is empty.
    Deleted(u64),
    /// Answer to [`CascadeStep::Lock`].
    Children(Arc<CascadeRows>),
    /// Answer to `ReadPosition`.
    Position(LogPosition),
    /// Answer to `AwaitLedger`: the ledger did not pass in time.
    FenceTimedOut,
    /// Answer to `ReadRows`, parallel to it.
    RowsRead(Vec<RowSeen>),
    /// Answer to `ReadCredits`, parallel to it.
    Credits(Vec<Option<Credit>>),
    /// Answer to `Write` and `Rehearse`: the merged rows of these keys break a CHECK, or the range of a generated column, and
    /// more may. With what a stop would say.
    BreaksCheck(Vec<KeyHash>, Stop),
    /// The mark's update matched no row: another owner has raised the epoch.
    Fenced,
    /// A write met a duplicate key (1062).
    DuplicateKey,
    /// A write missed its row (1032).
    MissingRow,
    /// Deadlock (1213); the server rolled back.
    Deadlock,
    /// A lock on a row or a table was not had in time (1205). That statement alone is undone: the transaction holds what
    /// it held before.
    LockTimedOut,
    /// The connection is gone; a commit under way may or may not have happened.
    ConnectionLost,
    /// The target refused for a reason that a person must see to.
    Refused(Stop),
}

/// Whether a row is there.
#[derive(Debug, Clone, PartialEq)]
pub enum Found {
    No,
    Yes,
    /// Yes; but its table takes no images of the source, so that its values are converted: a change of
    /// it at the source may change nothing here.
    Converted,
    /// The same, and its columns have [other names](crate::sink::names) here than in the source's rows.
    Renamed,
    /// Yes; asked by [`LockBy::Reading`].
    Row(HeldRow),
    /// By a unique key: the row that holds the value, as the key hash of its primary key and a
    /// canonical table map and delete rows event for it.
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
    /// Harmless differences that were skipped (a delete of a row already gone, an insert of a
    /// row that is there).
    pub rows_mended: u64,
    /// Of a chunk: rows that are missing at the target and were not inserted. Only a comparison tells whether rightly.
    pub rows_in_doubt: u64,
    pub conflicts: Vec<(Verdict, u64)>,
    /// For the mass-delete guard, if the channel has one.
    pub net_deletes: NetDeletes,
    /// The target committed a mark: false where there was nothing to write.
    pub committed: bool,
    /// The mark's runs after this batch.
    pub runs: Vec<crate::mark::ScnRange>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RetryCause {
    /// Decide again: a key was taken or a row went between lock and write.
    Raced,
    FenceTimedOut,
    Deadlock,
    /// A row would have to go, as another one has its unique value. A change that is on its way may give the value
    /// up: begin again once more has come, with the units behind these.
    Contested,
    /// The rows are what a third site's removal has cascaded to, and that removal has not arrived yet.
    AheadOfRemoval,
}
