//! Builds the replicator, which captures the binlog, for each source instance of this site. It opens the
//! instance's event buffer and stored state, and connects them to the database.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use weft_actors::binlog::args::{OutgoingChannel, ReplicatorArgs};
use weft_actors::binlog::follow::args::FollowerArgs;
use weft_actors::binlog::ledger::SharedLedger;
use weft_actors::node::captured::{CapturedInstance, Inbound, InboundDirection, Relays, inbound_time};
use weft_actors::node::progress::ProgressReporter;
use weft_actors::ports::{EventBuffer, Source};
use weft_actors::shared_cell::SharedCell;
use weft_core::capture::ledger::Ledger;
use weft_core::common::scn::Scn;

use crate::config::{Deployment, Instance, ServerAccess};
use crate::node::error::NodeError;
use crate::node::neighbours::Neighbours;
use crate::node::serving::context::NodeContext;
use crate::node::serving::global_source;
use crate::node::serving::store::InstanceStore;
use crate::node::serving::traces::Traces;
use weft_mysql::servers::Servers;
use weft_mysql::source::ServerSource;
use weft_storage::buffer::{BufferOptions, MmapBuffer};

/// A transaction larger than this is spilled to disk while it is read, and passes every later stage in parts
/// of this size. A part needs many times its size for its frame and the plan of its rows, and is planned in
/// one step. With narrow rows, 2 MiB are 80,000 rows.
const SPILL_BYTES: usize = 2 << 20;
/// The maximum number of bytes in flight from an instance's serving node to a follower.
const FOLLOW_WINDOW_BYTES: u64 = 16 << 20;
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(30);

/// An instance whose binlog this node captures.
pub struct LocalInstance {
    pub captured: Arc<CapturedInstance>,
    /// Shared with the directions into the instance, so that they write to the server that is captured. A
    /// global instance has none.
    pub servers: Option<Arc<Servers>>,
}

/// Opens the stored state of every instance of this site from which a channel or feed reads.
///
/// # Errors
/// The data directory or a password cannot be read.
pub fn open_all(
    context: &NodeContext,
    neighbours: &Neighbours,
    traces: Option<&Traces>,
) -> Result<Vec<LocalInstance>, NodeError> {
    let deployment = &neighbours.deployment;
    let site = &context.node.site;
    let here = deployment.instances.values().filter(|instance| instance.site == *site);
    // Replicas get a global binlog from its files, so it is captured only for other readers.
    here.filter(|instance| deployment.is_source(&instance.name))
        .filter(|instance| instance.global.is_none() || deployment.has_readers(&instance.name))
        .map(|instance| LocalInstance::open(context, neighbours, instance, traces))
        .collect()
}

/// The instance's servers, with their passwords resolved.
///
/// # Errors
/// A password is named by a file or variable that is not there.
pub fn servers(deployment: &Deployment, instance: &Instance) -> Result<Arc<Servers>, NodeError> {
    let endpoints = instance.servers()?.iter().map(ServerAccess::endpoint).collect();
    Ok(Arc::new(
        Servers::new(&instance.name, endpoints).with_apply_account(deployment.apply_account(instance)?),
    ))
}

