//! Builds each direction whose target is at this site. It translates the channel's configuration into the
//! arguments of the direction's actor, and connects the actor to the target database and the source's node.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::watch;
use weft_actors::direction::args::{DirectionArgs, PullFrom};
use weft_actors::direction::holding::Holding;
use weft_actors::direction_report::metrics::DirectionMetrics;
use weft_actors::link::addresses::Addresses;
use weft_actors::link::puller::{self, PullerConfig};
use weft_actors::node::direction::RunningDirection;
use weft_actors::shared_cell::SharedCell;
use weft_actors::trace::direction::DirectionTrace;
use weft_core::apply::applier::batch::ApplyConfig;
use weft_core::apply::applier::merge::{Merging, Sums};
use weft_core::apply::applier::queue::{MANY_TABLES, ROWS_ENOUGH};
use weft_core::capture::ddl::DdlPolicy;
use weft_core::common::instance::InstanceId;
use weft_core::transport::channel::schedule::ScheduleConfig;
use weft_core::transport::filter::decide::ConflictRule;

use crate::config::{Channel as ChannelOptions, Deployment, Direction, Instance};
use crate::node::neighbours::Neighbours;
use crate::node::serving::context::NodeContext;
use crate::node::serving::instance::LocalInstance;
use crate::node::serving::traces::Traces;
use weft_mysql::apply::history::TargetHistory;
use weft_mysql::apply::{ServerTarget, TargetOptions};
use weft_mysql::servers::Servers;

/// The limits of a window, which is the group of units that are merged at a time. A larger window would only
/// wait longer for its slowest unit.
const WINDOW_UNITS_MAX: usize = 2_000;
const WINDOW_ROWS_MAX: usize = 5_000;
const WINDOW_BYTES_MAX: usize = 16 << 20;
/// The maximum number of units above the watermark. It limits the size of marks, and how much a recovery must
/// read.
const ABOVE_WATERMARK_MAX: u64 = 50_000;

/// Builds all directions into the node's site. `servers` has the servers of the site's instances.
pub fn plan_all(
    context: &NodeContext,
    neighbours: &Neighbours,
    here: &[LocalInstance],
    servers: &BTreeMap<String, Arc<Servers>>,
    traces: Option<&Traces>,
) -> Vec<Arc<RunningDirection>> {
    let node = &context.node;
    neighbours
        .deployment
        .directions_into(&node.site)
        .map(|(channel, direction)| {
            let target = here.iter().find(|one| one.captured.name == direction.to);
            let trace =
                traces.map(|traces| traces.of_direction(&channel.name, direction)).unwrap_or_default();
            let planned = plan(
                context,
                neighbours,
                (channel, direction),
                target,
                servers[&direction.to].clone(),
                trace,
            );
            if let Some(target) = target {
                let from = (channel.name.clone(), direction.from.clone());
                target.captured.has_inbound(from, planned.status_cell.clone());
            }
            Arc::new(planned)
        })
        .collect()
}

/// See [`weft_core::transport::cascade::CascadeGraph::in_mesh`].
fn mesh_of(deployment: &Deployment, direction: &Direction) -> Vec<InstanceId> {
    let are_joined = |from: &str, to: &str| {
        deployment.directions().any(|(channel, one)| channel.is_two_way() && one.from == from && one.to == to)
    };
    let names = deployment
        .instances
        .keys()
        .filter(|name| are_joined(name, &direction.from) && are_joined(name, &direction.to));
    let mut mesh = Vec::from_iter(names.map(|name| deployment.instances[name].id));
    if !mesh.is_empty() {
        mesh.push(deployment.instances[&direction.from].id);
    }
    mesh
}

