//! The rules of `merge` for one row at the deciding site. They are applied to the row's incoming changes one
//! after the other.
//!
//! | The incoming change | The target's row | Outcome |
//! |---|---|---|
//! | is an eviction, a restated row or a repeat | any | Last-write-wins decides. |
//! | is based on the row's version | any | It is applied whole. |
//! | is older than the row's last delete | any | It is dropped. |
//! | is a delete | any | It is applied unless an application wrote the row later. |
//! | is an update or insert | missing | It is applied whole unless an application wrote the row later. |
//! | is an update or insert | exists | Its difference is applied. |
//!
//! A change is compared with what applications wrote, and never with the row's version. That version may come
//! from a merge, and would undo a delete that followed in the same second.
//!
//! A missing row counts as zero, so an insert adds its value to a sum. With three sites, a change may
//! overtake the one that it is based on. An update that arrives before its insert is applied whole, and
//! leaves a [`Credit`]. The insert then subtracts what the update's writer had before. So does an insert that
//! follows a delete which the row has survived.

mod difference;

use super::Credit;
use super::amount::Amount;
use super::cell::Cell;
use super::record::MergeAccount;
use super::table::{ColumnRole, MergingTable};
use crate::capture::ledger::{LedgerView, columns};
use crate::common::byte_cursor::Malformed;
use crate::common::instance::InstanceId;
use crate::common::key_hash::KeyHash;
use crate::common::time::Micros;
use crate::common::version::Version;
use crate::transport::filter::decide::{Action, ConflictRule, decide};
use crate::transport::filter::verdict::Verdict;

/// A change of one key. The images have the layout of the source's table, and are `None` if the row does not
/// exist.
#[derive(Debug, Clone, Copy)]
pub(in crate::apply::applier) struct IncomingChange<'a> {
    pub version: Version,
    pub base: Option<Version>,
    pub before: Option<&'a [u8]>,
    pub after: Option<&'a [u8]>,
    pub evicts: bool,
    /// It is a [compensating write](crate::apply::applier::compensation_versions).
    pub is_compensation: bool,
}

/// The outcome of one incoming change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::apply::applier) struct ChangeFate {
    /// At least part of the change is in the row.
    pub counts: bool,
    /// Set if the change conflicted with another one, and one of the two is lost entirely.
    pub verdict: Option<Verdict>,
}

/// The state of the row after the changes so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::apply::applier) enum RowResult {
    Untouched,
    /// The row and its version are those of the change with this number, counted from 0.
    AsChange(usize),
    /// No other site has the row in this state, so it must be replicated with this version.
    Merged(Version),
}

/// What the next change of a row must know about the earlier ones. It may be in a later part of the
/// transaction.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::apply::applier) struct RowProgress {
    /// The version of the last change.
    last_taken: Option<Version>,
    /// The version of the merged row. No other site has seen it yet, so it is reused for further changes
    /// below it.
    merged_as: Option<Version>,
}

/// Which parts of a difference are left out, because the row would break a `CHECK` constraint. They are tried
/// in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::apply::applier) enum CheckFallback {
    Values,
    Sums,
    All,
}

