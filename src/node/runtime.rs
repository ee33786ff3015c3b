//! The part of a node's state that depends on the configuration: event buffers, instance workers, directions
//! and so on. The node builds a new [`Runtime`] whenever its site agrees on another configuration.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use weft_actors::copier::job_list::CopyJobList;
use weft_actors::link::{FollowHandle, SourceHandle, Sources};
use weft_actors::node::captured::ServedSources;
use weft_actors::node::instance_worker::{InstanceWorker, Role};
use weft_actors::shared_cell::SharedCell;
use weft_core::cluster::site::file_digest;
use weft_core::outputs::feed::throttle::ReaderCpuBudget;
use weft_core::transport::link::message::Pull;

use crate::config::{Deployment, SinkAccess};
use crate::copy::source::TableOrigin;
use crate::node::error::NodeError;
use crate::node::neighbours::Neighbours;
use crate::node::preflight::refuse_what_cannot_work;
use crate::node::serving::archive::{self, ArchivePlan};
use crate::node::serving::context::NodeContext;
use crate::node::serving::homes::{self, LocalMap};
use crate::node::serving::instance::{self, LocalInstance};
use crate::node::serving::switchover::SwitchoverSlot;
use crate::node::serving::traces::Traces;
use crate::node::serving::{direction, resolver};
use crate::watch::marks::InstanceMarks;
use crate::watch::report::WatchReport;
use weft_mysql::apply::table_session::shape_sessions::ShapeSessions;
use weft_mysql::binlog_end::BinlogEndReader;
use weft_mysql::migrations::MigrationStore;
use weft_mysql::servers::Servers;

/// Everything that a node builds from one configuration.
pub struct Runtime {
    pub neighbours: Neighbours,
    /// Whether the configuration has been loaded completely.
    pub is_open: bool,
    /// Why this node cannot load the site's configuration. It is `None` after a success, and before the first
    /// attempt.
    pub trouble: Option<String>,
    pub workers: Vec<Arc<InstanceWorker>>,
    /// The servers of each instance for which this node has an instance worker. A global instance has none, and is
    /// therefore in none of the maps below that describe a database.
    pub servers: BTreeMap<String, Arc<Servers>>,
    /// By instance, and then by channel or `feed NAME`: a warning about a cascade that is neither logged nor
    /// reproduced.
    pub unlogged: BTreeMap<String, SharedCell<BTreeMap<String, String>>>,
    /// By instance, and then by channel: a warning that the instance generates another site's AUTO_INCREMENT
    /// values.
    pub auto_increment: BTreeMap<String, SharedCell<BTreeMap<String, String>>>,
    /// By instance: whether this node serves it and its database does not respond.
    pub is_down: BTreeMap<String, SharedCell<bool>>,
    /// By instance, and then by channel: the number of conflicts logged in the last day, or `None` before the
    /// first count.
    pub conflicts_24h: BTreeMap<String, SharedCell<Option<BTreeMap<String, u64>>>>,
    /// By channel: the results of its continuous comparison, if that runs on this node.
    pub watched: BTreeMap<String, SharedCell<WatchReport>>,
    /// By instance: its unverified and differing tables, while this node serves it.
    pub marks: BTreeMap<String, InstanceMarks>,
    /// By instance: the approvals of its migrations.
    pub migrations: BTreeMap<String, MigrationStore>,
    /// By name: the home maps that this site has.
    pub homes: BTreeMap<String, LocalMap>,
    /// By instance: asks its primary where the binlog ends.
    pub binlog_ends: BTreeMap<String, BinlogEndReader>,
    /// By application: the sessions that read its snapshots while this node serves its instance.
    pub shape_sessions: BTreeMap<String, ShapeSessions>,
    /// By instance of a two-way channel: its fence, and the switchover to it.
    pub switchovers: BTreeMap<String, SwitchoverSlot>,
    /// The copy jobs of each direction into this site.
    pub job_lists: Vec<CopyJobList>,
    /// By feed: its sink, if the feed's instance is at this site.
    pub sinks: BTreeMap<String, SinkAccess>,
    /// The CPU budget of feed readers, or `None` if they are not throttled.
    pub reader_ration: SharedCell<Option<ReaderCpuBudget>>,
    /// By instance: the settings of its binlog archive.
    pub archives: BTreeMap<String, ArchivePlan>,
    /// Cancelled when the event buffers are about to be reopened, or the node exits.
    pub closed: CancellationToken,
    served: ServedSources,
    /// `None` if tracing is off.
    pub traces: Option<Traces>,
}

