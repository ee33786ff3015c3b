//! Builds what a node announces by gossip about its instances, such as how far it has captured each. It also
//! turns all nodes' announcements into the facts from which the site's leader assigns instances to nodes.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;

use tokio::sync::watch;
use weft_core::cluster::gossip::announcement::{InstanceHolding, NodeAnnouncement, Role as Holds};
use weft_core::cluster::gossip::liveness::Members;
use weft_core::cluster::site::{NodeFacts, SiteFacts};
use weft_core::common::scn::Scn;

use super::instance_worker::InstanceWorker;
use crate::site::GatherFacts;

/// The position of a history that is being opened or replaced. It ranks above no history, and below any
/// other.
const LAST_RESORT: Scn = Scn::of_transaction(0, 0, 1);

/// The node's role and position for each instance of its site, by the instance's full name.
pub fn holdings(workers: &[Arc<InstanceWorker>]) -> BTreeMap<String, InstanceHolding> {
    workers.iter().map(|worker| (worker.instance.clone(), holding(worker))).collect()
}

/// A sort key for the nodes that a reader of the instance may try. The serving node comes first, then the
/// other live nodes.
pub fn service_order(members: &Members, instance: &str, node: &str) -> impl Ord + use<> {
    let member = members.get(node).filter(|member| member.alive);
    let holding = member.and_then(|member| member.announcement.sources.get(instance));
    let serves = holding.is_some_and(|holding| holding.role == Holds::Master);
    (!serves, member.is_none())
}

fn holding(worker: &InstanceWorker) -> InstanceHolding {
    let args = worker.captured.as_ref().map(|captured| &captured.args);
    let reached = args.map_or(Scn::ZERO, |args| args.reached.get().scn);
    let is_superseded = args.is_some_and(|args| args.status_cell.get().is_superseded);
    InstanceHolding {
        role: if worker.is_served() { Holds::Master } else { Holds::Follower },
        newest: if is_superseded { reached.min(LAST_RESORT) } else { reached },
        oldest: args.and_then(|args| args.buffer.oldest()).unwrap_or(Scn::ZERO),
        reach: worker.reach(),
    }
}

/// Returns the function that collects the announcements of the nodes of `site` for its leader. `instances`
/// lists the instances to assign. The Raft group adds which nodes are alive, and their zones.
pub fn gather(
    members: watch::Receiver<Arc<Members>>,
    site: &str,
    instances: impl Fn() -> Vec<String> + Send + Sync + 'static,
) -> GatherFacts {
    let site = site.to_owned();
    Arc::new(move || {
        let members = members.borrow().clone();
        // A node that has not opened its files yet has announced nothing.
        let here = members
            .iter()
            .filter(|(_, member)| member.place.site == site && !member.announcement.sources.is_empty());
        let nodes = here.map(|(id, member)| (id.clone(), node_facts(&member.announcement))).collect();
        let instances = instances().into_iter().map(|instance| (instance, NonZeroU32::MIN)).collect();
        SiteFacts { nodes, instances }
    })
}

fn node_facts(announcement: &NodeAnnouncement) -> NodeFacts {
    let mut facts = NodeFacts::default();
    for (instance, holding) in &announcement.sources {
        if holding.newest > Scn::ZERO {
            facts.copies.insert(instance.clone(), holding.newest);
        } else if holding.oldest > Scn::ZERO {
            facts.copies.insert(instance.clone(), LAST_RESORT);
        }
        facts.reach.extend(holding.reach.map(|reach| (instance.clone(), reach)));
        if holding.role == Holds::Master {
            facts.serving.insert(instance.clone());
        }
    }
    facts
}
