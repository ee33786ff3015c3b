//! The sources of the keys that protect gossip datagrams: one key for the whole cluster, or one key per node.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, PoisonError, RwLock};

use weft_core::cluster::gossip::key::{GossipKey, KeyRing};

/// Provides the current keys. It is called for each datagram.
pub trait KeySource: Send + Sync + 'static {
    fn ring(&self) -> Arc<KeyRing>;

    /// Returns whether all nodes have had the same keys from the start, so that an unknown key indicates a
    /// configuration error.
    fn are_shared(&self) -> bool {
        true
    }
}

/// One key for all nodes. It is derived from the cluster's token, or only from its name if all nodes use
/// loopback addresses.
#[derive(Debug, Clone)]
pub struct SharedKey(Arc<KeyRing>);

impl SharedKey {
    pub fn new(key: GossipKey) -> SharedKey {
        SharedKey(Arc::new(KeyRing { own: key, others: Vec::new() }))
    }
}

impl KeySource for SharedKey {
    fn ring(&self) -> Arc<KeyRing> {
        self.0.clone()
    }
}

/// A random key for each node, generated at its start, for clusters that have certificates and no token.
/// Nodes exchange their keys over the peer link, which TLS protects. Two nodes ignore each other's gossip
/// until they have done so.
pub struct LearnedKeys {
    secret: [u8; 32],
    learned: RwLock<Learned>,
}

struct Learned {
    by_node: BTreeMap<String, [u8; 32]>,
    ring: Arc<KeyRing>,
}

impl LearnedKeys {
    /// Generates this node's key.
    pub fn draw() -> LearnedKeys {
        let secret = rand::random();
        let ring = Arc::new(KeyRing { own: GossipKey::from_random_bytes(&secret), others: Vec::new() });
        LearnedKeys { secret, learned: RwLock::new(Learned { by_node: BTreeMap::new(), ring }) }
    }

    /// Returns this node's secret, which must only be sent over a secure link.
    pub fn secret(&self) -> [u8; 32] {
        self.secret
    }

    /// Stores another node's secret, replacing any from before that node restarted.
    pub fn learn(&self, node: &str, secret: [u8; 32]) {
        let mut learned = self.learned.write().unwrap_or_else(PoisonError::into_inner);
        if learned.by_node.insert(node.to_owned(), secret) == Some(secret) {
            return;
        }
        let others = learned.by_node.values().map(GossipKey::from_random_bytes).collect();
        learned.ring = Arc::new(KeyRing { own: learned.ring.own.clone(), others });
    }
}

impl KeySource for LearnedKeys {
    fn ring(&self) -> Arc<KeyRing> {
        self.learned.read().unwrap_or_else(PoisonError::into_inner).ring.clone()
    }

    fn are_shared(&self) -> bool {
        false
    }
}

impl fmt::Debug for LearnedKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LearnedKeys")
    }
}