impl Runtime {
    /// Returns a runtime in which nothing runs. The configuration only provides the addresses of the other
    /// nodes.
    pub fn closed(context: &NodeContext, deployment: Deployment, trouble: Option<String>) -> Runtime {
        let neighbours = context.neighbours(deployment);
        Runtime {
            neighbours,
            is_open: false,
            trouble,
            workers: Vec::new(),
            servers: BTreeMap::new(),
            unlogged: BTreeMap::new(),
            auto_increment: BTreeMap::new(),
            is_down: BTreeMap::new(),
            conflicts_24h: BTreeMap::new(),
            watched: BTreeMap::new(),
            marks: BTreeMap::new(),
            migrations: BTreeMap::new(),
            homes: BTreeMap::new(),
            binlog_ends: BTreeMap::new(),
            shape_sessions: BTreeMap::new(),
            switchovers: BTreeMap::new(),
            job_lists: Vec::new(),
            sinks: BTreeMap::new(),
            reader_ration: SharedCell::default(),
            archives: BTreeMap::new(),
            closed: CancellationToken::new(),
            served: ServedSources::of([]),
            traces: None,
        }
    }

    /// Where the tables are of an instance for which this node has an instance worker.
    pub fn table_origin(&self, instance: &str) -> TableOrigin {
        let plan = self.archives.get(instance);
        match plan.and_then(|plan| plan.members.0.clone().zip(plan.log.0.clone())) {
            Some((members, log)) => TableOrigin::Global(members, log),
            None => TableOrigin::Server(self.servers[instance].clone()),
        }
    }

    /// Opens the stored state of every instance of the node's site, and prepares the actors that run for it.
    ///
    /// # Errors
    /// The data directory, a password or an address cannot be read, or replication would be wrong.
    pub async fn open(context: &NodeContext, deployment: Deployment) -> Result<Runtime, NodeError> {
        let node = &context.node;
        let neighbours = context.neighbours(deployment);
        refuse_what_cannot_work(&neighbours.deployment, node).await?;
        let sinks = neighbours.deployment.sinks_at(&node.site)?;
        let archives = archive::plan_all((node, &context.data, &context.archives), &neighbours.deployment)?;
        let traces = Traces::open(context, &neighbours)?;
        let opened = instance::open_all(context, &neighbours, traces.as_ref())?;
        let deployment = &neighbours.deployment;
        let used: Vec<_> = deployment.at_work(&node.site).collect();
        let servers = |instance: &crate::config::Instance| {
            let here = opened.iter().find(|one| one.captured.name == instance.name);
            let known = here
                .and_then(|one| one.servers.clone())
                .map_or_else(|| instance::servers(deployment, instance), Ok)?;
            Ok((instance.name.clone(), known))
        };
        let databases = used.iter().copied().filter(|instance| instance.global.is_none());
        let servers = databases.map(servers).collect::<Result<BTreeMap<_, _>, NodeError>>()?;
        let directions = direction::plan_all(context, &neighbours, &opened, &servers, traces.as_ref());
        let served = ServedSources::of(opened.iter().map(|one| &one.captured));
        let worker = |instance: &crate::config::Instance| {
            let here: Option<&LocalInstance> = opened.iter().find(|one| one.captured.name == instance.name);
            let into = directions.iter().filter(|direction| direction.to == instance.name);
            Ok(Arc::new(InstanceWorker {
                instance: instance.name.clone(),
                resolver: here
                    .map_or(Ok(None), |one| resolver::plan_for(deployment, one, &context.home_rules))?,
                directions: into.cloned().collect(),
                captured: here.map(|one| one.captured.clone()),
                role: watch::Sender::new(Role::Rest),
                reach_check: SharedCell::default(),
            }))
        };
        let workers = used.iter().copied().map(worker).collect::<Result<_, NodeError>>()?;
        let auto_increment = servers.keys().map(|name| (name.clone(), SharedCell::default())).collect();
        let unlogged = servers.keys().map(|name| (name.clone(), SharedCell::default())).collect();
        let job_lists = directions
            .iter()
            .map(|one| CopyJobList::new(one.clone(), deployment.channels[&one.channel].copies))
            .collect();
        let marks = |(name, servers): (&String, &Arc<Servers>)| {
            (name.clone(), InstanceMarks::new(deployment, name, servers.clone()))
        };
        let is_two_way = |instance: &str| {
            deployment
                .directions()
                .any(|(channel, direction)| channel.is_two_way() && direction.to == instance)
        };
        let switchovers = opened.iter().filter(|one| is_two_way(&one.captured.name)).filter_map(|one| {
            Some((
                one.captured.name.clone(),
                SwitchoverSlot::new(one.captured.args.clone(), one.servers.clone()?),
            ))
        });
        let shape_sessions = deployment.apps_at(&node.site).filter_map(|(app, instance)| {
            let sessions =
                ShapeSessions::new(instance, servers.get(instance)?.clone(), app.spec.limits.sessions / 2);
            Some((app.spec.name.clone(), sessions))
        });
        Ok(Runtime {
            shape_sessions: shape_sessions.collect(),
            switchovers: switchovers.collect(),
            workers,
            marks: servers.iter().map(marks).collect(),
            homes: homes::open_all(deployment, &node.site, &servers),
            migrations: servers
                .iter()
                .map(|(name, servers)| (name.clone(), MigrationStore::new(name, servers.clone())))
                .collect(),
            binlog_ends: servers
                .iter()
                .map(|(name, servers)| (name.clone(), BinlogEndReader::new(name, servers.clone())))
                .collect(),
            conflicts_24h: servers.keys().map(|name| (name.clone(), SharedCell::default())).collect(),
            is_down: servers.keys().map(|name| (name.clone(), SharedCell::default())).collect(),
            servers,
            unlogged,
            auto_increment,
            watched: deployment.channels.keys().map(|name| (name.clone(), SharedCell::default())).collect(),
            job_lists,
            sinks,
            reader_ration: SharedCell::default(),
            archives,
            closed: CancellationToken::new(),
            served,
            traces,
            is_open: true,
            trouble: None,
            neighbours,
        })
    }

