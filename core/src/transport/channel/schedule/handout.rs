//! The part of the scheduler that cuts pending transactions into windows and units, and hands each group of
//! units to a shard once its keys allow that.

use std::collections::hash_map::Entry;
use std::sync::Arc;

use super::by_table::TableSpread;
use super::{Large, Pending, Pushed, Scheduler, ShardId, ShardUnits};
use crate::common::key_hash::{KeyHash, KeyMap};
use crate::common::scn::Scn;
use crate::common::tables::TableFilter;
use crate::common::time::Micros;
use crate::common::transaction::names_chosen_table;
use crate::common::transaction::{Body, Ddl, DdlKind, RowStamp, Rows};
use crate::transport::channel::groups::join;
use crate::transport::channel::key_uses::{KeyUse, KeyUseCounts, for_each_use};
use crate::transport::delivery::Consistency;
use crate::transport::delivery::Delivery;
use crate::transport::delivery::Unit;
use crate::transport::filter::idempotency::is_applied;

/// This many waiting groups indicate a few hot rows that are changed all the time.
const HOT_GROUPS_MIN: usize = 64;

/// Collects units by shard; at most one assignment a shard.
#[derive(Default)]
pub(super) struct Handout {
    pub(super) assignments: Vec<ShardUnits>,
}

impl Handout {
    fn give(&mut self, shard: ShardId, units: impl IntoIterator<Item = Unit>) {
        match self.assignments.iter_mut().find(|assignment| assignment.shard == shard) {
            Some(assignment) => assignment.units.extend(units),
            None => self.assignments.push(ShardUnits { shard, units: units.into_iter().collect() }),
        }
    }
}

impl Scheduler {
    /// Whether the unit was applied before the last recovery, or has arrived before under another SCN.
    pub fn was_applied(&self, scn: Scn) -> bool {
        is_applied(&self.recovered, scn) || self.repeats.contains(scn)
    }

    /// Whether the rows of a transaction are scheduled one by one.
    ///
    /// They are not if it changed one row several times. A reader of the target's binlog would then find
    /// several states with one version, and could not tell the later ones from repeats. But if some rows were
    /// already applied singly, the others are too.
    pub(super) fn splits(&self, rows: &Rows, scn: Scn) -> bool {
        self.config.consistency == Consistency::Row
            && (!rows.rows.iter().any(RowStamp::overwrites_own_change)
                || rows.rows.iter().any(|stamp| self.was_applied(stamp.scn(scn))))
    }

    pub(super) fn pass(&mut self, scn: Scn, time: Micros, bytes: u64) {
        self.tracker.passed(scn, time);
        self.freed_bytes += bytes;
    }

    pub(super) fn push_part(&mut self, delivery: &Arc<Delivery>, bytes: u64) -> Pushed {
        let header = &delivery.transaction.header;
        let (scn, time) = (header.scn, header.commit_time);
        let Some(part) = delivery.transaction.rows().and_then(|rows| rows.part) else {
            return Pushed::Broken;
        };
        let mut large = match self.large {
            None if part.index == 0 => {
                let fresh = !self.was_applied(scn.transaction());
                let sequence = fresh.then(|| self.tracker.pulled(scn.transaction(), time, 1, 0));
                Large { scn: scn.transaction(), next: 0, sequence }
            }
            Some(large) if large.scn == scn.transaction() && large.next == part.index => large,
            _ => return Pushed::Broken,
        };
        match large.sequence {
            Some(sequence) => self.pending.push_back(Pending::Part(delivery.clone(), sequence, bytes)),
            None if part.last => self.pass(scn.transaction(), time, bytes),
            None => self.freed_bytes += bytes,
        }
        large.next += 1;
        self.large = (!part.last).then_some(large);
        self.took(&delivery.transaction);
        Pushed::Taken
    }

    /// Takes whole transactions from the head of what is pending, up to the window's limits.
    pub(super) fn cut_window(&mut self) -> Vec<Unit> {
        let mut units = Vec::new();
        let (mut rows, mut bytes) = (0, 0);
        let limit = self.too_far();
        while units.len() < self.config.window_units_max
            && rows < self.config.window_rows_max
            && bytes < self.config.window_bytes_max
            && self.throttle.is_open()
        {
            let (delivery, sequence) = match self.pending.front() {
                Some(Pending::Whole(delivery, sequence)) if *sequence < limit => {
                    (delivery.clone(), *sequence)
                }
                _ => break,
            };
            self.pending.pop_front();
            let count = delivery.transaction.rows().map_or(0, |rows| rows.rows.len());
            self.throttle.spend(count, delivery.transaction.raw.len());
            rows += count;
            bytes += delivery.transaction.raw.len();
            self.cut_units(&delivery, sequence, &mut units);
        }
        units
    }

