//! What gossip is sealed with: the cluster's token where there is one. Where certificates alone tell nodes from
//! strangers, each node draws a key, and they tell each other theirs over the link, which TLS protects.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::task::JoinHandle;
use weft_actors::task;
use weft_core::gossip::key::{GossipKey, KeyRing};
use weft_core::site::Member;

use crate::gossip::keys::{KeySource, LearnedKeys, SharedKey};
use crate::node::rpc::{NodeRequest, RequestKind, Rpc, RpcError};
use crate::node::runtime::CurrentRuntime;
use crate::peer::security::PeerSecurity;

/// A node that was started again has another key: all are told as often.
const TELL_EVERY: Duration = Duration::from_secs(2);

/// Where this node's keys come from.
#[derive(Clone)]
pub enum GossipKeys {
    Shared(Arc<dyn KeySource>),
    Learned(Arc<LearnedKeys>),
}

/// The key of the token as its file has it now.
struct TokenKey {
    security: PeerSecurity,
    cluster: String,
}

impl KeySource for TokenKey {
    fn ring(&self) -> Arc<KeyRing> {
        // A token that was taken out of the configuration does not go away before the node ends.
        let tokens = self.security.keys("gossip");
        let mut keys = tokens.iter().map(|token| GossipKey::from_token(token, &self.cluster));
        let own = keys.next().unwrap_or_else(|| GossipKey::from_cluster(&self.cluster));
        Arc::new(KeyRing { own, others: keys.collect() })
    }
}

/// A node's key, as it is told.
#[derive(Serialize, Deserialize)]
pub struct ToldKey {
    node: String,
    secret: [u8; 32],
}

impl NodeRequest for ToldKey {
    const KIND: RequestKind = RequestKind::Keys;
    type Answer = ToldKey;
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

    /// Tells the others this node's key and learns theirs, until the handle is aborted. None where all share
    /// one.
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

/// Answers a node that tells its key with this node's own.
pub fn answer(keys: &LearnedKeys, own: &str, told: ToldKey) -> ToldKey {
    keys.learn(&told.node, told.secret);
    told_by(own, keys)
}

fn told_by(own: &str, keys: &LearnedKeys) -> ToldKey {
    ToldKey { node: own.to_owned(), secret: keys.secret() }
}

/// A node that cannot be reached is told later.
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
