//! The recent changes of one table, and their index.

use std::collections::VecDeque;
use std::sync::Arc;

use hashbrown::HashMap;
use smallvec::SmallVec;

use super::error::ResetReason;
use super::index::{IndexKey, IndexKeys};
use super::layout::TableLayout;
use super::merge::{RESPONSE_CHANGES_MAX, WindowChange};
use super::shape::Shape;
use crate::common::scn::Scn;

/// A client that would have to check more changes than this takes a new snapshot. It limits the time under the lock.
const CANDIDATES_MAX: usize = 20 * RESPONSE_CHANGES_MAX;

/// Changes are numbered from 1 in the order of their commits. The index has only the newest change of each key, and each
/// change links to the previous one of that key. Filing and evicting a change therefore allocate nothing.
#[derive(Debug)]
pub(super) struct RecentChanges {
    /// The table's definition at all positions from the floor on, if it is known.
    pub layout: Option<Arc<TableLayout>>,
    /// The signature of the layout and of all changes.
    pub signature: Option<u64>,
    /// Increases with every reset.
    pub generation: u64,
    /// All changes after this position are present.
    floor: Scn,
    floor_reason: ResetReason,
    changes: VecDeque<FiledChange>,
    /// The number of the oldest change.
    first: u64,
    newest: HashMap<IndexKey, u64>,
    pub bytes: usize,
}

#[derive(Debug)]
struct FiledChange {
    change: WindowChange,
    /// Each of its keys, with the number of the previous change that has the key, or 0.
    links: SmallVec<[(IndexKey, u64); 2]>,
}

/// An estimate of the memory that a change takes in the window.
pub(super) fn change_bytes(change: &WindowChange) -> usize {
    let rows: usize = change.before.iter().chain(&change.after).map(|row| row.bytes()).sum();
    size_of::<FiledChange>() + 32 + rows
}

impl RecentChanges {
    pub fn new(floor: Scn, floor_reason: ResetReason, generation: u64) -> RecentChanges {
        let (changes, newest) = (VecDeque::new(), HashMap::new());
        RecentChanges {
            layout: None,
            signature: None,
            generation,
            floor,
            floor_reason,
            changes,
            first: 1,
            newest,
            bytes: 0,
        }
    }

    /// Forgets the layout and all changes.
    pub fn reset(&mut self, floor: Scn, reason: ResetReason) {
        *self = RecentChanges::new(floor, reason, self.generation + 1);
    }

    pub fn push(&mut self, change: WindowChange, keys: &IndexKeys) {
        let number = self.first + self.changes.len() as u64;
        let links = keys.iter().map(|key| (*key, self.newest.insert(*key, number).unwrap_or(0))).collect();
        self.bytes += change_bytes(&change);
        self.changes.push_back(FiledChange { change, links });
    }

    /// Drops the oldest changes until at least so many bytes are free, or none is left.
    pub fn evict(&mut self, bytes: usize) {
        let keep = self.bytes.saturating_sub(bytes);
        while self.bytes > keep
            && let Some(FiledChange { change, links }) = self.changes.pop_front()
        {
            for (key, _) in links {
                if self.newest.get(&key) == Some(&self.first) {
                    self.newest.remove(&key);
                }
            }
            self.first += 1;
            self.bytes -= change_bytes(&change);
            (self.floor, self.floor_reason) = (self.floor.max(change.scn), ResetReason::Evicted);
        }
        // Otherwise each table that was once the largest would keep that memory.
        if self.changes.capacity() > 4 * self.changes.len() {
            self.changes.shrink_to_fit();
            self.newest.shrink_to_fit();
        }
    }

    pub fn has_layout_of(&self, shape: &Shape) -> bool {
        self.layout.as_ref().is_some_and(|layout| Arc::ptr_eq(layout, &shape.layout))
    }

    /// Checks that the shape can be continued after this position.
    pub fn covers(&self, shape: &Shape, after: Scn) -> Result<(), ResetReason> {
        if after < self.floor {
            return Err(self.floor_reason);
        }
        if self.has_layout_of(shape) { Ok(()) } else { Err(ResetReason::Schema) }
    }

    /// The changes after a position that may concern the shape.
    pub fn candidates(&self, shape: &Shape, after: Scn) -> Result<Vec<WindowChange>, ResetReason> {
        self.covers(shape, after)?;
        let Some(keys) = &shape.keys else {
            let from = self.changes.partition_point(|filed| filed.change.scn <= after);
            if self.changes.len() - from > CANDIDATES_MAX {
                return Err(ResetReason::Backlog);
            }
            return Ok(self.changes.range(from..).map(|filed| filed.change.clone()).collect());
        };
        let mut places = SmallVec::<[usize; 8]>::new();
        for key in keys {
            let mut number = self.newest.get(key).copied().unwrap_or(0);
            while let Some(place) = number.checked_sub(self.first) {
                let filed = &self.changes[place as usize];
                if filed.change.scn <= after {
                    break;
                } else if places.len() == CANDIDATES_MAX {
                    return Err(ResetReason::Backlog);
                }
                places.push(place as usize);
                number = filed.links.iter().find(|(own, _)| own == key).map_or(0, |(_, previous)| *previous);
            }
        }
        places.sort_unstable();
        places.dedup();
        Ok(places.into_iter().map(|place| self.changes[place].change.clone()).collect())
    }
}
