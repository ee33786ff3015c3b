//! Starts a simulated node in the same steps as `weft node`. It runs the real consensus group, planner,
//! membership and instance workers, on the simulator's ports.

mod ddl_and_rules;
pub mod disk;
mod gossip;
mod host;
pub mod log;
mod workers;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::watch;
use weft_actors::link::calls::PeerCalls;
use weft_actors::link::server::LinkServer;
use weft_actors::node::captured::ServedSources;
use weft_actors::node::facts::gather;
use weft_actors::node::instance_worker::{InstanceWorker, Role};
use weft_actors::node::membership::{PeerAddressOf, SiteMembership};
use weft_actors::ports::Clock;
use weft_actors::site::{Group, GroupArgs, Timing};
use weft_core::cluster::gossip::liveness::Members;
use weft_core::cluster::site::Member;
use weft_core::transport::link::handshake::LocalIdentity;

use super::instance::Instance;
use super::mutation::Mutation;
use super::net::{Net, site_of};
use super::services::{ServiceHost, Services};
use super::setup::{Scene, Setup};
use super::time::{MachineClock, now_ms};
use super::topology::Topology;
use disk::Disk;
use gossip::{peer_address, speak};
use host::ProcessHost;
use workers::ProcessPorts;

/// Name of the deployment.
pub const CLUSTER: &str = "shop";
/// How long a node that is asked to end may take, as the real one.
const DRAIN_MAX: Duration = Duration::from_secs(7);

/// What a process is started with.
pub struct NodeSetup {
    pub name: String,
    pub setup: Arc<Setup>,
    pub topology: Topology,
    /// The nodes of all sites.
    pub everyone: Vec<String>,
    /// Of its site, by group.
    pub instances: Vec<Instance>,
    /// The instances of all sites.
    pub all_instances: Vec<Instance>,
    /// Whose rows it copies into its own.
    pub fills_from: Option<Instance>,
    pub net: Net,
    pub disk: Disk,
    pub clock: MachineClock,
    pub services: Arc<Services>,
}

/// A process of a node.
pub struct NodeProcess {
    pub host: ProcessHost,
    running: Arc<OnceLock<Running>>,
    leave: watch::Sender<bool>,
    left: Arc<OnceLock<()>>,
}

/// What runs in it, once it does.
struct Running {
    group: Group,
    workers: Vec<Arc<InstanceWorker>>,
}

impl NodeProcess {
    /// Starts the process; what it does comes as it is let run.
    pub fn start(node: NodeSetup) -> NodeProcess {
        let host = ProcessHost::start();
        let (running, left) = (Arc::new(OnceLock::new()), Arc::new(OnceLock::new()));
        let leave = watch::Sender::new(false);
        let life = NodeIncarnation {
            node,
            running: running.clone(),
            left: left.clone(),
            handle: host.handle().clone(),
        };
        host.handle().spawn(life.run(leave.subscribe()));
        NodeProcess { host, running, leave, left }
    }

    /// Tells it to end, as by SIGTERM.
    pub fn leave(&self) {
        self.leave.send_replace(true);
    }

    pub fn has_left(&self) -> bool {
        self.left.get().is_some()
    }

    /// By group; none while it starts.
    pub fn workers(&self) -> &[Arc<InstanceWorker>] {
        self.running.get().map_or(&[], |running| &running.workers)
    }

    /// Returns the epoch of the assignment, if the node currently believes that it serves this instance of
    /// its site.
    pub fn serves(&self, instance: usize) -> Option<u64> {
        let Running { group, workers } = self.running.get()?;
        let Role::Serve { epoch } = *workers[instance].role.borrow() else { return None };
        let _clock = self.host.handle().enter();
        group.has_lease().then_some(epoch)
    }

    /// Returns whether the node still serves the instance although its lease has ended.
    pub fn overstays(&self, instance: usize) -> bool {
        self.running.get().is_some_and(|running| running.workers[instance].is_served())
            && self.serves(instance).is_none()
    }
}

struct NodeIncarnation {
    node: NodeSetup,
    running: Arc<OnceLock<Running>>,
    left: Arc<OnceLock<()>>,
    handle: Handle,
}

