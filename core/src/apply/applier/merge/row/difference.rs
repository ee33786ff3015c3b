//! Merges a change that was based on another state of the row than the target has.
//!
//! Only the change's difference is applied. A sum gets the amount that the change added. Any other column
//! that it wrote gets its value, unless that column has a later write.

use super::{CheckFallback, IncomingChange, MergingRow};
use crate::apply::applier::merge::Credit;
use crate::apply::applier::merge::amount::Amount;
use crate::apply::applier::merge::cell::Cell;
use crate::apply::applier::merge::record::{ColumnGiven, Loss, LossCause, MergeAccount, MergeSide};
use crate::apply::applier::merge::table::ColumnRole;
use crate::common::catalog::is_same_column;
use crate::common::version::Version;

/// How many characters of a column's value the merge record shows.
const SHOWN_CHARACTERS: usize = 200;

/// The row that the writer of a change is assumed to have started from.
enum Started<'b, 'a> {
    From(&'b [Cell<'a>]),
    /// The change is an insert, and a missing row counts as zero.
    Zero,
    /// The change is an insert whose amounts the row already includes.
    Owed(Credit),
    /// The change is an insert after a delete that has not arrived, so it replaces the target's values.
    AfterMissingDelete,
}

impl<'a> MergingRow<'a> {
    pub(super) fn take_difference(
        &mut self,
        change: &IncomingChange<'a>,
        before: Option<&[Cell<'a>]>,
        after: Vec<Cell<'a>>,
    ) {
        let version = change.version;
        let row = self.cells.clone().expect("a difference is one to a row");
        let started = before.map_or_else(|| self.start_of_insert(change), Started::From);
        let mut merged = row.clone();
        let mut values: Vec<usize> = Vec::new();
        // The change may have to wait for a column that the target lacks. Only writing the row shows that.
        let mut may_wait = false;
        for (at, column) in self.table.columns.iter().enumerate() {
            let is_written = before.is_none_or(|before| after[at].was_written(&before[at]));
            match column.role {
                ColumnRole::Absent => {
                    merged[at] = after[at].clone();
                    may_wait |= is_written;
                }
                ColumnRole::Generated => {}
                ColumnRole::Sum
                    if is_written && self.add(at, version, &started, &after[at], &mut merged[at]) => {}
                ColumnRole::Sum | ColumnRole::Value => values.extend(is_written.then_some(at)),
            }
        }
        let mut is_decided = vec![false; merged.len()];
        for at in values {
            if !is_decided[at] {
                let group: Vec<usize> = self.table.group_of(at).collect();
                group.iter().for_each(|at| is_decided[*at] = true);
                self.set(&group, version, &started, &after, &mut merged);
            }
        }
        self.note_whole(version, before, Some(&after));
        self.account.changes += 1;
        // If the row broke a `CHECK`, a mark that remains may name the version of the first try.
        let is_first_try = self.restraint.is_none();
        if is_first_try && Some(version) > self.version && self.is_same_row(&merged, &after) {
            self.set_to_change(version, Some(after));
        } else if may_wait
            || !(is_first_try && Some(version) < self.version && self.is_same_row(&merged, &row))
        {
            // This is needed even if the row is unchanged, because other sites have the incoming change,
            // whose version is greater.
            self.set_to_merged(version, Some(merged));
        }
    }

    fn start_of_insert<'b>(&mut self, change: &IncomingChange<'a>) -> Started<'b, 'a> {
        let is_open =
            |credit: &Credit| Some(credit.version) > self.deleted && credit.version.time >= self.horizon;
        let credit = self.credit.take().filter(is_open);
        match (self.overtaken_delete(change), credit) {
            (Some(delete), credit) if credit.as_ref().is_none_or(|credit| credit.version < delete) => {
                self.note_deleted(delete);
                Started::AfterMissingDelete
            }
            (_, Some(credit)) => Started::Owed(credit),
            (_, None) => Started::Zero,
        }
    }

