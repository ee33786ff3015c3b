//! All of a node that hangs on the configuration. It is made anew when the site agrees on another one.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use weft_actors::board::Board;
use weft_actors::copier::book::CopyBook;
use weft_actors::link::{MasterHandle, SourceHandle, Sources};
use weft_actors::node::captured::Served;
use weft_actors::node::post::{Post, Role};
use weft_core::feed::ration::ReaderRation;
use weft_core::link::message::Pull;
use weft_core::site::file_digest;

use crate::config::{Deployment, SinkAccess};
use crate::node::error::NodeError;
use crate::node::neighbours::Neighbours;
use crate::node::preflight::refuse_what_cannot_work;
use crate::node::serving::archive::{self, ArchivePlan};
use crate::node::serving::context::NodeContext;
use crate::node::serving::homes::{self, LocalMap};
use crate::node::serving::instance::{self, LocalInstance};
use crate::node::serving::switchover::SwitchoverSlot;
use crate::node::serving::traces::Traces;
use crate::node::serving::{direction, referee};
use crate::watch::marks::InstanceMarks;
use crate::watch::report::WatchReport;
use weft_mysql::binlog_end::BinlogEndReader;
use weft_mysql::migrations::MigrationStore;
use weft_mysql::servers::Servers;

/// What a node makes of one configuration.
pub struct Runtime {
    pub neighbours: Neighbours,
    /// Everything is open that the configuration asks for.
    pub is_open: bool,
    /// Why what the site agreed on cannot be opened here; None: it is, or nobody tried yet.
    pub trouble: Option<String>,
    pub posts: Vec<Arc<Post>>,
    /// The servers of each instance that this node has a post for.
    pub servers: BTreeMap<String, Arc<Servers>>,
    /// For each of these, by channel, or by `feed NAME`: a line about a cascade that is neither logged nor carried out.
    pub unlogged: BTreeMap<String, Board<BTreeMap<String, String>>>,
    /// For each of these, by channel: a warning that it generates another site's AUTO_INCREMENT values.
    pub auto_increment: BTreeMap<String, Board<BTreeMap<String, String>>>,
    /// For each of these: whether this node serves it, and its database does not answer.
    pub is_down: BTreeMap<String, Board<bool>>,
    /// For each of these, by channel: the conflicts of the last day on record there; None: not counted yet.
    pub conflicts_24h: BTreeMap<String, Board<Option<BTreeMap<String, u64>>>>,
    /// By channel: what its watcher has found, if that runs here.
    pub watched: BTreeMap<String, Board<WatchReport>>,
    /// By instance: its unverified and differing tables, while this node serves it.
    pub marks: BTreeMap<String, InstanceMarks>,
    /// By instance: the approvals of its migrations.
    pub migrations: BTreeMap<String, MigrationStore>,
    /// By name: the home maps that this site has.
    pub homes: BTreeMap<String, LocalMap>,
    /// By instance: asks its primary where the binlog ends.
    pub binlog_ends: BTreeMap<String, BinlogEndReader>,
    /// By instance of a two-way channel: its fence, and the switchover to it.
    pub switchovers: BTreeMap<String, SwitchoverSlot>,
    /// Of each direction into this site.
    pub books: Vec<CopyBook>,
    /// By feed: the sinks of those whose instance is at this site.
    pub sinks: BTreeMap<String, SinkAccess>,
    /// None: readers of feeds go as fast as they can.
    pub reader_ration: Board<Option<ReaderRation>>,
    /// By instance.
    pub archives: BTreeMap<String, ArchivePlan>,
    /// Its event buffers are about to be opened anew, or the node ends.
    pub closed: CancellationToken,
    served: Served,
    /// None: nothing is traced.
    pub traces: Option<Traces>,
}

impl Runtime {
    /// Nothing, while this configuration says where the others are.
    pub fn closed(context: &NodeContext, deployment: Deployment, trouble: Option<String>) -> Runtime {
        let neighbours = context.neighbours(deployment);
        Runtime {
            neighbours,
            is_open: false,
            trouble,
            posts: Vec::new(),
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
            switchovers: BTreeMap::new(),
            books: Vec::new(),
            sinks: BTreeMap::new(),
            reader_ration: Board::default(),
            archives: BTreeMap::new(),
            closed: CancellationToken::new(),
            served: Served::of([]),
            traces: None,
        }
    }

