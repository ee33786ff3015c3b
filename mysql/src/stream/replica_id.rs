//! Allocates the replica server ids with which Weft requests binlog dumps.
//!
//! A server ends a replica's dump when another one starts with the same id. So a node reconnects with the
//! same id, which ends its stale dump at once, while concurrent dumps and different nodes use different ids.
//!
//! Two processes of one node start with the same ids, for example if a frozen process wakes after it was
//! replaced. The process that loses a dump gives up that id. Otherwise the two would end each other's dumps
//! for ever.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use weft_core::common::gtid::Uuid;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

/// The ids of one node's dumps of one instance.
#[derive(Debug)]
pub(crate) struct ReplicaIds {
    node: String,
    instance: String,
    /// Numbers of the dumps that are open, and of those that another process has.
    open: Arc<Mutex<BTreeSet<u32>>>,
}

/// An id in use; free again when dropped, unless it was given up.
#[derive(Debug)]
pub(crate) struct ReplicaId {
    number: u32,
    uuid: Uuid,
    dump: u32,
    given_up: bool,
    open: Arc<Mutex<BTreeSet<u32>>>,
}

impl ReplicaIds {
    pub(crate) fn new(node: &str, instance: &str) -> ReplicaIds {
        ReplicaIds { node: node.to_owned(), instance: instance.to_owned(), open: Arc::default() }
    }

    /// Returns the first unused id, so that a reconnection gets the id that it had before.
    pub(crate) fn take(&self) -> ReplicaId {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let dump =
            (0..).find(|dump| !open.contains(dump)).expect("fewer dumps are open than there are numbers");
        open.insert(dump);
        let name = format!("{}\0{}\0{dump}", self.node, self.instance);
        let hash = xxh3_64(name.as_bytes());
        // Uses the upper half of the range, which administrators seldom use for their servers.
        let number = hash as u32 | 0x8000_0000;
        let uuid = Uuid(xxh3_128(name.as_bytes()).to_be_bytes());
        ReplicaId { number, uuid, dump, given_up: false, open: Arc::clone(&self.open) }
    }
}

impl ReplicaId {
    pub(crate) fn number(&self) -> u32 {
        self.number
    }

    /// The UUID by which MySQL distinguishes replicas.
    pub(crate) fn uuid(&self) -> Uuid {
        self.uuid
    }

    /// Retires the id, because another process uses it.
    pub(crate) fn give_up(&mut self) {
        self.given_up = true;
    }
}

impl Drop for ReplicaId {
    fn drop(&mut self) {
        if !self.given_up {
            self.open.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.dump);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_that_another_process_has_is_not_taken_again() {
        let ids = ReplicaIds::new("sh-1", "sh.main");
        let mut first = ids.take();
        let lost = first.number();
        first.give_up();
        drop(first);
        let second = ids.take().number();
        assert_ne!(second, lost);
        assert_eq!(ids.take().number(), second, "and is stable from then on");
    }

    #[test]
    fn a_reconnect_has_the_same_id_and_a_second_dump_another() {
        let ids = ReplicaIds::new("sh-1", "sh.main");
        let first = ids.take();
        let second = ids.take();
        assert_ne!(first.number(), second.number());
        let before = first.number();
        drop(first);
        assert_eq!(ids.take().number(), before);
        assert_ne!(ReplicaIds::new("sh-2", "sh.main").take().number(), before);
    }
}