    /// Adds the change's difference to a sum. Returns false if a value is NULL or not an exact number. The
    /// column is then merged like any other.
    fn add(
        &mut self,
        at: usize,
        version: Version,
        started: &Started<'_, 'a>,
        after: &Cell<'a>,
        sum: &mut Cell<'a>,
    ) -> bool {
        let (Some(own), Some(end)) = (sum.amount(), after.amount()) else { return false };
        let start = match started {
            Started::From(before) => before[at].amount(),
            Started::Zero => Some(Amount::default()),
            Started::Owed(credit) => {
                let owed =
                    credit.sums.iter().find(|(name, _)| is_same_column(name, self.table.columns[at].name));
                Some(owed.and_then(|(_, owed)| Amount::parse(owed)).unwrap_or_default())
            }
            Started::AfterMissingDelete => Some(own.clone()),
        };
        let Some(difference) = start.map(|start| &end - &start) else { return false };
        let Some((cell, held)) = Cell::holding(sum.column, &(&own + &difference)) else { return false };
        if matches!(started, Started::AfterMissingDelete) && self.written[at] > Some(version) {
            self.lose(at, Some(own.to_string()), MergeSide::Local, LossCause::LaterWrite);
        }
        let (added, cause) = match self.restraint {
            Some(CheckFallback::Sums | CheckFallback::All) => (Amount::default(), LossCause::Check),
            Some(CheckFallback::Values) | None => {
                *sum = cell;
                (&held - &own, LossCause::Range)
            }
        };
        if added != difference {
            self.lose(at, Some((&difference - &added).to_string()), MergeSide::Incoming, cause);
        }
        self.added[at] = &self.added[at] + &added;
        true
    }

    /// Sets a group of columns to the values that the change wrote, unless one of them was written later.
    fn set(
        &mut self,
        group: &[usize],
        version: Version,
        started: &Started<'_, 'a>,
        after: &[Cell<'a>],
        merged: &mut [Cell<'a>],
    ) {
        let latest = group.iter().map(|at| self.written[*at]).max().flatten();
        // An equal version means another change of the same transaction.
        let is_later = Some(version) >= latest;
        let is_left_out = matches!(self.restraint, Some(CheckFallback::Values | CheckFallback::All));
        for &at in group {
            let differs = self.is_stored(at) && !self.table.read_alike(&merged[at], &after[at]);
            let (was_seen, is_written) = match started {
                Started::From(before) => {
                    (self.table.read_alike(&merged[at], &before[at]), after[at].was_written(&before[at]))
                }
                Started::Zero => (false, true),
                // One of the two changes followed the other, so nothing is lost.
                Started::Owed(_) | Started::AfterMissingDelete => (true, false),
            };
            let is_own = self.written[at].is_some_and(|written| written.origin == version.origin);
            let counts = differs && !self.table.columns[at].follows_clock;
            if is_later && is_left_out {
                if counts {
                    self.lose(at, after[at].text(), MergeSide::Incoming, LossCause::Check);
                }
            } else if is_later {
                if counts && !was_seen && !is_own {
                    self.lose(at, merged[at].text(), MergeSide::Local, LossCause::LaterWrite);
                }
                self.given[at] |= differs;
                merged[at] = after[at].clone();
            } else if counts && is_written {
                self.lose(at, after[at].text(), MergeSide::Incoming, LossCause::LaterWrite);
            }
        }
    }

    fn lose(&mut self, at: usize, value: Option<String>, of: MergeSide, cause: LossCause) {
        self.account.lost.push(Loss { column: self.table.columns[at].name.to_owned(), value, of, cause });
    }

    /// The record of the merge for the conflict log. `last` is the image that the last change left at its
    /// origin. Returns `None` if no difference was merged, or if the row equals `last` and nothing was lost.
    pub fn account(&mut self, last: &'a [u8]) -> Option<MergeAccount> {
        let mut account = std::mem::take(&mut self.account);
        let last = Cell::all(&self.table.source.columns, last).ok()?;
        let cells = self.cells.as_deref().unwrap_or_default();
        if account.changes == 0 || account.lost.is_empty() && self.reads_as_same_row(cells, &last) {
            return None;
        }
        for (at, cell) in cells.iter().enumerate().filter(|(at, _)| self.is_stored(*at)) {
            let added = Some(&self.added[at]).filter(|added| !added.is_zero());
            let from = match (added.is_some() || self.given[at], self.table.read_alike(cell, &last[at])) {
                (true, false) if added.is_some() => MergeSide::Both,
                (true, _) => MergeSide::Incoming,
                (false, false) => MergeSide::Local,
                (false, true) => continue,
            };
            account.columns.push(ColumnGiven {
                column: self.table.columns[at].name.to_owned(),
                value: cell.text().map(|text| text.chars().take(SHOWN_CHARACTERS).collect()),
                from,
                added: added.map(Amount::to_string),
            });
        }
        Some(account)
    }
}
