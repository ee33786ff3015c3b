//! The other nodes: where they are, who of them serves what, and, asked once a second, what each says.
//!
//! | file | what |
//! |---|---|
//! | `clocks` | how far their clocks are from this node's |
//! | `heard` | what nodes tell each other of themselves |

pub mod clocks;
pub mod heard;

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::watch;
use weft_actors::node::facts::service_order;
use weft_actors::upgrade::UpgradeGate;
use weft_core::gossip::roll::Members;
use weft_core::gossip::said::Role;
use weft_core::site::{Member, Reach};

use crate::config::Deployment;

/// The nodes of the configuration, and whoever joined since.
#[derive(Clone)]
pub struct Neighbours {
    pub deployment: Arc<Deployment>,
    /// This node's id.
    pub own: String,
    pub members: watch::Receiver<Arc<Members>>,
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

    /// Of these, whoever goes over to `new` with this node: those that it names, and those that live and joined
    /// without being named.
    pub fn under(&self, new: &Deployment) -> BTreeMap<String, String> {
        let members = self.members.borrow().clone();
        let joined = |id: &String| {
            !self.deployment.nodes.contains_key(id) && members.get(id).is_some_and(|member| member.alive)
        };
        let mut all = self.all();
        all.retain(|id, _| new.nodes.contains_key(id) || joined(id));
        all
    }

    /// What the configuration says of a node has precedence over what the node says: from here the way to it
    /// may be another.
    fn everyone(&self) -> BTreeMap<String, String> {
        let members = self.members.borrow().clone();
        let mut all: BTreeMap<String, String> =
            members.iter().map(|(id, member)| (id.clone(), member.place.peer.clone())).collect();
        let configured = self.deployment.nodes.values();
        all.extend(configured.map(|node| (node.id.clone(), node.called_at().to_string())));
        all
    }

    /// The other nodes of a site.
    pub fn members_of(&self, site: &str) -> Vec<Member> {
        let there = self.all().into_iter().filter(|(id, _)| self.site_of(id).as_deref() == Some(site));
        there.map(|(name, peer)| Member { name, peer, zone: String::new() }).collect()
    }

    /// Site of a node; None: nobody heard of it.
    pub fn site_of(&self, node: &str) -> Option<String> {
        let configured = self.deployment.nodes.get(node).map(|node| node.site.clone());
        configured.or_else(|| self.members.borrow().get(node).map(|member| member.place.site.clone()))
    }

    /// How well another node that serves the instance gets at what that takes; None: nobody says so.
    pub fn served_with(&self, instance: &str) -> Option<Reach> {
        let members = self.members.borrow().clone();
        let living = members.values().filter(|member| member.alive && member.run.id != self.own);
        let holdings = living.filter_map(|member| member.said.sources.get(instance));
        holdings.filter(|holding| holding.role == Role::Master).find_map(|holding| holding.reach)
    }

    /// The other node that serves the instance, or else one that knows who does; None: none of its site is heard of.
    pub fn toward(&self, instance: &str) -> Option<Member> {
        let mut around = self.around(instance).into_iter();
        let (name, peer) = around.find(|(id, _)| *id != self.own)?;
        Some(Member { name, peer, zone: String::new() })
    }

    /// The nodes of the instance's site, by id and peer address: who serves it first, then who lives. This
    /// node may be among them.
    pub fn around(&self, instance: &str) -> Vec<(String, String)> {
        let site = self.deployment.instances.get(instance).map(|instance| instance.site.clone());
        let members = self.members.borrow().clone();
        let all = self.everyone().into_iter().filter(|(id, _)| self.site_of(id) == site);
        let mut around: Vec<(String, String)> = all.collect();
        around.sort_by_key(|(id, _)| service_order(&members, instance, id));
        around
    }
}