    /// Returns the instance's worker, if this node serves the instance.
    pub fn served(&self, instance: &str) -> Option<&InstanceWorker> {
        self.workers
            .iter()
            .find(|worker| worker.instance == instance && worker.is_served())
            .map(|worker| &**worker)
    }

    /// Whether this node serves the instance.
    pub fn serves(&self, instance: &str) -> bool {
        self.served(instance).is_some()
    }

    /// Returns whether this runtime is open and was built from the configuration `text`.
    pub fn run(&self, text: &str) -> bool {
        self.is_open && self.neighbours.deployment.text() == text
    }

    /// Returns the digest of the configuration in use, or 0 if none is open.
    pub fn config(&self) -> u64 {
        if self.is_open { file_digest(self.neighbours.deployment.text()) } else { 0 }
    }
}

/// A shared handle to the current runtime, for components that outlive a configuration.
#[derive(Clone)]
pub struct CurrentRuntime(Arc<RwLock<Arc<Runtime>>>);

impl CurrentRuntime {
    pub fn new(runtime: Runtime) -> CurrentRuntime {
        CurrentRuntime(Arc::new(RwLock::new(Arc::new(runtime))))
    }

    pub fn get(&self) -> Arc<Runtime> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// What the deadline of a request must add for a round trip through a message broker. It is zero without brokers.
    pub fn broker_delay(&self) -> Duration {
        self.get().neighbours.routes.delay_max()
    }

    pub fn set(&self, runtime: Runtime) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(runtime);
    }
}

impl Sources for CurrentRuntime {
    fn are_open(&self) -> bool {
        self.get().is_open
    }

    fn objection(&self, pull: &Pull) -> Option<String> {
        self.get().neighbours.deployment.objection(pull)
    }

    fn source(&self, full_name: &str) -> Option<Arc<SourceHandle>> {
        self.get().served.source(full_name)
    }

    fn master(&self, full_name: &str) -> Option<Arc<FollowHandle>> {
        self.get().served.master(full_name)
    }
}
