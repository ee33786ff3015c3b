//! Plans a batch with regard to unique keys. A two-way channel does this after the ordinary plan has failed
//! with a duplicate key.
//!
//! Only the last state of each row in the batch counts. If that state needs a unique value that another row
//! of the target has or gets, the row with the greater version keeps the value and the other one is evicted.
//! Intermediate values cause no conflict, because they were never committed or are gone by now.

use std::collections::HashMap;
use std::ops::Range;

use crate::apply::applier::batch::cannot_plan::CannotPlan;
use crate::apply::applier::batch::carried_events::EventCarrier;
use crate::apply::applier::batch::change::{Change, Changes};
use crate::apply::applier::batch::plan::{Plan, Planner};
use crate::apply::applier::step::{Found, LockBy, LockRow, WriteOp};
use crate::capture::binlog::rows::RowsKind;
use crate::capture::key::exact::inexact_key;
use crate::capture::key::rivals::{contested_keys, contested_parts};
use crate::capture::ledger::LedgerView;
use crate::capture::mark::Eviction;
use crate::common::catalog::index::IndexParts;
use crate::common::key_hash::{KeyHash, KeyMap};
use crate::common::version::Version;
use crate::transport::filter::decide::ConflictRule;
use crate::transport::filter::unique::{Claimant, Loser, settle};
use crate::transport::filter::verdict::Verdict;

/// The inputs of this plan, besides the changes and the ledger.
#[derive(Debug)]
pub(super) struct UniquePlanInput<'a> {
    pub there: KeyMap<bool>,
    pub holders: &'a Holders,
    /// The versions that earlier parts of the transaction gave to holders. The ledger does not have them yet.
    pub written: &'a KeyMap<Version>,
    pub carrier: EventCarrier,
    /// More parts of the transaction follow, and may release the values that these rows need. Rows that clash
    /// with others are then postponed.
    pub more_comes: bool,
}

/// A row of the target that had a unique value before the batch.
#[derive(Debug, Clone, Copy)]
pub(super) struct Holder {
    pub key: KeyHash,
    /// The index of the unique key in which the row was found.
    pub unique: u16,
}

/// The holders that were found for each change, in the order of the changes.
pub(super) type Holders = Vec<Vec<Holder>>;

/// Returns lock requests for the holders of the unique values that the rows end up with, or had when another
/// site evicted them. The second list has each request's change index and key number.
pub(super) fn lock_holders(changes: &Changes) -> (Vec<LockRow>, Vec<(usize, u16)>) {
    let mut last: KeyMap<usize> = KeyMap::default();
    for (index, change) in changes.all.iter().enumerate() {
        if !change.evicts() || !last.contains_key(&change.key) {
            last.insert(change.key, index);
        }
    }
    let is_last = |index: usize, change: &Change| change.present && last[&change.key] == index;
    holders_of(changes, is_last, |change| 0..contested_keys(change.table()))
}

/// Like [`lock_holders`], but for some `keys` of the changes that `chooses` accepts.
pub(super) fn holders_of(
    changes: &Changes,
    chooses: impl Fn(usize, &Change) -> bool,
    keys: impl Fn(&Change) -> Range<u16>,
) -> (Vec<LockRow>, Vec<(usize, u16)>) {
    let chosen = changes.all.iter().enumerate().filter(|(index, change)| chooses(*index, change));
    chosen
        .flat_map(|(index, change)| {
            keys(change).map(move |unique| (holder_by(change, unique), (index, unique)))
        })
        .unzip()
}

/// Reads the results of the requests that [`lock_holders`] made.
pub(super) fn holders(changes: &Changes, asked: &[(usize, u16)], found: &[Found]) -> Holders {
    let mut holders: Holders = vec![Vec::new(); changes.all.len()];
    for (&(change, unique), found) in asked.iter().zip(found) {
        if let Found::Holder { key, .. } = found {
            holders[change].push(Holder { key: *key, unique });
        }
    }
    holders
}

