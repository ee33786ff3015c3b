//! Joins the cluster when a node starts: first the gossip among the nodes of all sites, and then the Raft
//! group of the node's own site.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::net::lookup_host;
use tokio::sync::watch;
use weft_actors::ports::Calls;
use weft_actors::site::{GossipedNodes, Group, GroupArgs, Timing};
use weft_core::cluster::gossip::liveness::{self, Members, NodeLocation};
use weft_core::cluster::site::Member;
use weft_core::common::time::Micros;

use crate::config::{Address, Deployment, Node};
use crate::gossip::{Gossip, GossipConfig};
use crate::node::error::NodeError;
use crate::node::peers::keys::GossipKeys;
use weft_storage::data::DataDir;
use weft_storage::data::raft::RaftFile;

/// Joins the gossip of all sites.
///
/// # Errors
/// The node cannot listen on its peer address.
pub async fn gossip(
    deployment: &Deployment,
    node: &Node,
    keys: &GossipKeys,
    now: Micros,
) -> Result<Gossip, NodeError> {
    let is_brokered = |site: &String| deployment.is_brokered(&node.site, site);
    let others = deployment.nodes.values().filter(|other| other.id != node.id && !is_brokered(&other.site));
    let config = GossipConfig {
        cluster: deployment.cluster.clone(),
        node: node.id.clone(),
        place: NodeLocation {
            site: node.site.clone(),
            zone: node.zone.clone(),
            peer: node.advertised_address().to_string(),
            admin: node.admin()?.to_string(),
        },
        generation: now.0,
        listen: resolve(&node.peer, &node.peer_key()).await?,
        listen_key: node.peer_key(),
        seeds: others.map(|other| other.advertised_address().to_string()).collect(),
        brokered_sites: deployment.sites.iter().filter(|site| is_brokered(site)).cloned().collect(),
        keys: keys.keys(),
    };
    Ok(Gossip::start(config)?)
}

async fn resolve(address: &Address, key: &str) -> Result<SocketAddr, NodeError> {
    let found = lookup_host(address.to_string()).await;
    let unknown = |cause: &str| {
        NodeError::NotReady(format!(
            "config key {key}: cannot resolve {address}: {cause}. Use an address of this machine"
        ))
    };
    found
        .map_err(|cause| unknown(&cause.to_string()))?
        .next()
        .ok_or_else(|| unknown("the host name has no IP address"))
}

/// Joins the Raft group of the node's site.
///
/// # Errors
/// The node's stored Raft state cannot be read.
pub async fn group(
    deployment: &Deployment,
    node: &Node,
    data: &DataDir,
    calls: Arc<dyn Calls>,
    known: watch::Receiver<Arc<Members>>,
) -> Result<Group, NodeError> {
    let disk = RaftFile::open(&data.raft())?;
    let args = GroupArgs {
        site: node.site.clone(),
        node: member(node),
        members: deployment.nodes_of_site(&node.site).map(member).collect(),
        heard_of: comes_to_join(deployment, node).then(|| heard_of(known, node)),
        disk: Arc::new(disk),
        calls,
        timing: Timing::default(),
    };
    Ok(Group::start(args).await?)
}

/// Returns whether the file is meant for joining an existing site. Such a file lists other nodes, but no
/// other node or instance of this site. The node must not bootstrap a group, because the site already has
/// one.
fn comes_to_join(deployment: &Deployment, node: &Node) -> bool {
    let has_work = deployment.instances.values().any(|instance| instance.site == node.site);
    !has_work && deployment.nodes.len() > 1 && deployment.nodes_of_site(&node.site).count() == 1
}

/// Returns a function that lists the other nodes of the site that gossip knows.
fn heard_of(known: watch::Receiver<Arc<Members>>, node: &Node) -> GossipedNodes {
    let (own, site) = (node.id.clone(), node.site.clone());
    Arc::new(move || {
        let known = known.borrow().clone();
        let here = known.iter().filter(|(id, member)| **id != own && member.place.site == site);
        let member = |(id, member): (&String, &liveness::GossipMember)| Member {
            name: id.clone(),
            peer: member.place.peer.clone(),
            zone: member.place.zone.clone(),
        };
        here.map(member).collect()
    })
}

fn member(node: &Node) -> Member {
    Member { name: node.id.clone(), peer: node.advertised_address().to_string(), zone: node.zone.clone() }
}