    /// Opens what the node keeps of every instance of its site, and plans what runs there.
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
            let known =
                here.map_or_else(|| instance::servers(deployment, instance), |one| Ok(one.servers.clone()))?;
            Ok((instance.name.clone(), known))
        };
        let servers = used.iter().copied().map(servers).collect::<Result<BTreeMap<_, _>, NodeError>>()?;
        let directions = direction::plan_all(context, &neighbours, &opened, &servers, traces.as_ref());
        let served = Served::of(opened.iter().map(|one| &one.captured));
        let post = |instance: &crate::config::Instance| {
            let here: Option<&LocalInstance> = opened.iter().find(|one| one.captured.name == instance.name);
            let into = directions.iter().filter(|direction| direction.to == instance.name);
            Ok(Arc::new(Post {
                instance: instance.name.clone(),
                referee: here
                    .map_or(Ok(None), |one| referee::plan_for(deployment, one, &context.home_rules))?,
                directions: into.cloned().collect(),
                captured: here.map(|one| one.captured.clone()),
                role: watch::Sender::new(Role::Rest),
                looked: Board::default(),
            }))
        };
        let posts = used.iter().copied().map(post).collect::<Result<_, NodeError>>()?;
        let auto_increment = servers.keys().map(|name| (name.clone(), Board::default())).collect();
        let unlogged = servers.keys().map(|name| (name.clone(), Board::default())).collect();
        let books = directions
            .iter()
            .map(|one| CopyBook::new(one.clone(), deployment.channels[&one.channel].copies))
            .collect();
        let marks = |(name, servers): (&String, &Arc<Servers>)| {
            (name.clone(), InstanceMarks::new(deployment, name, servers.clone()))
        };
        let is_two_way = |instance: &str| {
            deployment
                .directions()
                .any(|(channel, direction)| channel.is_two_way() && direction.to == instance)
        };
        let switchovers = opened.iter().filter(|one| is_two_way(&one.captured.name)).map(|one| {
            (one.captured.name.clone(), SwitchoverSlot::new(one.captured.args.clone(), one.servers.clone()))
        });
        Ok(Runtime {
            switchovers: switchovers.collect(),
            posts,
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
            conflicts_24h: servers.keys().map(|name| (name.clone(), Board::default())).collect(),
            is_down: servers.keys().map(|name| (name.clone(), Board::default())).collect(),
            servers,
            unlogged,
            auto_increment,
            watched: deployment.channels.keys().map(|name| (name.clone(), Board::default())).collect(),
            books,
            sinks,
            reader_ration: Board::default(),
            archives,
            closed: CancellationToken::new(),
            served,
            traces,
            is_open: true,
            trouble: None,
            neighbours,
        })
    }

    /// Of an instance that this node serves.
    pub fn served(&self, instance: &str) -> Option<&Post> {
        self.posts.iter().find(|post| post.instance == instance && post.is_served()).map(|post| &**post)
    }

    /// Whether this node serves the instance.
    pub fn serves(&self, instance: &str) -> bool {
        self.served(instance).is_some()
    }

    /// Whether this is what the node does under that configuration.
    pub fn run(&self, text: &str) -> bool {
        self.is_open && self.neighbours.deployment.text() == text
    }

    /// Digest of the configuration that is in use; 0: none is.
    pub fn config(&self) -> u64 {
        if self.is_open { file_digest(self.neighbours.deployment.text()) } else { 0 }
    }
}

/// The runtime as it is now, for whoever outlives a configuration.
#[derive(Clone)]
pub struct CurrentRuntime(Arc<RwLock<Arc<Runtime>>>);

impl CurrentRuntime {
    pub fn new(runtime: Runtime) -> CurrentRuntime {
        CurrentRuntime(Arc::new(RwLock::new(Arc::new(runtime))))
    }

    pub fn get(&self) -> Arc<Runtime> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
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

    fn master(&self, full_name: &str) -> Option<Arc<MasterHandle>> {
        self.get().served.master(full_name)
    }
}
