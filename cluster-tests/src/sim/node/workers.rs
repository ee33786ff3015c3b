//! Builds the instance workers of a simulated node. They run the real replicators, followers and directions
//! on the simulator's ports.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use weft_actors::binlog::args::{OutgoingChannel, ReplicatorArgs};
use weft_actors::binlog::follow::args::FollowerArgs;
use weft_actors::binlog::ledger::SharedLedger;
use weft_actors::direction::args::{DirectionArgs, PullFrom};
use weft_actors::direction_report::metrics::DirectionMetrics;
use weft_actors::link::addresses::Addresses;
use weft_actors::link::puller::{self, PullerConfig};
use weft_actors::node::captured::{CapturedInstance, Inbound, Relays, inbound_time};
use weft_actors::node::direction::RunningDirection;
use weft_actors::node::facts::service_order;
use weft_actors::node::instance_worker::{InstanceWorker, Role};
use weft_actors::ports::{Clock, EventBuffer, Peers, Source};
use weft_actors::shared_cell::SharedCell;
use weft_actors::trace::direction::DirectionTrace;
use weft_actors::trace::source::SourceTrace;
use weft_actors::upgrade::UpgradeGate;
use weft_core::apply::applier::batch::{ApplyConfig, row_events};
use weft_core::apply::applier::merge::{Merging, Sums};
use weft_core::capture::ledger::Ledger;
use weft_core::cluster::gossip::liveness::Members;
use weft_core::common::scn::Scn;
use weft_core::common::tables::NameCase;
use weft_core::transport::cascade::{CascadeGraph, CascadeKey};
use weft_core::transport::channel::schedule::ScheduleConfig;
use weft_core::transport::channel::throttle::RateLimit;
use weft_core::transport::filter::decide::ConflictRule;
use weft_core::transport::filter::transform::Transforms;

use super::gossip::peer_address;
use super::{CLUSTER, NodeSetup};
use crate::sim::instance::Instance;
use crate::sim::mutation::Mutation;
use crate::sim::net::site_of;
use crate::sim::ports::ServerRoute;
use crate::sim::ports::copy::ModelCopier;
use crate::sim::ports::lossy::LossyPeers;
use crate::sim::ports::source::ModelSource;
use crate::sim::ports::target::ModelTarget;
use crate::sim::services::captured_feeds;
use crate::sim::topology::{ModelInstanceId, tables};

const FOLLOW_WINDOW_BYTES: u64 = 64 << 10;

/// What a process provides to its instance workers.
pub struct ProcessPorts<'a> {
    pub peers: &'a Arc<dyn Peers>,
    pub clock: &'a Arc<dyn Clock>,
    pub members: &'a watch::Receiver<Arc<Members>>,
}

impl NodeSetup {
    /// One for each instance of the site.
    pub(super) fn workers(&self, own: &ProcessPorts<'_>) -> Vec<Arc<InstanceWorker>> {
        self.instances.iter().map(|instance| Arc::new(self.worker(own, instance))).collect()
    }

    pub(super) fn start_copier(&self, worker: &InstanceWorker) {
        if let Some(from) = &self.fills_from {
            let (source, target) = (self.way(from), self.way(&self.instances[0]));
            tokio::spawn(ModelCopier { source, target, direction: worker.directions[0].clone() }.run());
        }
    }

    pub(super) fn way(&self, instance: &Instance) -> ServerRoute {
        let (net, setup) = (self.net.clone(), self.setup.clone());
        ServerRoute { net, node: self.name.as_str().into(), instance: instance.clone(), setup }
    }

    fn worker(&self, own: &ProcessPorts<'_>, instance: &Instance) -> InstanceWorker {
        let site = instance.place.site;
        let captured = self.setup.is_source(site).then(|| Arc::new(self.captured(own, instance)));
        let directions = self.topology.sources(site).map(|from| {
            let direction = self.direction(own, instance, captured.as_deref(), instance.place.at(from));
            if let Some(captured) = &captured {
                captured.has_inbound(
                    (direction.channel.clone(), direction.from.clone()),
                    direction.status_cell.clone(),
                );
            }
            Arc::new(direction)
        });
        InstanceWorker {
            instance: instance.name.to_string(),
            directions: directions.collect(),
            resolver: self.resolver(instance, captured.as_deref()),
            captured,
            role: watch::Sender::new(Role::Rest),
            reach_check: SharedCell::default(),
        }
    }