pub(super) fn holder_by(change: &Change, unique: u16) -> LockRow {
    LockRow {
        delivery: change.delivery.clone(),
        table: change.table,
        image: change.image,
        by: LockBy::UniqueKey(unique),
    }
}

/// The state in which the batch leaves one row.
struct LastState<'a> {
    /// The last change of the row.
    change: &'a Change,
    /// The row existed at the source before its first change in the batch.
    expected: bool,
    holders: &'a [Holder],
    /// If the last change is an eviction by another site, this is the change before it.
    evicted: Option<(&'a Change, &'a [Holder])>,
    fate: RowFate,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RowFate {
    Written,
    Evicted,
    Postponed,
}

struct UniqueAware<'a, L: LedgerView + ?Sized> {
    planner: Planner<'a, L>,
    /// In the order of their last changes.
    states: Vec<LastState<'a>>,
    /// Maps a row's key to its index in `states`.
    of_key: KeyMap<usize>,
}

/// Plans a batch with regard to unique keys.
pub(super) fn plan<L: LedgerView + ?Sized>(
    changes: &Changes,
    given: UniquePlanInput<'_>,
    ledger: &L,
) -> Result<Plan, CannotPlan> {
    let UniquePlanInput { there, holders, written, carrier, more_comes } = given;
    let mut planner = Planner::new(ConflictRule::LastWriteWins, ledger, there, carrier);
    let mut winners: Vec<usize> = Vec::with_capacity(changes.all.len());
    for (index, change) in changes.all.iter().enumerate() {
        if planner.wins(change)? {
            winners.push(index);
        }
    }
    let (states, of_key) = last_states(changes, &winners, holders);
    let mut planning = UniqueAware { planner, states, of_key };
    let (claimants, rivals) = planning.rivals(written);
    if more_comes {
        planning.postpone(&rivals);
    } else {
        for loser in settle(&claimants, &rivals, ledger.eviction_floor()) {
            planning.evict(loser, &claimants)?;
        }
    }
    let [postponed, standing] = [RowFate::Postponed, RowFate::Written].map(|fate| {
        let has_it = |change: &&Change| planning.states[planning.of_key[&change.key]].fate == fate;
        winners.iter().map(|index| &changes.all[*index]).filter(has_it).collect::<Vec<&Change>>()
    });
    planning.planner.postpone(&postponed);
    // This must follow the postponing, which would drop a record that has the key of a postponed row.
    planning.record_evicted();
    planning.planner.record_evictions(changes);
    planning.planner.name(&standing)?;
    planning.write();
    Ok(planning.planner.plan)
}

fn last_states<'a>(
    changes: &'a Changes,
    winners: &[usize],
    holders: &'a Holders,
) -> (Vec<LastState<'a>>, KeyMap<usize>) {
    let mut last: KeyMap<(usize, bool)> = KeyMap::default();
    let mut evicted: KeyMap<usize> = KeyMap::default();
    for &index in winners {
        let change = &changes.all[index];
        let known = last.entry(change.key).or_insert((index, change.expected));
        if change.evicts() && changes.all[known.0].present {
            evicted.insert(change.key, known.0);
        }
        known.0 = index;
    }
    let (mut states, mut of_key) = (Vec::with_capacity(last.len()), KeyMap::default());
    for &index in winners {
        let change = &changes.all[index];
        let (last, expected) = last[&change.key];
        if last == index {
            of_key.insert(change.key, states.len());
            let came = evicted.get(&change.key).filter(|_| change.evicts());
            let evicted = came.map(|came| (&changes.all[*came], &holders[*came][..]));
            let (holders, fate) = (&holders[index][..], RowFate::Written);
            states.push(LastState { change, expected, holders, evicted, fate });
        }
    }
    (states, of_key)
}