impl LocalInstance {
    fn open(
        context: &NodeContext,
        neighbours: &Neighbours,
        instance: &Instance,
        traces: Option<&Traces>,
    ) -> Result<LocalInstance, NodeError> {
        let NodeContext { node, data, watermarks, clock, peers, .. } = context;
        let deployment: &Deployment = &neighbours.deployment;
        let servers = instance.global.is_none().then(|| servers(deployment, instance)).transpose()?;
        let archive = context.archives.of(data, instance).map(|archive| archive as _);
        let options = BufferOptions {
            instance: instance.name.clone(),
            budget_bytes: instance.buffer.0,
            segment_bytes: instance.segment.0,
        };
        let (buffer, report) = MmapBuffer::open(&data.buffer(&instance.name), options)?;
        let buffer = Arc::new(buffer);
        tracing::info!(instance = instance.name, %report, "the event buffer is open");
        let (newest, _) = watch::channel(buffer.newest().unwrap_or(Scn::ZERO));
        let touching =
            deployment.directions().filter(|(_, d)| d.from == instance.name || d.to == instance.name);
        let mut outgoing: Vec<OutgoingChannel> = deployment
            .directions()
            .filter(|(_, direction)| direction.from == instance.name)
            .map(|(channel, direction)| OutgoingChannel {
                channel: channel.name.clone(),
                start: channel.start_at(&direction.from).cloned(),
            })
            .collect();
        // A channel with several targets has a direction for each, but only one start position.
        outgoing.dedup_by(|one, before| one.channel == before.channel);
        let merged = deployment.channels.values().filter(|channel| channel.is_merged_at(&instance.name));
        let inbound = Inbound::default();
        let reporter = deployment.report_scope(&instance.name).map(|scope| ProgressReporter {
            instance: instance.id,
            scope,
            inbound: inbound.clone(),
            buffer: buffer.clone(),
        });
        let source = match &servers {
            Some(servers) => {
                let source = ServerSource::among(servers.clone(), &instance.name, &node.id);
                Source::of(source.with_archive(archive).with_reporter(reporter))
            }
            None => {
                let log = context
                    .archives
                    .global(data, instance)
                    .expect("an instance without servers is a global one");
                global_source::source(deployment, &instance.name, log.released(), &node.id)?
            }
        };
        let relays = relays(deployment, &instance.name);
        let trace = traces.map(|traces| traces.of_source(instance, !relays.is_empty())).unwrap_or_default();
        let mut feeds = deployment.captured_feeds(&instance.name);
        for (global, options) in
            deployment.globals().filter(|(_, options)| options.has_member(&instance.name))
        {
            feeds.add_global(&global.name, options.routes.tables.clone());
        }
        let args = ReplicatorArgs {
            instance: instance.name.clone(),
            id: instance.id,
            source,
            buffer: buffer.clone(),
            store: Arc::new(InstanceStore::open(data.clone(), &instance.name, buffer)?),
            ledger: Arc::new(SharedLedger::new(Ledger::default())),
            clock: clock.clone(),
            wanted: touching.map(|(channel, _)| channel.tables_at(&instance.name)).collect(),
            feeds,
            merges: merged.map(|channel| channel.tables_at(&instance.name)).collect(),
            outgoing,
            heartbeat: instance.heartbeat,
            upgrade: neighbours.upgrade_gate(),
            leaves_room: leaves_room(deployment, &instance.name),
            conflict_window: instance.conflict_window,
            inbound_time: inbound_time(inbound.clone()),
            checkpoint_interval: CHECKPOINT_INTERVAL,
            spill_bytes: SPILL_BYTES,
            newest,
            reached: SharedCell::default(),
            starts: SharedCell::default(),
            readers: watch::Sender::default(),
            status_cell: SharedCell::default(),
            trace,
        };
        let master = watch::Sender::new(None);
        let following = FollowerArgs {
            capture: Arc::new(args),
            watermarks: watermarks.clone(),
            peers: peers.clone(),
            master: master.subscribe(),
            cluster: deployment.cluster.clone(),
            node: node.id.clone(),
            window_bytes: FOLLOW_WINDOW_BYTES,
        };
        let captured = CapturedInstance::new(following, master, inbound, relays);
        Ok(LocalInstance { captured: Arc::new(captured), servers })
    }
}

/// For each direction that relays other instances' changes from this instance, returns the directions that
/// deliver those changes.
fn relays(deployment: &Deployment, instance: &str) -> Relays {
    let outgoing = deployment.directions().filter(|(_, direction)| direction.from == instance);
    let relays = outgoing.map(|(channel, direction)| {
        let behind = deployment.behind(channel, direction).into_iter();
        let behind = behind.map(|(channel, inbound)| (channel.name.clone(), inbound.from.clone()));
        ((channel.name.clone(), deployment.instances[&direction.to].id), behind.collect())
    });
    relays.filter(|(_, behind): &(_, Vec<InboundDirection>)| !behind.is_empty()).collect()
}

/// Whether the instance is one of three or more that replicate both ways.
fn leaves_room(deployment: &Deployment, instance: &str) -> bool {
    let two_way = deployment.channels.values().filter(|channel| channel.is_two_way());
    let instances: BTreeSet<&str> = two_way.flat_map(|channel| channel.instances()).collect();
    instances.len() > 2 && instances.contains(instance)
}