    fn relays(&self, place: ModelInstanceId) -> Relays {
        let relay = |target| {
            let behind = self.topology.behind(place.site, target).into_iter();
            let behind: Vec<_> = behind.map(|from| (place.channel(from), place.at(from).name())).collect();
            (!behind.is_empty()).then(|| ((place.channel(target), place.at(target).id()), behind))
        };
        self.topology.targets(place.site).filter_map(relay).collect()
    }

    fn captured(&self, own: &ProcessPorts<'_>, instance: &Instance) -> CapturedInstance {
        let place = instance.place;
        let held = &self.disk.instances[place.group];
        let inbound = Inbound::default();
        let outgoing = |target| OutgoingChannel { channel: place.channel(target), start: None };
        let capture = ReplicatorArgs {
            instance: place.name(),
            id: place.id(),
            source: Source::of(ModelSource { way: self.way(instance), buffer: held.buffer.clone() }),
            newest: watch::Sender::new(held.buffer.newest().unwrap_or(Scn::ZERO)),
            buffer: Arc::new(held.buffer.clone()),
            store: Arc::new(held.store.clone()),
            ledger: Arc::new(SharedLedger::new(Ledger::default())),
            clock: own.clock.clone(),
            feeds: captured_feeds(&self.setup, place),
            wanted: vec![tables()],
            merges: Vec::from_iter((self.setup.merges && place.site == 0).then(tables)),
            outgoing: self.topology.targets(place.site).map(outgoing).collect(),
            heartbeat: Some(Duration::from_secs(1)),
            upgrade: UpgradeGate::default(),
            leaves_room: self.setup.is_linked(),
            conflict_window: self.setup.conflict_window,
            inbound_time: inbound_time(inbound.clone()),
            checkpoint_interval: Duration::from_secs(1),
            spill_bytes: self.setup.spill_bytes,
            reached: SharedCell::default(),
            starts: SharedCell::default(),
            readers: watch::Sender::default(),
            status_cell: SharedCell::default(),
            trace: SourceTrace::default(),
        };
        let master = watch::Sender::new(None);
        let following = FollowerArgs {
            capture: Arc::new(capture),
            watermarks: Arc::new(held.store.clone()),
            peers: own.peers.clone(),
            master: master.subscribe(),
            cluster: CLUSTER.to_owned(),
            node: self.name.clone(),
            window_bytes: FOLLOW_WINDOW_BYTES,
        };
        CapturedInstance::new(following, master, inbound, self.relays(place))
    }

