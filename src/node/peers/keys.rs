//! Provides the keys that protect gossip packets. If the cluster has a token, the key is derived from it. If
//! nodes are authenticated only by certificates, each node generates a random key, and sends it to the others
//! over the TLS-protected peer link.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::task::JoinHandle;
use weft_actors::task;
use weft_core::cluster::gossip::key::{GossipKey, KeyRing};
use weft_core::cluster::site::Member;

use crate::gossip::keys::{KeySource, LearnedKeys, SharedKey};
use crate::node::rpc::{NodeRequest, RequestKind, Rpc, RpcError};
use crate::node::runtime::CurrentRuntime;
use crate::peer::security::PeerSecurity;

/// The exchange is repeated this often, because a restarted node has a new key.
const TELL_EVERY: Duration = Duration::from_secs(2);

/// Where this node's keys come from.
#[derive(Clone)]
pub enum GossipKeys {
    Shared(Arc<dyn KeySource>),
    Learned(Arc<LearnedKeys>),
}

/// Derives the keys from the current contents of the token's file.
struct TokenKey {
    security: PeerSecurity,
    cluster: String,
}

impl KeySource for TokenKey {
    fn ring(&self) -> Arc<KeyRing> {
        // A token that is removed from the configuration stays in use until the node exits.
        let tokens = self.security.keys("gossip");
        let mut keys = tokens.iter().map(|token| GossipKey::from_token(token, &self.cluster));
        let own = keys.next().unwrap_or_else(|| GossipKey::from_cluster(&self.cluster));
        Arc::new(KeyRing { own, others: keys.collect() })
    }
}

/// A node's key, as it is sent to another node.
#[derive(Serialize, Deserialize)]
pub struct ExchangedKey {
    node: String,
    secret: [u8; 32],
}

impl NodeRequest for ExchangedKey {
    const KIND: RequestKind = RequestKind::Keys;
    type Answer = ExchangedKey;
}

impl GossipKeys {
    pub fn of(security: &PeerSecurity, cluster: &str) -> GossipKeys {
        if !security.keys("gossip").is_empty() {
            let (security, cluster) = (security.clone(), cluster.to_owned());
            return GossipKeys::Shared(Arc::new(TokenKey { security, cluster }));
        }
        if security.is_some() {
            return GossipKeys::Learned(Arc::new(LearnedKeys::draw()));
        }
        GossipKeys::Shared(Arc::new(SharedKey::new(GossipKey::from_cluster(cluster))))
    }

    pub fn keys(&self) -> Arc<dyn KeySource> {
        match self {
            GossipKeys::Shared(keys) => keys.clone(),
            GossipKeys::Learned(keys) => keys.clone(),
        }
    }

    /// Starts the task that exchanges keys with the other nodes, until the handle is aborted. Returns `None`
    /// if all nodes share one key.
    pub fn exchange(&self, current: CurrentRuntime, rpc: Rpc) -> Option<JoinHandle<()>> {
        let GossipKeys::Learned(keys) = self else { return None };
        let keys = keys.clone();
        Some(task::spawn(task::vital("exchanging gossip keys", async move {
            loop {
                let runtime = current.get();
                let (own, all) = (&runtime.neighbours.own, runtime.neighbours.all().into_iter());
                let told = all.map(|(id, peer)| tell(&keys, own, id, peer, &rpc));
                futures::future::join_all(told).await;
                tokio::time::sleep(TELL_EVERY).await;
            }
        })))
    }
}

/// Stores another node's key, and replies with this node's key.
pub fn answer(keys: &LearnedKeys, own: &str, told: ExchangedKey) -> ExchangedKey {
    keys.learn(&told.node, told.secret);
    told_by(own, keys)
}

fn told_by(own: &str, keys: &LearnedKeys) -> ExchangedKey {
    ExchangedKey { node: own.to_owned(), secret: keys.secret() }
}

/// Exchanges keys with one node. If it is unreachable, the next round tries again.
async fn tell(keys: &LearnedKeys, own: &str, id: String, peer: String, rpc: &Rpc) {
    let to = Member { name: id, peer, zone: String::new() };
    match rpc.ask(&to, &told_by(own, keys)).await {
        Ok(told) => keys.learn(&told.node, told.secret),
        Err(RpcError::Unreadable { .. }) => {}
        Err(RpcError::Call(error)) => {
            tracing::debug!(node = to.name, %error, "cannot get the gossip key of another node")
        }
    }
}
