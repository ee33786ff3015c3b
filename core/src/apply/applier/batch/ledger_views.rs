//! Two views of the ledger for planning a batch: an empty one, and one that includes the versions of the open
//! transaction.

use crate::capture::ledger::LedgerView;
use crate::common::key_hash::{KeyHash, KeyMap};
use crate::common::time::Micros;
use crate::common::version::Version;

/// An empty ledger, for channels that have no conflict rule.
pub(super) struct NoLedger;

impl LedgerView for NoLedger {
    fn newest(&self, _: &KeyHash) -> Option<Version> {
        None
    }

    fn horizon(&self) -> Micros {
        Micros::ZERO
    }

    fn eviction_floor(&self) -> Micros {
        Micros::ZERO
    }
}

/// The ledger as it will be with what the open transaction has evicted, merged and written in earlier stages.
pub(super) struct WithUncommitted<'a> {
    pub ledger: &'a dyn LedgerView,
    pub uncommitted: &'a KeyMap<Version>,
    pub came_again: &'a KeyMap<Version>,
}

impl LedgerView for WithUncommitted<'_> {
    fn newest(&self, key: &KeyHash) -> Option<Version> {
        self.uncommitted.get(key).copied().max(self.ledger.newest(key))
    }

    fn now(&self) -> Option<Micros> {
        self.ledger.now()
    }

    fn came_again(&self, key: &KeyHash) -> Option<Version> {
        self.came_again.get(key).copied()
    }

    fn horizon(&self) -> Micros {
        self.ledger.horizon()
    }

    fn eviction_floor(&self) -> Micros {
        self.ledger.eviction_floor()
    }
}
