//! The directory of the other nodes: their addresses and sites, and which of them serves each instance. It
//! combines the configuration with what gossip reports.
//!
//! | Module | Purpose |
//! |---|---|
//! | `clocks` | The offsets of their clocks from this node's clock. |
//! | `reports` | The reports that nodes send each other about themselves. |
//! | `routes` | Which sites are behind a message broker. |

pub mod clocks;
pub mod reports;
pub mod routes;

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::watch;
use weft_actors::node::facts::service_order;
use weft_actors::upgrade::UpgradeGate;
use weft_core::cluster::gossip::announcement::Role;
use weft_core::cluster::gossip::liveness::Members;
use weft_core::cluster::site::{Member, Reach};

use crate::config::{Deployment, Node};
use routes::BrokerRoutes;

/// The nodes in the configuration, and any others that have joined.
#[derive(Clone)]
pub struct Neighbours {
    pub deployment: Arc<Deployment>,
    /// This node's id.
    pub own: String,
    pub members: watch::Receiver<Arc<Members>>,
    pub routes: BrokerRoutes,
}

impl Neighbours {
    /// Reports which formats these nodes can read.
    pub fn upgrade_gate(&self) -> UpgradeGate {
        let configured = self.deployment.nodes.values().map(|node| (node.id.clone(), node.site.clone()));
        UpgradeGate::new(self.members.clone(), configured.collect())
    }

    /// Ids and peer addresses of all other nodes.
    pub fn all(&self) -> BTreeMap<String, String> {
        let mut all = self.everyone();
        all.remove(&self.own);
        all
    }

    /// Returns the other nodes that switch to `new` with this node: those that it lists, and live nodes that
    /// joined without being listed.
    pub fn under(&self, new: &Deployment) -> BTreeMap<String, String> {
        let members = self.members.borrow().clone();
        let joined = |id: &String| {
            !self.deployment.nodes.contains_key(id) && members.get(id).is_some_and(|member| member.alive)
        };
        let mut all = self.all();
        all.retain(|id, _| new.nodes.contains_key(id) || joined(id));
        all
    }

    /// The configured address of a node takes precedence over the one that it announces, because this node
    /// may need a different route to it.
    fn everyone(&self) -> BTreeMap<String, String> {
        let members = self.members.borrow().clone();
        let mut all: BTreeMap<String, String> = members
            .iter()
            .map(|(id, member)| (id.clone(), self.routes.address(id, &member.place.site, &member.place.peer)))
            .collect();
        let configured = self.deployment.nodes.values();
        all.extend(configured.map(|node| (node.id.clone(), self.address_of(node))));
        all
    }

    /// The address at which this node reaches a node of any configuration.
    pub fn address_of(&self, node: &Node) -> String {
        self.routes.address(&node.id, &node.site, node.advertised_address())
    }

    /// The `host:port` of a node, even if it is behind a message broker.
    pub fn advertised_address(&self, node: &str) -> Option<String> {
        let configured = self.deployment.nodes.get(node).map(|node| node.advertised_address().to_string());
        configured.or_else(|| self.members.borrow().get(node).map(|member| member.place.peer.clone()))
    }

    /// The other nodes of a site.
    pub fn members_of(&self, site: &str) -> Vec<Member> {
        let there = self.all().into_iter().filter(|(id, _)| self.site_of(id).as_deref() == Some(site));
        there.map(|(name, peer)| Member { name, peer, zone: String::new() }).collect()
    }

    /// Returns the site of a node, or `None` if the node is unknown.
    pub fn site_of(&self, node: &str) -> Option<String> {
        let configured = self.deployment.nodes.get(node).map(|node| node.site.clone());
        configured.or_else(|| self.members.borrow().get(node).map(|member| member.place.site.clone()))
    }

    /// Returns the connectivity that the instance's serving node reports, or `None` if no other live node
    /// reports one.
    pub fn served_with(&self, instance: &str) -> Option<Reach> {
        let members = self.members.borrow().clone();
        let living = members.values().filter(|member| member.alive && member.run.id != self.own);
        let holdings = living.filter_map(|member| member.announcement.sources.get(instance));
        holdings.filter(|holding| holding.role == Role::Master).find_map(|holding| holding.reach)
    }

    /// Returns the next hop for a request about the instance: its serving node, or else another node of its
    /// site. Returns `None` if no such node is known.
    pub fn toward(&self, instance: &str) -> Option<Member> {
        let mut around = self.around(instance).into_iter();
        let (name, peer) = around.find(|(id, _)| *id != self.own)?;
        Some(Member { name, peer, zone: String::new() })
    }

    /// Returns the ids and peer addresses of the nodes at the instance's site, which may include this node.
    /// The serving node comes first, followed by the live ones.
    pub fn around(&self, instance: &str) -> Vec<(String, String)> {
        let site = self.deployment.instances.get(instance).map(|instance| instance.site.clone());
        let members = self.members.borrow().clone();
        let all = self.everyone().into_iter().filter(|(id, _)| self.site_of(id) == site);
        let mut around: Vec<(String, String)> = all.collect();
        around.sort_by_key(|(id, _)| service_order(&members, instance, id));
        around
    }
}
