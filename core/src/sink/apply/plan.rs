//! The plan: what of a batch is written, named, skipped and recorded. Pure: the changes, which
//! rows are there, and the ledger go in.

use std::collections::{HashMap, HashSet};

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use crate::delivery::Unit;
use crate::filter::decide::{Action, ConflictRule, decide};
use crate::filter::referee::made_upon;
use crate::filter::verdict::Verdict;
use crate::key_hash::{KeyHash, KeyMap, spread};
use crate::ledger::LedgerView;
use crate::mark::{Carried, Eviction, Named};
use crate::scn::Scn;
use crate::sink::apply::cannot_plan::CannotPlan;
use crate::sink::apply::carry::{Before, Carrier, RowToCarry};
use crate::sink::apply::change::{Change, Changes};
use crate::sink::merge::Credit;
use crate::sink::step::{ConflictRecord, LockRow, Overwritten, ReadRow, RowWrite, WriteOp};
use crate::transaction::note::RowNote;
use crate::version::Version;

/// Every row of a table with a key must have its values: rows without them are all alike to what folds, locks and decides.
pub(super) fn require_keys(changes: &Changes) -> Result<(), CannotPlan> {
    match changes.all.iter().find(|change| change.key == KeyHash::NONE) {
        Some(change) => {
            let table = &change.delivery.tables[usize::from(change.table)];
            Err(CannotPlan::NoKey(change.scn(), table.name.clone()))
        }
        None => Ok(()),
    }
}

/// No transform of the deliveries may have failed.
pub(super) fn require_transformed(units: &[Unit]) -> Result<(), CannotPlan> {
    let refused = units.iter().find_map(|unit| Some((unit.scn, unit.delivery.refused.clone()?)));
    refused.map_or(Ok(()), |(scn, reason)| Err(CannotPlan::Refused(scn, reason)))
}

/// What to do with a batch.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// In the order in which they are written.
    pub writes: Vec<RowWrite>,
    pub named: Vec<Named>,
    pub evictions: Vec<Eviction>,
    pub carried: Vec<Carried>,
    /// These join them once they are read.
    pub to_carry: Vec<RowToCarry>,
    /// The notes of changes that are named, by key and version.
    pub notes: HashMap<(KeyHash, Version), RowNote>,
    /// The same for those that are carried.
    pub carried_notes: HashMap<(KeyHash, Version), RowNote>,
    pub credits: Vec<(KeyHash, Option<Credit>)>,
    /// Their `local` is the index into `to_read` until the rows are read.
    pub conflicts: Vec<ConflictRecord>,
    pub to_read: Vec<ReadRow>,
    /// Keys that were not there and get a row, with the ledger's versions of them.
    pub inserted: Vec<(KeyHash, Option<Version>)>,
    /// Changes of rows that the rest of their transaction decides about: neither written nor named.
    pub postponed: Vec<Change>,
    /// Keys of which the first change in a transaction was a repeat, with its version.
    pub came_again: KeyMap<Version>,
    /// Key and version of a change, and what it was [made upon](made_upon).
    pub made_upon: Vec<(KeyHash, Version, Version)>,
    pub applied: u64,
    pub skipped: u64,
    pub mended: u64,
    pub in_doubt: u64,
}

impl Plan {
    /// Notes a conflict with the row that `local_row` finds.
    pub fn record(&mut self, change: &Change, verdict: Verdict, local: Option<Version>, local_row: LockRow) {
        self.conflicts.push(ConflictRecord {
            delivery: change.delivery.clone(),
            table: change.table,
            scn: change.scn(),
            key: change.key,
            image: change.image,
            incoming: change.present.then_some(change.image),
            local: Some(self.to_read.len() as u32),
            incoming_version: change.version(),
            base: change.base(),
            local_version: local,
            verdict,
            merged: None,
        });
        self.to_read.push(ReadRow { row: local_row, before: None, only_changed: false });
    }

    /// Leaves on record only the rows that were evicted.
    pub fn keep_evictions_only(&mut self) {
        self.keep_on_record(|conflict| {
            matches!(conflict.verdict, Verdict::IncomingEvicted | Verdict::LocalEvicted)
        });
    }

    /// Leaves only these conflicts on record, and reads no rows for the others.
    pub fn keep_on_record(&mut self, stays: impl Fn(&mut ConflictRecord) -> bool) {
        let asked = std::mem::take(&mut self.to_read);
        self.conflicts.retain_mut(stays);
        for at in self.conflicts.iter_mut().filter_map(|conflict| conflict.local.as_mut()) {
            self.to_read.push(asked[*at as usize].clone());
            *at = self.to_read.len() as u32 - 1;
        }
    }

