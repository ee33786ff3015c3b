//! Builds the plan of a batch: which changes are written or skipped, which keys the mark names, and which
//! conflicts are recorded.
//!
//! The plan is a pure function of the changes, the rows that exist at the target, and the ledger. This is the
//! ordinary plan, which ignores unique keys other than the primary key.

use std::collections::{HashMap, HashSet};

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use crate::apply::applier::batch::cannot_plan::CannotPlan;
use crate::apply::applier::batch::carried_events::{EventCarrier, RowBeforeBatch, RowToCarry};
use crate::apply::applier::batch::change::{Change, Changes};
use crate::apply::applier::merge::Credit;
use crate::apply::applier::step::{ConflictRecord, LockRow, Overwritten, ReadRow, RowWrite, WriteOp};
use crate::capture::ledger::LedgerView;
use crate::capture::mark::{Carried, Eviction, NamedKeys};
use crate::common::key_hash::{KeyHash, KeyMap, spread};
use crate::common::scn::Scn;
use crate::common::transaction::note::RowNote;
use crate::common::version::Version;
use crate::transport::delivery::Unit;
use crate::transport::filter::decide::{Action, ConflictRule, decide};
use crate::transport::filter::resolver::made_upon;
use crate::transport::filter::verdict::Verdict;

/// Checks that every row of a table with a primary key has its key values. Rows without them would all be
/// folded, locked and decided as one row.
pub(super) fn require_keys(changes: &Changes) -> Result<(), CannotPlan> {
    match changes.all.iter().find(|change| change.key == KeyHash::NONE) {
        Some(change) => {
            let table = &change.delivery.tables[usize::from(change.table)];
            Err(CannotPlan::NoKey(change.scn(), table.name.clone()))
        }
        None => Ok(()),
    }
}

/// Checks that no transform of the deliveries has failed.
pub(super) fn require_transformed(units: &[Unit]) -> Result<(), CannotPlan> {
    let refused = units.iter().find_map(|unit| Some((unit.scn, unit.delivery.refused.clone()?)));
    refused.map_or(Ok(()), |(scn, reason)| Err(CannotPlan::Refused(scn, reason)))
}

/// What to do with a batch.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// In the order in which they are written.
    pub writes: Vec<RowWrite>,
    pub named: Vec<NamedKeys>,
    pub evictions: Vec<Eviction>,
    pub carried: Vec<Carried>,
    /// Rows that are added to `carried` once they have been read back.
    pub to_carry: Vec<RowToCarry>,
    /// The notes of changes that are named, by key and version.
    pub notes: HashMap<(KeyHash, Version), RowNote>,
    /// The notes of the changes that are carried, by key and version.
    pub carried_notes: HashMap<(KeyHash, Version), RowNote>,
    pub credits: Vec<(KeyHash, Option<Credit>)>,
    /// Their `local` is the index into `to_read` until the rows are read.
    pub conflicts: Vec<ConflictRecord>,
    pub to_read: Vec<ReadRow>,
    /// The keys of missing rows that are inserted, each with its version in the ledger.
    pub inserted: Vec<(KeyHash, Option<Version>)>,
    /// Changes that are decided later in their transaction. They are neither written nor named now.
    pub postponed: Vec<Change>,
    /// The keys whose first change in a transaction was a repeat, each with its version.
    pub came_again: KeyMap<Version>,
    /// The key, version and [base](made_upon) of changes.
    pub made_upon: Vec<(KeyHash, Version, Version)>,
    pub applied: u64,
    pub skipped: u64,
    pub adjusted: u64,
    pub in_doubt: u64,
}

impl Plan {
    /// Records a conflict with the row that `local_row` finds.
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

    /// Drops all conflict records except those of evictions.
    pub fn keep_evictions_only(&mut self) {
        self.keep_on_record(|conflict| {
            matches!(conflict.verdict, Verdict::IncomingEvicted | Verdict::LocalEvicted)
        });
    }

    /// Keeps only the conflict records that `stays` accepts, and reads no rows for the others.
    pub fn keep_on_record(&mut self, stays: impl Fn(&mut ConflictRecord) -> bool) {
        let asked = std::mem::take(&mut self.to_read);
        self.conflicts.retain_mut(stays);
        for at in self.conflicts.iter_mut().filter_map(|conflict| conflict.local.as_mut()) {
            self.to_read.push(asked[*at as usize].clone());
            *at = self.to_read.len() as u32 - 1;
        }
    }

    /// Whether there is nothing to write, name or record, so that the target needs no transaction.
    ///
    /// An applied change needs a mark even if it needs no write, like the delete of a missing row. Otherwise
    /// it would be applied again after a crash, and undo a later change that another shard has committed.
    pub fn is_empty(&self) -> bool {
        self.applied == 0
            && self.writes.is_empty()
            && self.named.is_empty()
            && self.evictions.is_empty()
            && self.credits.is_empty()
            && self.conflicts.is_empty()
    }
}