    fn cut_units(&mut self, delivery: &Arc<Delivery>, sequence: u64, units: &mut Vec<Unit>) {
        let scn = delivery.transaction.header.scn;
        let rows = delivery.transaction.rows().expect("statements and heartbeats are no units");
        let stamps = &rows.rows;
        if !self.splits(rows, scn) {
            let rows = 0..stamps.len() as u32;
            units.push(Unit::new(delivery.clone(), rows, scn, sequence));
            return;
        }
        for (index, stamp) in stamps.iter().enumerate() {
            let sequence = sequence + index as u64;
            let scn = stamp.scn(scn);
            if self.was_applied(scn) {
                self.freed_bytes += self.tracker.applied(sequence);
            } else {
                let rows = index as u32..index as u32 + 1;
                units.push(Unit::new(delivery.clone(), rows, scn, sequence));
            }
        }
    }

    pub(super) fn schedule(&mut self, window: Vec<Unit>, out: &mut Handout) {
        if window.is_empty() {
            return;
        }
        // A few changes that nothing follows are cheaper in one batch, whatever their tables.
        let is_backlog = !self.pending.is_empty();
        let shards = if self.has_one_queue() { 1 } else { self.config.shards };
        let spread =
            if is_backlog { TableSpread::of(&window, self.config.many_tables, shards) } else { None };
        if is_backlog {
            self.is_spread = spread.is_some();
        }
        if self.has_one_queue() {
            for unit in &window {
                self.in_flight.give(ShardId(0), unit.sequence, unit.rows.len());
            }
            out.give(ShardId(0), window);
            return;
        }
        // The whole window goes to the least busy shard if its keys allow that. Batches are then large, marks
        // have few runs, and neighbouring rows of a table are not written by competing sessions.
        let free = self.in_flight.least_busy();
        // The exception is a backlog that is spread over many tables.
        if let Some(shards) = spread.and_then(|spread| spread.divide(&window)) {
            for (unit, shard) in window.into_iter().zip(shards) {
                self.hand_out_or_wait(shard, [unit], out);
            }
            return;
        }
        // Most windows share no key with another shard, and need not be split into groups.
        if self.place(&window, free, &self.waiting_keys) == Some(free) {
            self.hand_out(free, window, out);
            return;
        }
        for group in join(window) {
            self.hand_out_or_wait(free, group, out);
        }
    }

    /// Hands a group out where its keys allow it, to `free` if it has the choice; else the group waits.
    fn hand_out_or_wait(
        &mut self,
        free: ShardId,
        group: impl AsRef<[Unit]> + IntoIterator<Item = Unit>,
        out: &mut Handout,
    ) {
        let units = group.as_ref();
        match self.place(units, free, &self.waiting_keys) {
            Some(shard) => self.hand_out(shard, group, out),
            None => {
                for unit in units {
                    for_each_use(unit, |key, of| self.waiting_keys.entry(key).or_default().add(of));
                }
                self.waiting.push_back(group.into_iter().collect());
            }
        }
    }

    /// The shard that may take the group now, which is `free` unless its keys require another. Returns `None`
    /// if the group must wait, because its predecessors are in flight in several shards, or because an older
    /// group has `claimed` one of its keys.
    fn place(&self, group: &[Unit], free: ShardId, claimed: &KeyMap<KeyUseCounts>) -> Option<ShardId> {
        let mut shard = None;
        let mut only = |there: ShardId| *shard.get_or_insert(there) == there;
        let mut may_go = |key, of| {
            if claimed.get(&key).is_some_and(|uses| uses.conflict(of)) {
                return false;
            }
            let behind_rows = self.in_flight.rows(key, of);
            let behind_children = (of == KeyUse::Changes).then(|| self.in_flight.children(key));
            behind_rows.into_iter().chain(behind_children.into_iter().flatten()).all(&mut only)
        };
        let all_may = group.iter().all(|unit| {
            let mut may = true;
            for_each_use(unit, |key, of| may = may && may_go(key, of));
            may
        });
        all_may.then(|| shard.unwrap_or(free))
    }

    fn hand_out(
        &mut self,
        shard: ShardId,
        group: impl AsRef<[Unit]> + IntoIterator<Item = Unit>,
        out: &mut Handout,
    ) {
        for unit in group.as_ref() {
            let number = self.in_flight.give(shard, unit.sequence, unit.rows.len());
            for_each_use(unit, |key, of| self.in_flight.note(key, of, shard, number));
        }
        self.in_flight.tidy();
        out.give(shard, group);
    }