impl<L: LedgerView + ?Sized> UniqueAware<'_, L> {
    /// Returns the rows that claim unique values, and the pairs of them that need the same value. The rows
    /// are the batch's states, followed by the target's other rows that hold such a value.
    fn rivals(&self, written: &KeyMap<Version>) -> (Vec<Claimant>, Vec<(usize, usize)>) {
        let mut claimants: Vec<Claimant> =
            self.states.iter().map(|state| (state.change.key, Some(state.change.version()))).collect();
        let (mut rivals, mut outside) = (Vec::new(), KeyMap::default());
        // Merged rows never existed at any site, so any number of them may need the same value.
        let mut wanted: KeyMap<Vec<usize>> = KeyMap::default();
        for (index, state) in self.states.iter().enumerate() {
            for value in state.change.unique_after() {
                let others = wanted.entry(value).or_default();
                rivals.extend(others.iter().map(|other| (*other, index)));
                others.push(index);
            }
            // The former values of a row that the batch changes no longer matter.
            for holder in state.holders.iter().filter(|holder| !self.of_key.contains_key(&holder.key)) {
                let place = *outside.entry(holder.key).or_insert_with(|| {
                    let version = self.planner.version_of(holder.key).max(written.get(&holder.key).copied());
                    claimants.push((holder.key, version));
                    claimants.len() - 1
                });
                rivals.push((place, index));
            }
        }
        rivals.extend(self.rivals_by_holder());
        (claimants, rivals)
    }

    /// Finds rivals among values that only the server can compare. Two states need the same value if the
    /// server found the same holder for both.
    fn rivals_by_holder(&self) -> Vec<(usize, usize)> {
        let mut rivals = Vec::new();
        let mut wanted: HashMap<(KeyHash, IndexParts), Vec<usize>> = HashMap::new();
        for (index, state) in self.states.iter().enumerate() {
            let table = state.change.table();
            for holder in state.holders.iter().filter(|_| inexact_key(table).is_some()) {
                let others = wanted.entry((holder.key, contested_parts(table, holder.unique))).or_default();
                // A table may have two keys on the same columns.
                rivals.extend(others.iter().filter(|other| **other != index).map(|other| (*other, index)));
                others.push(index);
            }
        }
        rivals
    }

    /// Postpones the rows that clash with others, and the rows that need a value which a postponed row still
    /// holds.
    fn postpone(&mut self, rivals: &[(usize, usize)]) {
        let mut waiting: KeyMap<Vec<usize>> = KeyMap::default();
        for (index, state) in self.states.iter().enumerate() {
            state.holders.iter().for_each(|holder| waiting.entry(holder.key).or_default().push(index));
        }
        let both = rivals.iter().flat_map(|&(a, b)| [a, b]);
        let mut left_out: Vec<usize> = both.filter(|index| *index < self.states.len()).collect();
        while let Some(index) = left_out.pop() {
            let state = &mut self.states[index];
            if state.fate == RowFate::Written {
                state.fate = RowFate::Postponed;
                left_out.extend(waiting.get(&state.change.key).into_iter().flatten());
            }
        }
    }

    /// Deletes the losing row, records the conflict, and adds the eviction to the mark for the other sites.
    fn evict(&mut self, loser: Loser, claimants: &[Claimant]) -> Result<(), CannotPlan> {
        let (key, version) = (claimants[loser.row].0, loser.version);
        let events = if let Some(state) = self.states.get_mut(loser.row) {
            state.fate = RowFate::Evicted;
            let change = state.change;
            let rival = self.locate(loser.row, loser.to, claimants);
            self.planner.plan.record(change, Verdict::IncomingEvicted, claimants[loser.to].1, rival);
            self.planner.plan.applied -= change.counted();
            self.planner.plan.skipped += change.counted();
            self.evict_incoming(change)?
        } else {
            // At least one of two rivals belongs to the batch.
            let change = self.states[loser.to].change;
            let holder = self.locate(loser.to, loser.row, claimants);
            let LockBy::UniqueKey(unique) = holder.by else { unreachable!("it is found by a value") };
            self.planner.plan.record(change, Verdict::LocalEvicted, claimants[loser.row].1, holder);
            self.planner.push_write(change, WriteOp::DeleteHolder { image: change.image, unique });
            Vec::new()
        };
        self.planner.plan.evictions.push(Eviction { key, version, events });
        Ok(())
    }

    /// Records rows that another site evicted while they were in transit, if the target has the row that they
    /// lost to.
    fn record_evicted(&mut self) {
        let came = |change: &Change| self.planner.there.get(&change.key) == Some(&false);
        // None of these rows is postponed, because an evicted row needs no value.
        let evicted = self.states.iter().filter_map(|state| state.evicted).filter(|(change, _)| came(change));
        for (change, holders) in evicted.collect::<Vec<_>>() {
            if let Some(holder) = holders.iter().find(|holder| holder.key != change.key) {
                let version = self.planner.version_of(holder.key);
                let row = holder_by(change, holder.unique);
                self.planner.plan.record(change, Verdict::IncomingEvicted, version, row);
            }
        }
    }

    /// Deletes an older state of the row. If the target has none, this returns a delete event for the mark to
    /// carry.
    fn evict_incoming(&mut self, change: &Change) -> Result<Vec<u8>, CannotPlan> {
        if self.planner.there.insert(change.key, false) == Some(true) {
            self.planner.push_write(change, WriteOp::Delete { before: change.image });
            return Ok(Vec::new());
        }
        self.planner.carrier.events(change, RowsKind::Delete)
    }

    /// The request that reads the other row for the conflict log.
    fn locate(&self, state: usize, other: usize, claimants: &[Claimant]) -> LockRow {
        let LastState { change, holders, .. } = &self.states[state];
        match holders.iter().find(|holder| holder.key == claimants[other].0) {
            Some(holder) => holder_by(change, holder.unique),
            None => self.states[other].change.row_by_primary_key(),
        }
    }

    /// Plans the deletes first, and then each other row once the unique values that it needs are free.
    fn write(&mut self) {
        for state in
            self.states.iter().filter(|state| state.fate == RowFate::Written && !state.change.present)
        {
            self.planner.write(state.change, state.expected);
        }
        let is_to_come = |state: &LastState<'_>| state.fate == RowFate::Written && state.change.present;
        let begin = |state| if is_to_come(state) { Progress::Waits } else { Progress::Done };
        let mut progress: Vec<Progress> = self.states.iter().map(begin).collect();
        for first in 0..self.states.len() {
            let mut stack = if progress[first] == Progress::Waits { vec![first] } else { Vec::new() };
            while let Some(&index) = stack.last() {
                progress[index] = Progress::Begun;
                match self.in_the_way(index, &progress) {
                    // These rows take each other's values. One is deleted, and inserted again after the
                    // others.
                    Some(other) if progress[other] == Progress::Begun => {
                        let change = self.states[other].change;
                        self.planner.push_write(change, WriteOp::Delete { before: change.image });
                        self.planner.there.insert(change.key, false);
                        self.states[other].expected = false;
                    }
                    Some(other) => stack.push(other),
                    None => {
                        self.planner.write(self.states[index].change, self.states[index].expected);
                        progress[index] = Progress::Done;
                        stack.pop();
                    }
                }
            }
        }
    }

    /// Finds a row of the batch that is not written yet and still has a value which the row at `index` needs.
    fn in_the_way(&self, index: usize, progress: &[Progress]) -> Option<usize> {
        let others = self.states[index].holders.iter().filter_map(|holder| self.of_key.get(&holder.key));
        others.copied().find(|&other| {
            let is_there = self.planner.there.get(&self.states[other].change.key) == Some(&true);
            other != index && progress[other] != Progress::Done && is_there
        })
    }
}

/// How far a row has come in the ordering of the writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    Waits,
    /// The row waits for the rows that hold its values.
    Begun,
    Done,
}