    /// Nothing to write, to name or to record: the target need not hear of the batch.
    ///
    /// A change that counts is claimed by a mark even if it needs no write, as the delete of a row that is missing. It would
    /// come again after a crash, and undo what another shard has applied and claimed behind it.
    pub fn is_empty(&self) -> bool {
        self.applied == 0
            && self.writes.is_empty()
            && self.named.is_empty()
            && self.evictions.is_empty()
            && self.credits.is_empty()
            && self.conflicts.is_empty()
    }
}

/// Grows a plan, change by change.
pub(super) struct Planner<'a, L: LedgerView + ?Sized> {
    pub rule: ConflictRule,
    pub ledger: &'a L,
    /// Which rows are there, as the planned writes leave them. A key that is not in it is taken to be
    /// as the source had it.
    pub there: KeyMap<bool>,
    /// Versions that the planned changes give to keys.
    pub versions: KeyMap<Version>,
    pub carrier: Carrier,
    /// Keys that had the version of a change before the batch.
    repeated: KeyMap<()>,
    /// Keys of which a change replaces a version that it was not made upon.
    unseen: KeyMap<()>,
    /// Which rows were there, before any write was planned; empty where nothing is carried.
    was_there: KeyMap<bool>,
    /// Evictions of rows that are here, with the versions that these have.
    evictions: Vec<(Change, Option<Version>)>,
    pub plan: Plan,
}