    /// The direction into an instance.
    fn direction(
        &self,
        own: &ProcessPorts<'_>,
        target: &Instance,
        captured: Option<&CapturedInstance>,
        source: ModelInstanceId,
    ) -> RunningDirection {
        let (setup, place, from) = (&self.setup, target.place, &source.name());
        let (channel, store) = (place.channel(source.site), &self.disk.instances[place.group].store);
        let ledger = captured.map(|captured| captured.args.ledger.clone());
        let is_relayed = !self.topology.behind(source.site, place.site).is_empty();
        let puller = PullerConfig {
            addresses: self.addresses(own, from),
            cluster: CLUSTER.to_owned(),
            node: self.name.clone(),
            source: from.to_owned(),
            channel: channel.clone(),
            filter: self.topology.filter(source.site, place),
            after: None,
            renews_to: None,
            receipts: None,
            window_bytes: setup.credit_bytes,
            packed: true,
        };
        let peers: Arc<dyn Peers> = match setup.has(Mutation::NoEvictionForwarding) {
            true => Arc::new(LossyPeers(own.peers.clone())),
            false => own.peers.clone(),
        };
        let paused = watch::Sender::new(false);
        let cascades = self.cascades(source.site, place);
        let server =
            Arc::new(ModelTarget::new(self.way(target), source, cascades, store.clone(), ledger.clone()));
        let args = DirectionArgs {
            metrics: DirectionMetrics::new(&channel, from, &target.name),
            trace: DirectionTrace::default(),
            channel,
            source: from.to_owned(),
            target_name: place.name(),
            limit: RateLimit::default(),
            replica_lag_max: None,
            copy: Arc::default(),
            holding: self.holding((source, place), server.clone(), captured),
            check_start: None,
            schedule: ScheduleConfig {
                consistency: setup.consistency,
                shards: setup.shards,
                window_units_max: setup.window_units,
                window_rows_max: 12.max(2 * setup.batch_rows),
                window_bytes_max: 1 << 20,
                enough_rows: 10.max(2 * setup.batch_rows as u64),
                above_watermark_max: setup.above_watermark,
                many_tables: 2,
                tables: tables(),
            },
            transforms: Transforms::default(),
            apply: ApplyConfig {
                rule: if captured.is_some() { ConflictRule::LastWriteWins } else { ConflictRule::None },
                names_versions: captured.is_some(),
                source: source.id(),
                target: place.id(),
                began_with_different_rows: false,
                decides: setup.rule_at(place.site).is_some(),
                merging: match (setup.merges, place.site) {
                    (false, _) => Merging::No,
                    (true, 0) => Merging::Here(place.id(), Arc::new(Sums::new(["shop.plain.value"]))),
                    (true, _) => Merging::Elsewhere,
                },
                passes_on: self.topology.passes_on(place.site),
                row_events,
            },
            batch_rows_max: setup.batch_rows,
            fence_timeout: Duration::from_secs(2),
            target: server,
            ledger,
            pulls: Arc::new(move |PullFrom { after, renews_to, receipts }| {
                puller::spawn(peers.clone(), PullerConfig { after, renews_to, receipts, ..puller.clone() })
            }),
            is_relayed: is_relayed && !setup.has(Mutation::NoRelayFloor),
            paused: paused.subscribe(),
            watermarks: Arc::new(store.clone()),
            clock: own.clock.clone(),
            status_cell: SharedCell::default(),
        };
        RunningDirection::new(args, paused)
    }

    /// The foreign keys that the direction from a site into an instance goes by.
    fn cascades(&self, from: usize, to: ModelInstanceId) -> CascadeGraph {
        let keys = self.setup.foreign_keys.iter().map(|key| key.described());
        if !self.setup.is_linked() || self.setup.is_one_way() {
            return CascadeGraph::new(keys.filter(CascadeKey::acts), NameCase::Matters);
        }
        let is_shown =
            |key: &CascadeKey| key.on_delete.is_some() || !self.setup.has(Mutation::NoRestrictKeys);
        let is_third = |site: &usize| self.topology.sources(from).any(|other| other == *site);
        let mut mesh = Vec::from_iter(self.topology.sources(to.site).filter(is_third));
        if !mesh.is_empty() {
            mesh.push(from);
        }
        let mesh = mesh.into_iter().map(|site| to.at(site).id()).collect();
        CascadeGraph::two_way(keys.filter(is_shown).collect(), NameCase::Matters).in_mesh(mesh)
    }

    /// The nodes that may serve a source, the best first.
    fn addresses(&self, own: &ProcessPorts<'_>, source: &str) -> Addresses {
        let of_site = |node: &&String| site_of(node) == site_of(source);
        let nodes: Vec<String> = self.everyone.iter().filter(of_site).cloned().collect();
        let (members, source) = (own.members.clone(), source.to_owned());
        Addresses::by(move || {
            let (mut nodes, members) = (nodes.clone(), members.borrow().clone());
            nodes.sort_by_key(|node| service_order(&members, &source, node));
            nodes.iter().map(|node| peer_address(node)).collect()
        })
    }
}