/// Builds a plan, one change at a time.
pub(super) struct Planner<'a, L: LedgerView + ?Sized> {
    pub rule: ConflictRule,
    pub ledger: &'a L,
    /// Which rows exist after the writes that are planned so far. A key that is not listed is assumed to be
    /// as at the source.
    pub there: KeyMap<bool>,
    /// Versions that the planned changes give to keys.
    pub versions: KeyMap<Version>,
    pub carrier: EventCarrier,
    /// The keys that already had the version of their change before the batch.
    repeated: KeyMap<()>,
    /// The keys for which a change replaces a version that it was not based on.
    unseen: KeyMap<()>,
    /// Which rows existed before any write was planned. This is empty if nothing is carried.
    was_there: KeyMap<bool>,
    /// Incoming evictions of rows that exist at the target, with the versions of those rows.
    evictions: Vec<(Change, Option<Version>)>,
    pub plan: Plan,
}

impl<'a, L: LedgerView + ?Sized> Planner<'a, L> {
    pub fn new(
        rule: ConflictRule,
        ledger: &'a L,
        there: KeyMap<bool>,
        carrier: EventCarrier,
    ) -> Planner<'a, L> {
        let carrier = EventCarrier { gap_end: carrier.gap_end.max(ledger.gap_end()), ..carrier };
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

    /// Decides a change against the version of its own key. Returns true if it wins.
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
                // This is checked even without a conflict, because a row's second change in a transaction
                // does not show what the first one replaced.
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

    /// Whether a change whose version the key already has belongs to a transaction that was applied before,
    /// and must not be written again.
    ///
    /// The parts of a large transaction cannot be folded, so each intermediate state would be logged, and
    /// other sites would take it for a new change. After a gap in capture, the row may also have been written
    /// again without getting a new version.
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

    /// Whether the change deletes a missing row whose key the batch has not touched. If the key has this
    /// version already, naming it again would send it to the other sites. They would send it back, because
    /// evictions go to every site.
    fn is_gone_already(&self, change: &Change) -> bool {
        let untouched = !self.versions.contains_key(&change.key);
        !change.present && untouched && self.there.get(&change.key) == Some(&false)
    }

    /// Records the rows that are deleted because another site evicted them. Each is recorded with the row of
    /// the batch that now has its unique value, if there is one. If that row arrived earlier, the evicted row
    /// was deleted then.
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

    /// Takes winning changes out of the plan, so that they are decided and recorded later. All changes of a
    /// row must be postponed together, because only the first one shows its conflict.
    pub fn postpone(&mut self, changes: &[&Change]) {
        let postponed: HashSet<(KeyHash, Scn)> =
            changes.iter().map(|change| (change.key, change.scn())).collect();
        self.plan.keep_on_record(|conflict| !postponed.contains(&(conflict.key, conflict.scn)));
        self.evictions.retain(|(change, _)| !postponed.contains(&(change.key, change.scn())));
        self.plan.postponed.extend(changes.iter().copied().cloned());
    }

    /// Plans the write that gives the row the state after this change. `expected` says whether the row
    /// existed at the source before the changes that this write covers.
    pub fn write(&mut self, change: &Change, expected: bool) {
        let there = self.there.insert(change.key, change.present).unwrap_or(expected);
        self.write_over(change, there, expected);
    }

    /// Like [`Planner::write`], for a row whose presence is known and that no later write depends on.
    fn write_over(&mut self, change: &Change, there: bool, expected: bool) {
        if there != expected {
            self.plan.adjusted += 1;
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
                named.push(NamedKeys { version: change.version(), keys: Vec::new() });
                named.len() - 1
            });
            named[place].keys.push(change.key);
            let before = RowBeforeBatch {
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

/// Plans a batch without regard to unique keys. If one is violated, the target reports a duplicate key, and
/// the batch is [planned again](super::unique_plan). Rows whose keys are not in `there` are assumed to be as at
/// the source.
pub(super) fn plan<L: LedgerView + ?Sized>(
    changes: &Changes,
    rule: ConflictRule,
    names: bool,
    there: KeyMap<bool>,
    ledger: &L,
    carrier: EventCarrier,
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
    // Changes that may be repeats are always folded. Each intermediate state would be logged, and other sites
    // would take it for a new change and send it back, for ever.
    let repeated = std::mem::take(&mut planner.repeated);
    // Without a conflict rule, the target moves the values of its own extra columns along with a row whose
    // key changes.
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
    /// The row existed at the source before the first of the changes.
    expected: bool,
    /// The index of the last change.
    last: usize,
    /// The index of the last change after which the row exists.
    last_present: Option<usize>,
}

/// Returns one entry for each key, in the order of their first changes.
fn fold(changes: &[&Change]) -> Vec<Folded> {
    // The table stores only indexes and not keys, so that it stays in the processor's cache.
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

/// Writes only the last state of each key. Writes of one kind are grouped, so that many rows fit into one
/// statement, and sorted by primary key, so that neighbouring rows are written together.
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
    // Each transaction's rows are mostly in order already, and the stable sort merges such runs quickly.
    order.sort();
    planner.plan.writes.reserve(order.len());
    for (.., place) in order {
        let Folded { expected, last, last_present } = keys[place];
        let change = folded[last];
        match planner.there.get(&change.key) {
            // The row was inserted and deleted in this batch, and the target was not asked whether it has
            // one. If it does, that row must be deleted too. Trying the insert shows that.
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
