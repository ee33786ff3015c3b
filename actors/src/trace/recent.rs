//! A bounded map from SCNs to the tracing state of sampled transactions. It keeps only the newest entries,
//! because some transactions never complete.

use std::collections::{HashMap, VecDeque};

use weft_core::common::scn::Scn;

/// The most entries that are kept.
const MAX: usize = 4096;

/// A value for each recent transaction.
pub(super) struct Recent<T> {
    all: HashMap<Scn, T>,
    /// The keys in insertion order. It may include keys that were removed.
    order: VecDeque<Scn>,
}

impl<T> Default for Recent<T> {
    fn default() -> Recent<T> {
        Recent { all: HashMap::new(), order: VecDeque::new() }
    }
}

impl<T> Recent<T> {
    pub fn put(&mut self, scn: Scn, value: T) {
        if self.all.insert(scn, value).is_none() {
            self.order.push_back(scn);
        }
        while self.order.len() > MAX {
            self.order.pop_front().and_then(|oldest| self.all.remove(&oldest));
        }
    }

    pub fn get(&self, scn: Scn) -> Option<&T> {
        self.all.get(&scn)
    }

    pub fn get_mut(&mut self, scn: Scn) -> Option<&mut T> {
        self.all.get_mut(&scn)
    }

    pub fn remove(&mut self, scn: Scn) -> Option<T> {
        let removed = self.all.remove(&scn);
        if self.all.is_empty() {
            self.order.clear();
        }
        removed
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_are_remembered() {
        let mut recent = Recent::default();
        let scn = |n| Scn::of_transaction(1, 1, n);
        (0..10_000).for_each(|n| recent.put(scn(n), n));
        assert_eq!((recent.get(scn(9_999)), recent.get(scn(5_000))), (Some(&9_999), None));
        assert_eq!((recent.all.len(), recent.order.len()), (MAX, MAX));
    }
}
