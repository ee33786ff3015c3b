//! Connects this node to the message brokers of its site, and adds the nodes behind them to the cluster's members.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use weft_actors::link::broker::{BrokerLink, BrokerLinkArgs, BrokerPeers, IsBrokerPeer};
use weft_actors::link::server::LinkServer;
use weft_actors::ports::Peers;
use weft_actors::shared_cell::SharedCell;
use weft_actors::status::broker::BrokerStatus;
use weft_actors::task;
use weft_core::cluster::gossip::liveness::Members;
use weft_core::cluster::gossip::relayed::{MemberList, RelayedMember, RelayedMembers};
use weft_core::transport::link::handshake::LocalIdentity;
use weft_sinks::brokers::BrokerDriver;

use crate::config::{ConfigError, Deployment, Node};
use crate::node::error::NodeError;
use crate::node::neighbours::routes::BrokerRoutes;
use crate::node::runtime::CurrentRuntime;
use crate::peer::security::PeerSecurity;
use crate::peer::security::brokered::{AdvertisedAddressOf, BrokerSecurity};

/// How soon a new report from behind a broker shows in the members.
const MERGE_EVERY: Duration = Duration::from_millis(100);

/// The node's links through brokers. A node without any runs no task for them.
pub struct NodeBrokers {
    pub routes: BrokerRoutes,
    links: Vec<Arc<BrokerLink>>,
    /// It tells which nodes exist. It is set when the links start.
    current: Arc<OnceLock<CurrentRuntime>>,
    relayed: SharedCell<RelayedMembers>,
    began: Instant,
}

impl NodeBrokers {
    /// Prepares the links without connecting.
    ///
    /// # Errors
    /// A variable or a file of a broker is missing, or a setting is not valid.
    pub fn open(file: &Deployment, node: &Node, security: &PeerSecurity) -> Result<NodeBrokers, NodeError> {
        let (routes, own) =
            (BrokerRoutes::new(file, &node.site), LocalIdentity::new(&file.cluster, &node.id));
        let current: Arc<OnceLock<CurrentRuntime>> = Arc::default();
        let mut links = Vec::new();
        for broker in file.brokers_at(&node.site) {
            let options = broker
                .options(&file.file)
                .map_err(|problem| ConfigError { file: file.file.clone(), problem })?;
            let driver = BrokerDriver::new(options, &node.id)
                .map_err(|error| NodeError::NotReady(error.to_string()))?;
            let known = current.clone();
            let address_of: AdvertisedAddressOf =
                Arc::new(move |other: &str| known.get()?.get().neighbours.advertised_address(other));
            let (known, routes, name) = (current.clone(), routes.clone(), broker.name.clone());
            let is_peer: IsBrokerPeer = Arc::new(move |other: &str| {
                let site = known.get().and_then(|current| current.get().neighbours.site_of(other));
                site.is_some_and(|site| routes.broker_to(&site) == Some(name.as_str()))
            });
            links.push(Arc::new(BrokerLink::new(BrokerLinkArgs {
                name: broker.name.clone(),
                own: own.clone(),
                delay_max: broker.delay_max,
                broker: Arc::new(driver),
                security: Arc::new(BrokerSecurity::new(security.clone(), own.clone(), address_of)),
                is_peer,
            })));
        }
        Ok(NodeBrokers { routes, links, current, relayed: SharedCell::default(), began: Instant::now() })
    }

    /// Returns the port that reaches all nodes.
    pub fn peers(&self, direct: Arc<dyn Peers>) -> Arc<dyn Peers> {
        if self.links.is_empty() {
            return direct;
        }
        Arc::new(BrokerPeers { direct, links: self.links.clone() })
    }

    /// Returns the members that gossip knows, together with those behind brokers. It is updated until gossip ends.
    pub fn members(&self, mut gossiped: watch::Receiver<Arc<Members>>) -> watch::Receiver<Arc<Members>> {
        if self.links.is_empty() {
            return gossiped;
        }
        let (merged, members) = watch::channel(gossiped.borrow().clone());
        let (relayed, began) = (self.relayed.clone(), self.began);
        task::spawn(task::vital("listing the nodes behind message brokers", async move {
            while !matches!(timeout(MERGE_EVERY, gossiped.changed()).await, Ok(Err(_))) {
                let direct = gossiped.borrow_and_update().clone();
                let all = relayed.update(|relayed| relayed.merged_with(&direct, began.elapsed()));
                merged.send_if_modified(|known: &mut Arc<Members>| {
                    let is_new = **known != all;
                    *known = Arc::new(all);
                    is_new
                });
            }
        }));
        members
    }

    /// Stores the members of `site` as one of its nodes has just reported them.
    pub fn record_members(
        &self,
        reporter: &str,
        site: &str,
        members: Vec<RelayedMember>,
        lifetime: Duration,
    ) {
        let list = MemberList::new(site, members, self.began.elapsed(), lifetime);
        self.relayed.update(|relayed| relayed.record(reporter, list));
    }

    /// Connects to the brokers, and serves the nodes behind them until the handles are aborted.
    pub fn start(
        &self,
        current: &CurrentRuntime,
        server: &LinkServer,
        hang_ups: &watch::Receiver<()>,
    ) -> Vec<JoinHandle<()>> {
        self.current.get_or_init(|| current.clone());
        let start = |link: &Arc<BrokerLink>| {
            let (link, server, hang_ups) = (link.clone(), server.clone(), hang_ups.clone());
            task::spawn(task::vital("the link through a message broker", async move {
                link.run(server, hang_ups).await
            }))
        };
        self.links.iter().map(start).collect()
    }

    /// Tells the nodes behind the brokers that this node is leaving, and ends the tasks of [`NodeBrokers::start`].
    pub async fn stop(&self, tasks: Vec<JoinHandle<()>>) {
        join_all(self.links.iter().map(|link| link.close())).await;
        tasks.iter().for_each(JoinHandle::abort);
    }

    pub fn status(&self) -> Vec<BrokerStatus> {
        self.links.iter().map(|link| link.status()).collect()
    }
}