impl<'a, L: LedgerView + ?Sized> Planner<'a, L> {
    pub fn new(rule: ConflictRule, ledger: &'a L, there: KeyMap<bool>, carrier: Carrier) -> Planner<'a, L> {
        let carrier = Carrier { gap_end: carrier.gap_end.max(ledger.gap_end()), ..carrier };
        let was_there = if carrier.passes_on { there.clone() } else { KeyMap::default() };
        let (versions, repeated, unseen, plan) = Default::default();
        Planner {
            rule,
            ledger,
            there,
            versions,
            carrier,
            repeated,
            unseen,
            was_there,
            evictions: Vec::new(),
            plan,
        }
    }

    /// The newest version of the key, the planned changes included.
    pub fn version_of(&self, key: KeyHash) -> Option<Version> {
        self.versions.get(&key).copied().or_else(|| self.ledger.newest(&key))
    }

    /// Decides a change against its own key. True: it wins.
    pub fn wins(&mut self, change: &Change) -> Result<bool, CannotPlan> {
        if self.rule == ConflictRule::None {
            self.plan.applied += change.counted();
            return Ok(true);
        }
        let local = self.version_of(change.key);
        if local == Some(change.version()) && (self.comes_again(change) || self.is_gone_already(change)) {
            self.plan.skipped += change.counted();
            return Ok(false);
        }
        let decision = decide(self.rule, change.version(), change.base(), local, self.ledger.horizon());
        if let Some(base) = made_upon(change.version(), change.base(), local) {
            self.plan.made_upon.push((change.key, change.version(), base));
        }
        if let Some(verdict) = decision.conflict {
            self.plan.record(change, verdict, local, change.row_by_primary_key());
            if let Some(asked) = self.plan.to_read.last_mut().filter(|_| verdict == Verdict::IncomingWon) {
                asked.before = change.made_upon();
            }
        }
        match decision.action {
            Action::Apply => {
                let before = self.versions.insert(change.key, change.version());
                if before.is_none() && local == Some(change.version()) {
                    self.repeated.insert(change.key, ());
                }
                // Not only in a conflict: a change that goes on with its transaction does not show what that has met.
                if local.is_some() && local != change.base() && local != Some(change.version()) {
                    self.unseen.insert(change.key, ());
                }
                self.plan.applied += change.counted();
                if change.evicts() && self.there.get(&change.key) != Some(&false) {
                    self.evictions.push((change.clone(), local));
                }
                Ok(true)
            }
            Action::Skip => {
                self.plan.skipped += change.counted();
                Ok(false)
            }
            Action::RefuseTooOld => Err(CannotPlan::TooOld(change.scn(), change.table().name.clone())),
        }
    }

    /// Of a change whose key has its version already: whether its transaction has come before, where it would do harm to write
    /// that again. The parts of a large one cannot be folded, and each state on the way to the last would leave an event that
    /// others take for news. And the row may have been written since in a gap, which left it that version.
    fn comes_again(&mut self, change: &Change) -> bool {
        let is_large = change.delivery.transaction.rows().is_some_and(|rows| rows.part.is_some());
        if !is_large && self.ledger.gap_end().is_none() {
            return false;
        }
        if change.base() != Some(change.version()) && !self.versions.contains_key(&change.key) {
            self.plan.came_again.insert(change.key, change.version());
        }
        let repeat =
            self.plan.came_again.get(&change.key).copied().or_else(|| self.ledger.came_again(&change.key));
        repeat == Some(change.version())
    }

    /// Whether the change takes away a row that is not there, and its batch has not touched the key. With a
    /// version that the key has already it says nothing; named once more, it would go on to others who
    /// pass it back: evictions go to everyone.
    fn is_gone_already(&self, change: &Change) -> bool {
        let untouched = !self.versions.contains_key(&change.key);
        !change.present && untouched && self.there.get(&change.key) == Some(&false)
    }

    /// Notes the rows that go because another site evicted them, each with the row of the batch that has its unique value
    /// now, if that comes along. Where it came before, the row went then.
    pub fn record_evictions(&mut self, changes: &Changes) {
        let evictions = std::mem::take(&mut self.evictions);
        if evictions.is_empty() {
            return;
        }
        let present = changes.all.iter().filter(|change| change.present);
        let takers: KeyMap<&Change> =
            present.flat_map(|change| change.unique_after().map(move |value| (value, change))).collect();
        for (eviction, local) in &evictions {
            let taker = eviction.unique_before().find_map(|value| takers.get(&value).copied());
            let by = taker.filter(|taker| taker.key != eviction.key).unwrap_or(eviction);
            self.plan.record(by, Verdict::LocalEvicted, *local, eviction.row_by_primary_key());
        }
    }

    /// Takes changes that won out of the plan: they are decided again later, and recorded then. Of a row all have to go, as only
    /// the first shows what it has met.
    pub fn postpone(&mut self, changes: &[&Change]) {
        let postponed: HashSet<(KeyHash, Scn)> =
            changes.iter().map(|change| (change.key, change.scn())).collect();
        self.plan.keep_on_record(|conflict| !postponed.contains(&(conflict.key, conflict.scn)));
        self.evictions.retain(|(change, _)| !postponed.contains(&(change.key, change.scn())));
        self.plan.postponed.extend(changes.iter().copied().cloned());
    }

    /// Plans the write that brings the row to where the change has it. `expected`: the row was there
    /// at the source before what this write stands for.
    pub fn write(&mut self, change: &Change, expected: bool) {
        let there = self.there.insert(change.key, change.present).unwrap_or(expected);
        self.write_over(change, there, expected);
    }

    /// The same of a row of which it is known whether it is `there`, and that no later write asks after.
    fn write_over(&mut self, change: &Change, there: bool, expected: bool) {
        if there != expected {
            self.plan.mended += 1;
        }
        let op = match (there, change.present) {
            (true, true) => WriteOp::Update { before: change.find_by(), after: change.image },
            (false, true) => {
                if self.rule != ConflictRule::None {
                    self.plan.inserted.push((change.key, self.ledger.newest(&change.key)));
                }
                WriteOp::Insert { after: change.image }
            }
            (true, false) => WriteOp::Delete { before: change.image },
            (false, false) => return,
        };
        self.push_write(change, op);
    }

    pub fn push_write(&mut self, change: &Change, op: WriteOp) {
        let replaces =
            if self.unseen.contains_key(&change.key) { Overwritten::Unseen } else { Overwritten::Seen };
        self.plan.writes.push(RowWrite {
            delivery: change.delivery.clone(),
            row: change.row,
            table: change.table,
            op,
            key: change.key,
            version: change.version(),
            replaces,
        });
    }

    /// Names the keys of the winners, each with its last version, and carries those that need it.
    ///
    /// # Errors
    /// See [`CannotPlan::Unreadable`].
    pub fn name(&mut self, winners: &[&Change]) -> Result<(), CannotPlan> {
        let mut last: KeyMap<usize> = KeyMap::default();
        let mut again: KeyMap<()> = KeyMap::default();
        for (index, change) in winners.iter().enumerate() {
            if last.insert(change.key, index).is_some() {
                again.insert(change.key, ());
            }
        }
        let mut places: HashMap<Version, usize> = HashMap::new();
        for (index, change) in winners.iter().enumerate() {
            if last[&change.key] != index {
                continue;
            }
            let named = &mut self.plan.named;
            let place = *places.entry(change.version()).or_insert_with(|| {
                named.push(Named { version: change.version(), keys: Vec::new() });
                named.len() - 1
            });
            named[place].keys.push(change.key);
            let before = Before {
                there: self.was_there.get(&change.key).copied().unwrap_or(change.expected),
                version: self.ledger.newest(&change.key),
                changed_again: again.contains_key(&change.key),
            };
            let carried = self.carrier.carry(change, before)?;
            if carried.is_some() && change.present && self.carrier.is_renamed {
                self.plan.to_carry.push(RowToCarry::of(change, change.version()));
            } else {
                self.plan.carried.extend(carried);
            }
        }
        Ok(())
    }
}

/// Plans a batch without regard to unique keys: where one is in the way, the target says so, and the
/// batch is planned again with care. `there` may leave out keys; their rows are then taken to be
/// where the source had them.
pub(super) fn plan<L: LedgerView + ?Sized>(
    changes: &Changes,
    rule: ConflictRule,
    names: bool,
    there: KeyMap<bool>,
    ledger: &L,
    carrier: Carrier,
) -> Result<Plan, CannotPlan> {
    let mut planner = Planner::new(rule, ledger, there, carrier);
    let mut winners: Vec<&Change> = Vec::with_capacity(changes.all.len());
    for change in &changes.all {
        if planner.wins(change)? {
            winners.push(change);
        }
    }
    planner.record_evictions(changes);
    if names {
        planner.name(&winners)?;
    }
    // Of what may have come before only the end counts: each state on the way there would leave an event, which others
    // took for news and sent back, for ever.
    let repeated = std::mem::take(&mut planner.repeated);
    // Without a rule the target takes its own values along with a row that moves.
    let tangled =
        if rule == ConflictRule::None { changes.keys_of_tangled_moves() } else { KeyMap::default() };
    let folds = |change: &&Change| {
        changes.foldable[change.table_number as usize] && !tangled.contains_key(&change.key)
            || !repeated.is_empty() && repeated.contains_key(&change.key)
    };
    let (folded, in_order): (Vec<&Change>, Vec<&Change>) = winners.into_iter().partition(folds);
    write_folded(&mut planner, &folded);
    in_order.into_iter().for_each(|change| planner.write(change, change.expected));
    Ok(planner.plan)
}

/// The changes of one key, folded.
struct Folded {
    /// The row was there at the source before the first of them.
    expected: bool,
    /// Index of the last of them.
    last: usize,
    /// Index of the last one that leaves a row.
    last_present: Option<usize>,
}

/// One for each key, in the order in which they come.
fn fold(changes: &[&Change]) -> Vec<Folded> {
    // Without the keys themselves, which are at hand: a small table stays in the processor's cache.
    let mut places: HashTable<u32> = HashTable::with_capacity(changes.len());
    let mut keys: Vec<Folded> = Vec::with_capacity(changes.len());
    for (index, change) in changes.iter().enumerate() {
        let key_at = |keys: &[Folded], place: u32| changes[keys[place as usize].last].key;
        let is_same = |place: &u32| key_at(&keys, *place) == change.key;
        let place = match places.entry(spread(change.key), is_same, |place| spread(key_at(&keys, *place))) {
            Entry::Occupied(place) => *place.get(),
            Entry::Vacant(free) => {
                let place = *free.insert(keys.len() as u32).get();
                keys.push(Folded { expected: change.expected, last: index, last_present: None });
                place
            }
        };
        let key = &mut keys[place as usize];
        key.last = index;
        if change.present {
            key.last_present = Some(index);
        }
    }
    keys
}

/// Writes the last state of each key only, like next to like, so that many rows go in one statement; and in the order
/// of the table, so that neighbours are found together.
fn write_folded<L: LedgerView + ?Sized>(planner: &mut Planner<'_, L>, folded: &[&Change]) {
    let keys = fold(folded);
    let mut order: Vec<(u32, u8, u64, usize)> = Vec::with_capacity(keys.len());
    for (place, key) in keys.iter().enumerate() {
        let change = folded[key.last];
        let there = *planner.there.get(&change.key).unwrap_or(&key.expected);
        let rank = match (there, change.present) {
            (true, false) => 0,
            (true, true) => 1,
            (false, true) => 2,
            (false, false) => 3,
        };
        order.push((change.table_number, rank, change.place(), place));
    }
    // Each transaction's rows mostly come in order: this kind of sort merges them.
    order.sort();
    planner.plan.writes.reserve(order.len());
    for (.., place) in order {
        let Folded { expected, last, last_present } = keys[place];
        let change = folded[last];
        match planner.there.get(&change.key) {
            // A row that came and went, and nobody looked whether one is there: only trying tells. If
            // there is one, it has to go as well.
            None if !change.present && !expected => {
                last_present.into_iter().for_each(|present| planner.write(folded[present], expected));
                planner.write(change, true);
            }
            there => {
                let there = *there.unwrap_or(&expected);
                planner.write_over(change, there, expected);
            }
        }
    }
}
