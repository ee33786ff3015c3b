//! The keys that authenticate gossip datagrams. Each datagram ends with a seal, which is an HMAC of its
//! contents.

use std::fmt;

use hmac::{Hmac, Mac};
use sha2::Sha256;

/// The length of a seal, which is an untruncated HMAC-SHA256 (RFC 2104).
pub const SEAL_BYTES: usize = 32;

/// A key that creates and verifies seals. It is never printed.
#[derive(Clone)]
pub struct GossipKey(Hmac<Sha256>);

impl GossipKey {
    /// The key of all nodes of `cluster` that share `token`. Another cluster has another key, so that two
    /// clusters with one token do not mix.
    pub fn from_token(token: &[u8], cluster: &str) -> GossipKey {
        let mut derive = mac(token);
        derive.update(b"weft gossip 1\0");
        derive.update(cluster.as_bytes());
        GossipKey(mac(&derive.finalize().into_bytes()))
    }

    /// Returns the key of a cluster without a token, whose nodes listen only on their own machine. It
    /// separates clusters, but provides no security.
    pub fn from_cluster(cluster: &str) -> GossipKey {
        GossipKey::from_token(b"", cluster)
    }

    /// Returns a key that one node generated randomly and sent to the others over a secure connection.
    pub fn from_random_bytes(bytes: &[u8; 32]) -> GossipKey {
        GossipKey(mac(bytes))
    }

    /// The seal of these bytes.
    pub fn seal(&self, bytes: &[u8]) -> [u8; SEAL_BYTES] {
        let mut mac = self.0.clone();
        mac.update(bytes);
        mac.finalize().into_bytes().into()
    }

    /// Returns whether `seal` is valid for `bytes`. The comparison takes constant time.
    pub fn verifies(&self, bytes: &[u8], seal: &[u8]) -> bool {
        let mut mac = self.0.clone();
        mac.update(bytes);
        mac.verify_slice(seal).is_ok()
    }
}

/// The key that a node seals with, and the keys that it accepts from other nodes.
#[derive(Debug, Clone)]
pub struct KeyRing {
    pub own: GossipKey,
    /// The keys of other nodes. It is empty if all nodes share one key.
    pub others: Vec<GossipKey>,
}

impl KeyRing {
    /// Whether one of the keys made `seal` for `bytes`.
    pub fn verifies(&self, bytes: &[u8], seal: &[u8]) -> bool {
        std::iter::once(&self.own).chain(&self.others).any(|key| key.verifies(bytes, seal))
    }
}

impl fmt::Debug for GossipKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("GossipKey")
    }
}

fn mac(key: &[u8]) -> Hmac<Sha256> {
    Hmac::new_from_slice(key).expect("HMAC takes keys of every length")
}