fn plan(
    context: &NodeContext,
    neighbours: &Neighbours,
    (channel, direction): (&ChannelOptions, &Direction),
    target: Option<&LocalInstance>,
    servers: Arc<Servers>,
    trace: DirectionTrace,
) -> RunningDirection {
    let NodeContext { node, watermarks, clock, peers, .. } = context;
    let deployment = &neighbours.deployment;
    let source = &deployment.instances[&direction.from];
    let mut options =
        TargetOptions::new(servers.primary().endpoint, &direction.to, &channel.name, &direction.from);
    options.merges = channel.is_merged_at(&direction.to);
    let decides = channel.decider.as_deref() == Some(direction.to.as_str()) && !options.merges;
    options.decides = decides;
    options.alert_losses = channel.alert_losses_at(&direction.to);
    options.by_version = channel.rule == ConflictRule::LastWriteWins;
    options.transforms = channel.transforms(direction);
    options.history =
        target.map(|target| TargetHistory::of(target.captured.args.buffer.clone())).unwrap_or_default();
    options.replicates = channel.ddl == DdlPolicy::Replicate;
    options.replicates_triggers = channel.stored_objects;
    options.refuses_triggers = !channel.accept.contains("grant-replay");
    options.cascades_in = Some(channel.tables_at(&direction.to));
    options.upgrade = neighbours.upgrade_gate();
    options.mesh = mesh_of(deployment, direction);
    let server = Arc::new(ServerTarget::among(options, servers, target.is_some()));
    let holding = Holding {
        policy: channel.ddl,
        fuse: channel.fuse,
        ddl_rows_max: channel.ddl_rows_max,
        is_compared: channel.verify.is_some(),
        migration_tables: channel.migration_tables.clone(),
        delay: channel.delay.unwrap_or_default(),
        two_way: channel.is_two_way(),
        filter: deployment.row_filter(channel, direction),
        target: server.clone(),
        source: context.sources.clone(),
        history: target.map(|target| target.captured.args.buffer.clone()),
        held_queue: None,
    };
    let peers = peers.clone();
    let puller = PullerConfig {
        addresses: Addresses::by({
            let (neighbours, from) = (neighbours.clone(), direction.from.clone());
            move || neighbours.around(&from).into_iter().map(|(_, peer)| peer).collect()
        }),
        cluster: deployment.cluster.clone(),
        node: node.id.clone(),
        source: direction.from.clone(),
        channel: channel.name.clone(),
        filter: holding.filter.clone(),
        after: None,
        renews_to: None,
        receipts: None,
        window_bytes: channel.in_flight.0,
        packed: source.site != node.site,
    };
    let paused = watch::Sender::new(false);
    let args = DirectionArgs {
        channel: channel.name.clone(),
        source: direction.from.clone(),
        target_name: direction.to.clone(),
        limit: channel.limit,
        replica_lag_max: channel.replica_lag_max,
        schedule: ScheduleConfig {
            consistency: channel.consistency,
            shards: channel.shards,
            window_units_max: WINDOW_UNITS_MAX,
            window_rows_max: WINDOW_ROWS_MAX,
            window_bytes_max: WINDOW_BYTES_MAX,
            // Enough rows for one batch that is running, and one that is prepared meanwhile.
            enough_rows: 2 * (channel.batch_rows_max as usize).min(ROWS_ENOUGH) as u64,
            above_watermark_max: ABOVE_WATERMARK_MAX,
            many_tables: MANY_TABLES,
            tables: channel.tables_at(&direction.from),
        },
        transforms: channel.transforms(direction),
        apply: ApplyConfig {
            rule: channel.rule,
            names_versions: deployment.is_source(&direction.to),
            source: source.id,
            target: deployment.instances[&direction.to].id,
            began_with_different_rows: channel.is_two_way()
                && deployment.group(channel).iter().any(|one| one.copies),
            decides,
            passes_on: deployment.passes_on(channel, &direction.to)
                || deployment.is_failover_target(channel, direction),
            merging: merging(channel, &deployment.instances[&direction.to]),
            row_events: weft_core::apply::applier::batch::row_events,
        },
        batch_rows_max: channel.batch_rows_max as usize,
        fence_timeout: channel.fence_timeout,
        target: server,
        holding: Some(holding),
        ledger: target.map(|target| target.captured.args.ledger.clone()),
        pulls: Arc::new(move |PullFrom { after, renews_to, receipts }| {
            puller::spawn(peers.clone(), PullerConfig { after, renews_to, receipts, ..puller.clone() })
        }),
        check_start: Some(context.check_start(deployment, &channel.name)),
        is_relayed: !deployment.behind(channel, direction).is_empty(),
        copy: Arc::default(),
        paused: paused.subscribe(),
        watermarks: watermarks.clone(),
        clock: clock.clone(),
        status_cell: SharedCell::default(),
        metrics: DirectionMetrics::new(&channel.name, &direction.from, &direction.to),
        trace,
    };
    RunningDirection::new(args, paused)
}

fn merging(channel: &ChannelOptions, target: &Instance) -> Merging {
    match channel.sums() {
        Some(sums) if channel.is_merged_at(&target.name) => {
            Merging::Here(target.id, Arc::new(Sums::new(sums)))
        }
        Some(_) => Merging::Elsewhere,
        None => Merging::No,
    }
}