impl NodeIncarnation {
    /// The same steps as those of `weft node`.
    async fn run(self, mut leave: watch::Receiver<bool>) {
        let NodeIncarnation { node, running, left, handle } = self;
        let (telling, members) = watch::channel(Arc::<Members>::default());
        let (link, peers) = if node.setup.is_brokered {
            let (link, peers) = node.net.peers_behind_broker(LocalIdentity::new(CLUSTER, &node.name));
            (Some(link), peers)
        } else {
            (None, node.net.peers_of(&node.name))
        };
        let clock: Arc<dyn Clock> = Arc::new(node.clock.clone());
        let workers = node.workers(&ProcessPorts { peers: &peers, clock: &clock, members: &members });
        node.start_copier(&workers[0]);
        let service_host = ServiceHost {
            name: node.name.clone(),
            setup: node.setup.clone(),
            topology: node.topology.clone(),
            everyone: node.everyone.clone(),
            net: node.net.clone(),
            clock: clock.clone(),
            members: members.clone(),
            instances: node.instances.clone(),
            workers: workers.clone(),
            archives: node.disk.instances.iter().map(|files| files.archive.clone()).collect(),
            services: node.services.clone(),
        };
        let NodeSetup { name, setup, everyone, net, disk, .. } = node;
        let own = LocalIdentity::new(CLUSTER, &name);
        let site = site_of(&name).to_owned();
        let args = GroupArgs {
            site: site.clone(),
            node: member(&name),
            members: everyone
                .iter()
                .filter(|other| site_of(other) == site)
                .map(|other| member(other))
                .collect(),
            heard_of: None,
            disk: Arc::new(disk.raft.reopened()),
            calls: Arc::new(PeerCalls::new(peers.clone(), own.clone())),
            timing: timing(&setup),
        };
        let group = Group::start(args).await.expect("what the node wrote can be read");
        let captured = workers.iter().filter_map(|worker| worker.captured.as_ref());
        let server = LinkServer {
            own,
            sources: Arc::new(ServedSources::of(captured)),
            clock: clock.clone(),
            status: Arc::new(String::new),
            answers: Some(Arc::new(group.clone())),
        };
        if let Some(link) = link.clone() {
            let (server, never_hangs_up) = (server.clone(), watch::channel(()).1);
            tokio::spawn(async move { link.run(server, never_hangs_up).await });
        }
        let accept = move |stream| {
            let server = server.clone();
            handle.spawn(async move { server.serve(stream).await });
        };
        net.listen(&name, &peer_address(&name), Arc::new(accept));
        let peer_address_of: PeerAddressOf = Arc::new(|other| Some(peer_address(other)));
        let membership = SiteMembership::take(group.clone(), &name, peer_address_of, &workers);
        let instances: Vec<String> = workers.iter().map(|worker| worker.instance.clone()).collect();
        group.coordinate(gather(members, &site, move || instances.clone()));
        service_host.start(&group);
        // Gossip tells which node of a site to ask, and costs much where there is no choice.
        let spoken_to = if setup.nodes > 1 { everyone } else { Vec::new() };
        let speaking =
            tokio::spawn(speak(net.clone(), name.clone(), now_ms(), spoken_to, workers.clone(), telling));
        let is_first = running.set(Running { group: group.clone(), workers }).is_ok();
        assert!(is_first, "a process starts once");

        // The sender lives as long as the process.
        let _ = leave.wait_for(|leave| *leave).await;
        membership.leave(DRAIN_MAX).await;
        speaking.abort();
        group.stop().await;
        if let Some(link) = link {
            link.close().await;
        }
        net.hang_up(&name);
        let _ = left.set(());
    }
}

fn timing(setup: &Setup) -> Timing {
    match setup.scene == Scene::TwoOwners || setup.has(Mutation::LongLeases) {
        true => Timing { lease: Duration::from_secs(5), ..Timing::default() },
        false => Timing::default(),
    }
}

fn member(name: &str) -> Member {
    Member { name: name.to_owned(), peer: peer_address(name), zone: String::new() }
}