    pub(super) fn hand_out_waiting(&mut self, out: &mut Handout) {
        if !std::mem::take(&mut self.look_again) {
            return;
        }
        let mut claimed: KeyMap<KeyUseCounts> = KeyMap::default();
        let free = self.in_flight.least_busy();
        let is_tangled = self.waiting.len() >= HOT_GROUPS_MIN && !self.is_spread;
        self.hot_rows_shard.take_if(|_| !is_tangled);
        for group in std::mem::take(&mut self.waiting) {
            let placed = self.place(&group, self.hot_rows_shard.unwrap_or(free), &claimed);
            match placed.filter(|shard| !is_tangled || shard == self.hot_rows_shard.get_or_insert(*shard)) {
                Some(shard) => {
                    group.iter().for_each(|unit| for_each_use(unit, |key, of| self.wants_no_more(key, of)));
                    self.hand_out(shard, group, out);
                }
                None => {
                    for unit in &group {
                        for_each_use(unit, |key, of| claimed.entry(key).or_default().add(of));
                    }
                    self.waiting.push_back(group);
                }
            }
        }
        self.hot_rows_shard.take_if(|_| self.waiting.is_empty());
    }

    /// Removes one use of a key by a group that no longer waits.
    fn wants_no_more(&mut self, key: KeyHash, of: KeyUse) {
        if let Entry::Occupied(mut uses) = self.waiting_keys.entry(key) {
            uses.get_mut().take(of);
            if uses.get().is_none() {
                uses.remove();
            }
        }
    }

    /// Whether a group that waits may go now that a shard is done with the unit.
    pub(super) fn frees_a_waiting_group(&self, unit: &Unit) -> bool {
        let mut frees = false;
        for_each_use(unit, |key, of| {
            let is_wanted = || self.waiting_keys.contains_key(&key);
            frees = frees || (is_wanted() && self.in_flight.is_freed(key, of));
        });
        frees
    }

    /// Whether no large transaction is with a shard, or `head` is its next part.
    pub(super) fn may_follow_large(&self, head: &Pending) -> bool {
        let same = match (head, self.alone) {
            (Pending::Part(_, sequence, _), Some(alone)) => *sequence == alone,
            _ => false,
        };
        self.alone.is_none() || same || self.nothing_in_flight()
    }

    pub(super) fn hand_out_part(&mut self, out: &mut Handout) {
        let Some(Pending::Part(delivery, sequence, bytes)) = self.pending.pop_front() else {
            unreachable!("called with a part at the head")
        };
        self.alone = Some(sequence);
        self.part_bytes.push_back(bytes);
        let rows = 0..delivery.transaction.rows().map_or(0, |rows| rows.rows.len() as u32);
        let scn = delivery.transaction.header.scn.transaction();
        self.throttle.spend(rows.len(), delivery.transaction.raw.len());
        self.in_flight.give(ShardId(0), sequence, rows.len());
        out.give(ShardId(0), vec![Unit::new(delivery, rows, scn, sequence)]);
    }

    pub(super) fn hand_out_chunk(&mut self, out: &mut Handout) {
        let Some(Pending::Chunk(chunk)) = self.pending.pop_front() else {
            unreachable!("called with a chunk at the head")
        };
        self.alone = None;
        self.throttle.spend(chunk.rows.len(), chunk.delivery.transaction.raw.len());
        self.schedule(vec![chunk], out);
    }

    /// Skips the statement at the head, or stops at it.
    pub(super) fn pass_statement(&mut self) {
        let Some(Pending::Statement(delivery, sequence)) = self.pending.front() else {
            unreachable!("called with a statement at the head")
        };
        if let Body::Ddl(ddl) = &delivery.transaction.header.body
            && self.must_stop(ddl)
        {
            self.stopped = true;
            return;
        }
        self.freed_bytes += self.tracker.applied(*sequence);
        self.pending.pop_front();
    }

    /// Skips the statement at which the direction has stopped, because it has no effect at the target or an
    /// operator said so.
    pub fn skip_statement(&mut self) {
        if std::mem::take(&mut self.stopped)
            && let Some(Pending::Statement(_, sequence)) = self.pending.pop_front()
        {
            self.freed_bytes += self.tracker.applied(sequence);
        }
    }

    /// A destructive statement stops the direction if it names a replicated table, or no table that was
    /// recognized, because continuing could hide a loss of data. The source's server may store names in lower
    /// case.
    fn must_stop(&self, ddl: &Ddl) -> bool {
        let replicated = |tables: &TableFilter| names_chosen_table(ddl, tables);
        let tables = &self.config.tables;
        ddl.kind == DdlKind::Destructive && (replicated(tables) || replicated(&tables.in_lower_case()))
    }
}