impl CheckFallback {
    /// The next thing to try, or `None` if nothing more can be left out.
    pub fn after(before: Option<CheckFallback>) -> Option<CheckFallback> {
        match before {
            None => Some(CheckFallback::Values),
            Some(CheckFallback::Values) => Some(CheckFallback::Sums),
            Some(CheckFallback::Sums) => Some(CheckFallback::All),
            Some(CheckFallback::All) => None,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(in crate::apply::applier) enum MergeError {
    #[error("the change is older than the conflict window")]
    TooOld,
    #[error(transparent)]
    Unreadable(#[from] Malformed),
}

pub(in crate::apply::applier) struct MergingRow<'a> {
    table: &'a MergingTable<'a>,
    key: KeyHash,
    /// The instance that merges.
    origin: InstanceId,
    horizon: Micros,
    /// All sites still remember the versions from this time on.
    floor: Micros,
    /// The row as it was found, and as it is now. `None` means that it does not exist.
    found: Option<Vec<Cell<'a>>>,
    pub cells: Option<Vec<Cell<'a>>>,
    version: Option<Version>,
    pub result: RowResult,
    /// When an application wrote each column last.
    written: Vec<Option<Version>>,
    deleted: Option<Version>,
    pub credit: Option<Credit>,
    pub restraint: Option<CheckFallback>,
    pub progress: RowProgress,
    count: usize,
    /// The keys and versions for the mark.
    pub named: Vec<(KeyHash, Version)>,
    account: MergeAccount,
    /// For each column, the amount that differences have added to it, and whether one of them has set its
    /// value.
    added: Vec<Amount>,
    given: Vec<bool>,
}

impl<'a> MergingRow<'a> {
    /// If the target has the row, `held` is its image, together with any image from the source.
    pub fn new(
        table: &'a MergingTable<'a>,
        (key, origin): (KeyHash, InstanceId),
        held: Option<(&'a [u8], &'a [u8])>,
        ledger: &dyn LedgerView,
    ) -> Result<MergingRow<'a>, Malformed> {
        let cells = held.map(|(image, other)| table.cells_held(image, other)).transpose()?;
        let version = ledger.newest(&key);
        let deleted = ledger.newest(&columns::deleted(key)).max(version.filter(|version| version.removed));
        let whole = ledger.newest(&columns::inserted(key)).max(deleted);
        let written =
            table.columns.iter().map(|column| ledger.newest(&columns::written(key, column.name)).max(whole));
        Ok(MergingRow {
            table,
            key,
            origin,
            horizon: ledger.horizon(),
            floor: ledger.eviction_floor(),
            found: cells.clone(),
            cells,
            version,
            result: RowResult::Untouched,
            written: written.collect(),
            deleted,
            credit: None,
            restraint: None,
            progress: RowProgress::default(),
            count: 0,
            named: Vec::new(),
            account: MergeAccount::default(),
            added: vec![Amount::default(); table.columns.len()],
            given: vec![false; table.columns.len()],
        })
    }

    /// Merges the next change into the row.
    pub fn take(&mut self, change: &IncomingChange<'a>) -> Result<ChangeFate, MergeError> {
        let cells = |image: Option<&'a [u8]>| image.map(|image| Cell::all(&self.table.source.columns, image));
        let (before, after) = (cells(change.before).transpose()?, cells(change.after).transpose()?);
        let IncomingChange { version, base, .. } = *change;
        let goes_on = base == Some(version);
        // A row that a repair restates is its own base too, but no change of the same version precedes it.
        let is_restated = goes_on && self.progress.last_taken != Some(version);
        let is_repeat = !goes_on && self.version == Some(version);
        // Two rows whose versions are forgotten may differ.
        let is_known = base.is_some() || before.is_none();
        let is_upon_this = is_known && base == self.version && before.is_some() == self.cells.is_some();
        (self.progress.last_taken, self.count) = (Some(version), self.count + 1);
        let action = decide(ConflictRule::LastWriteWins, version, base, self.version, self.horizon).action;
        if action == Action::RefuseTooOld {
            return Err(MergeError::TooOld);
        }
        let is_outdated = change.is_compensation && action == Action::Skip;
        if change.evicts || is_outdated || is_restated || is_repeat || is_upon_this {
            if action == Action::Apply {
                self.note_whole(version, before.as_deref(), after.as_deref());
                self.set_to_change(version, after);
            }
            return Ok(ChangeFate { counts: action == Action::Apply, verdict: None });
        }
        // A transaction may continue after its own delete, unless a later insert has arrived first.
        let is_over = Some(version) == self.deleted && (!goes_on || self.is_written_after(version));
        if Some(version) < self.deleted || is_over {
            return Ok(ChangeFate { counts: false, verdict: after.map(|_| Verdict::LocalWon) });
        }
        Ok(match (self.cells.is_some(), after) {
            (true, Some(after)) => {
                self.take_difference(change, before.as_deref(), after);
                ChangeFate { counts: true, verdict: None }
            }
            (_, after) => self.take_whole(change, before.as_deref(), after),
        })
    }

    /// Handles a change where only one side has a row: a delete, or a write of a row that the target lacks.
    fn take_whole(
        &mut self,
        change: &IncomingChange<'a>,
        before: Option<&[Cell<'a>]>,
        after: Option<Vec<Cell<'a>>>,
    ) -> ChangeFate {
        let version = change.version;
        if self.is_written_after(version) {
            if let (Some(before), Some(_)) = (before, &self.cells) {
                self.open_credit(version, before);
            }
            return ChangeFate {
                counts: false,
                verdict: (after.is_some() || self.cells.is_some()).then_some(Verdict::LocalWon),
            };
        }
        let is_loss = match (before, &after, &self.cells) {
            (Some(before), Some(after), _) => {
                self.note_columns(version, before, after);
                self.open_credit(version, before);
                // It undoes a delete, unless it has overtaken an insert.
                self.version.is_some() && !change.base.is_some_and(|base| self.is_yet_to_come(base))
            }
            (Some(before), None, Some(cells)) => {
                let is_loss = !self.reads_as_same_row(before, cells);
                self.note_deleted(version);
                is_loss
            }
            (_, None, _) => {
                self.note_deleted(version);
                false
            }
            (None, Some(_), _) => {
                if let Some(delete) = self.overtaken_delete(change) {
                    self.note_deleted(delete);
                }
                self.note_inserted(version);
                false
            }
        };
        if Some(version) >= self.version {
            self.set_to_change(version, after);
        } else if after.is_some() || self.cells.is_some() {
            self.set_to_merged(version, after);
        }
        ChangeFate { counts: true, verdict: is_loss.then_some(Verdict::IncomingWon) }
    }

    /// The delete that an insert was based on, if it has not arrived yet. Earlier changes of the insert's own
    /// site have always arrived.
    fn overtaken_delete(&self, change: &IncomingChange<'_>) -> Option<Version> {
        let of_other = |base: &Version| change.before.is_none() && base.origin != change.version.origin;
        change.base.filter(|base| of_other(base) && self.is_yet_to_come(*base))
    }

    fn is_written_after(&self, version: Version) -> bool {
        self.written.iter().any(|written| *written > Some(version))
    }

    /// Whether the base of a change may still be in transit: it is from another site, and newer than the
    /// row's last delete.
    fn is_yet_to_come(&self, base: Version) -> bool {
        base.origin != self.origin && Some(base) > self.deleted && base.time >= self.horizon
    }

    fn set_to_change(&mut self, version: Version, cells: Option<Vec<Cell<'a>>>) {
        (self.cells, self.version, self.result) = (cells, Some(version), RowResult::AsChange(self.count - 1));
    }

    /// Gives the merged row the smallest version above both the change's and the row's. A greater one might
    /// beat the source's next change. The source's applications would see that change undone, and write on
    /// top of the result.
    fn set_to_merged(&mut self, version: Version, cells: Option<Vec<Cell<'a>>>) {
        let least = version.least_above(self.origin).max(Version::new(self.floor.plus(1), self.origin));
        let above = match self.version {
            Some(own) if Some(own) == self.progress.merged_as => least.max(own),
            Some(own) => least.max(own.least_above(self.origin)),
            None => least,
        };
        self.progress.merged_as = Some(above);
        (self.cells, self.version, self.result) = (cells, Some(above), RowResult::Merged(above));
    }

    fn is_same_row(&self, a: &[Cell<'_>], b: &[Cell<'_>]) -> bool {
        let mut stored = (0..a.len()).filter(|at| self.is_stored(*at));
        stored.all(|at| a[at].is(&b[at]))
    }

    fn reads_as_same_row(&self, a: &[Cell<'_>], b: &[Cell<'_>]) -> bool {
        let mut stored = (0..a.len()).filter(|at| self.is_stored(*at));
        stored.all(|at| self.table.read_alike(&a[at], &b[at]))
    }

    fn is_stored(&self, at: usize) -> bool {
        matches!(self.table.columns[at].role, ColumnRole::Value | ColumnRole::Sum)
    }

    /// Whether the row may equal what was found, so that the server would log no event for it.
    pub fn may_be_as_found(&self) -> bool {
        let (Some(now), Some(found)) = (&self.cells, &self.found) else {
            return self.cells.is_none() && self.found.is_none();
        };
        let mut stored = (0..now.len()).filter(|at| self.is_stored(*at));
        stored.all(|at| !now[at].is_typed_as(&found[at]) || now[at].is(&found[at]))
    }

    fn note_whole(&mut self, version: Version, before: Option<&[Cell<'_>]>, after: Option<&[Cell<'_>]>) {
        match (before, after) {
            (_, None) => self.note_deleted(version),
            (None, Some(_)) => self.note_inserted(version),
            (Some(before), Some(after)) => self.note_columns(version, before, after),
        }
    }

    fn note_columns(&mut self, version: Version, before: &[Cell<'_>], after: &[Cell<'_>]) {
        for at in 0..after.len() {
            if self.is_stored(at) && after[at].was_written(&before[at]) {
                self.note_written(at, version);
            }
        }
    }

    fn note_written(&mut self, at: usize, version: Version) {
        self.written[at] = self.written[at].max(Some(version));
        self.named.push((columns::written(self.key, self.table.columns[at].name), version));
    }

    fn note_inserted(&mut self, version: Version) {
        self.written.iter_mut().for_each(|written| *written = Some(version).max(*written));
        self.named.push((columns::inserted(self.key), version));
    }

    fn note_deleted(&mut self, version: Version) {
        self.written.iter_mut().for_each(|written| *written = Some(version).max(*written));
        self.deleted = self.deleted.max(Some(version));
        self.named.push((columns::deleted(self.key), version));
    }

    fn open_credit(&mut self, version: Version, before: &[Cell<'_>]) {
        let sums = self.table.columns.iter().zip(before).filter(|(column, _)| column.role == ColumnRole::Sum);
        let owed =
            sums.filter_map(|(column, cell)| Some((column.name.to_owned(), cell.amount()?.to_string())));
        self.credit = Some(Credit { version, sums: owed.collect() });
    }
}
