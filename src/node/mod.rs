//! `weft node`: starts one node, runs it under each configuration that its site agrees on, and drains it at
//! shutdown. This module connects the actors to real databases, files and sockets. The work for each instance
//! is in `weft_actors::node`.
//!
//! Each module imports only those above it in this table.
//!
//! | Module | Purpose |
//! |---|---|
//! | `rpc` | Typed requests between nodes. |
//! | `neighbours` | The addresses of the other nodes, and which instances they serve. |
//! | `serving` | Builds the replicators, directions and conflict resolvers of this site. |
//! | `runtime` | Everything that depends on the configuration. It is rebuilt for each one. |
//! | `app_source` | Reads the database for the sync gateways of the site. |
//! | `peers` | Joins the cluster, and forwards requests to the node that serves an instance. |
//! | `gateway` | The sync gateway's listener and applications. |
//! | `configuration` | Changes the configuration of all nodes. |
//! | `node_metrics` | Metrics that are measured at each scrape, or reported by a command. |
//! | `operators` | Operators' commands, queries and comparisons. |
//! | `feeds` | Streams feeds to clients, and publishes them to sinks. |
//! | `homes` | Home maps, their moves, and misrouted writes. |
//! | `archive` | Binlog archives, and the server to which replicas connect. |
//! | `view` | The status, the readiness probe and the state behind the HTTP API. |
//! | `alerting` | Sends alerts. |
//! | `recording` | Records the last day's history for the console. |
//! | `auto_increment` | Reports an instance that generates another site's AUTO_INCREMENT values. |
//! | `unlogged_cascades` | Reports cascades that make sites differ without stopping replication. |
//! | `connectivity` | Checks whether the node can reach its databases and the other sites. |
//! | `dispatch` | Dispatches the requests of other nodes. |

mod alerting;
mod app_source;
mod archive;
mod auto_increment;
mod configuration;
mod connectivity;
mod dispatch;
pub mod error;
mod feeds;
mod gateway;
mod homes;
mod neighbours;
mod node_metrics;
mod operators;
mod peers;
mod preflight;
mod recording;
mod rpc;
mod runtime;
pub mod serving;
mod unlogged_cascades;
mod view;
pub mod wall_clock;

use std::sync::Arc;
use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use weft_actors::link::calls::PeerCalls;
use weft_actors::link::loopback::LoopbackPeers;
use weft_actors::link::server::LinkServer;
use weft_actors::node::facts::gather;
use weft_actors::node::membership::{PeerAddressOf, SiteMembership};
use weft_actors::ports::{Clock, Peers};
use weft_actors::site::Group;
use weft_actors::task;
use weft_core::cluster::gossip::liveness::DuplicateNodeId;
use weft_core::transport::link::handshake::LocalIdentity;

use crate::admin::{self, AdminTls};
use crate::config::{ConfigError, Deployment};
use crate::peer::connect::TcpPeers;
use crate::peer::listener::PeerListener;
use crate::peer::security::PeerSecurity;
use crate::systemd;
use archive::NodeArchives;
use configuration::first_start::FirstStarts;
use configuration::settings::{self, ClusterSettings, StartupConfiguration};
use configuration::trial::ConfigurationTrial;
use configuration::version_sync;
use connectivity::BackgroundTasks;
use dispatch::RequestDispatcher;
use error::NodeError;
use feeds::NodeFeeds;
use gateway::NodeGateway;
use homes::NodeHomes;
use neighbours::clocks::Clocks;
use neighbours::reports::{PeerReports, SharedNews};
use node_metrics::NodeMetrics;
use operators::audit::AuditLog;
use operators::channel_commands::Orders;
use operators::conflicts::ConflictLogs;
use operators::copy::NodeCopies;
use operators::drain::NodeDrains;
use operators::insights::NodeInsights;
use operators::instances::InstanceQueries;
use operators::migrations::NodeMigrations;
use operators::repair::NodeRepairs;
use operators::switchover::NodeSwitchovers;
use operators::verify::Comparisons;
use peers::brokers::NodeBrokers;
use peers::forward::InstanceRouter;
use peers::keys::GossipKeys;
use peers::{announce, join};
use rpc::Rpc;
use runtime::{CurrentRuntime, Runtime};
use serving::context::NodeContext;
use serving::store;
use view::polling;
use view::status::NodeState;
use wall_clock::WallClock;
use weft_storage::data::DataDir;

/// How long a drain may take before the remaining work is aborted.
const DRAIN_MAX: Duration = Duration::from_secs(7);
/// A configuration that cannot be used is tried again after this.
const OPEN_AGAIN_AFTER: Duration = Duration::from_secs(3);
/// At shutdown, spans that are not sent within this time are dropped.
const TRACES_WITHIN: Duration = Duration::from_secs(1);
/// How long a node with an empty data directory waits to receive its site's configuration.
const SITE_CONFIGURATION_WAIT: Duration = Duration::from_secs(5);

/// Runs the node until SIGTERM or SIGINT, then drains it.
///
/// # Errors
/// The node cannot start. The message is one line that names the cause and the fix.
pub async fn run(file: Deployment, node_id: &str) -> Result<(), NodeError> {
    let node = file.node(node_id)?.clone();
    let security = PeerSecurity::open(&file)?;
    let (address, admin_tls) = (node.admin()?, open_admin_tls(&file)?);
    let brokers = Arc::new(NodeBrokers::open(&file, &node, &security)?);
    let outward = brokers.peers(Arc::new(TcpPeers::new(security.clone())));
    let loopback = LoopbackPeers::new(node.advertised_address().to_string(), outward);
    let peers: Arc<dyn Peers> = loopback.clone();
    let prometheus = admin::metrics::install()?;
    let data = Arc::new(DataDir::open(&node.data()?, &node.id, &file.cluster)?);
    let mut end = EndSignals::new()?;
    allow_all_files();

    let clock: Arc<dyn Clock> = Arc::new(WallClock);
    let keys = GossipKeys::of(&security, &file.cluster);
    let gossip = Arc::new(join::gossip(&file, &node, &keys, clock.now()).await?);
    let watermarks = store::WatermarkFile::open(&data)?;
    let clocks = Clocks::default();
    let context = NodeContext {
        node: node.clone(),
        members: brokers.members(gossip.members()),
        routes: brokers.routes.clone(),
        data: data.clone(),
        watermarks: watermarks.clone(),
        clock: clock.clone(),
        peers: peers.clone(),
        clocks: clocks.clone(),
        sources: Arc::default(),
        archives: Default::default(),
        start_checks: Arc::default(),
        home_rules: Arc::default(),
    };
    let current = CurrentRuntime::new(Runtime::closed(&context, file.clone(), None));

    let own = LocalIdentity::new(&file.cluster, &node.id);
    let rpc = Rpc::new(Arc::new(PeerCalls::new(peers.clone(), own.clone())));
    let group = join::group(&file, &node, &data, rpc.of_group(), gossip.members()).await?;
    let heard = PeerReports::default();
    let audit = AuditLog::new(node.site.clone(), group.clone(), current.clone(), rpc.clone());
    let router = || InstanceRouter { current: current.clone(), rpc: rpc.clone() };
    let comparisons = Comparisons::new(current.clone(), rpc.clone());
    let repairs = NodeRepairs::new(router(), comparisons.repair_listener());
    let state = Arc::new(NodeState {
        node: node.clone(),
        current: current.clone(),
        group: group.clone(),
        orders: Orders {
            site: node.site.clone(),
            current: current.clone(),
            group: group.clone(),
            rpc: rpc.clone(),
            heard: heard.clone(),
        },
        conflicts: ConflictLogs(router()),
        instances: Arc::new(InstanceQueries(router())),
        copies: NodeCopies::new(repairs.sites.clone()),
        repairs,
        feeds: NodeFeeds::new(current.clone(), group.clone(), rpc.clone()),
        gateway: NodeGateway::new(node.clone(), rpc.clone()),
        archives: NodeArchives::new(current.clone(), group.clone(), rpc.clone()),
        comparisons,
        settings: Arc::new(ClusterSettings {
            node: node.clone(),
            group: group.clone(),
            current: current.clone(),
            rpc: rpc.clone(),
            trial: ConfigurationTrial {
                node: node.clone(),
                file: file.clone(),
                current: current.clone(),
                rpc: rpc.clone(),
            },
            heard: heard.clone(),
        }),
        audit,
        insights: NodeInsights::new(router(), group.clone(), heard.clone(), data.path().to_owned()),
        migrations: NodeMigrations::new(router()),
        homes: Arc::new(NodeHomes { site: node.site.clone(), router: router() }),
        switchovers: NodeSwitchovers(router()),
        drains: NodeDrains {
            site: node.site.clone(),
            group: group.clone(),
            current: current.clone(),
            rpc: rpc.clone(),
        },
        // If the admin address is public and the site still runs an older configuration without accounts,
        // somebody must be able to change it.
        startup_accounts: if address.is_loopback() { Vec::new() } else { file.accounts.clone() },
        node_metrics: NodeMetrics::new(data.path(), clock.now()),
        heard,
        news: SharedNews::default(),
        brokers: brokers.clone(),
        clocks,
    });
    context.sources.0.get_or_init(|| Arc::downgrade(&state.instances) as _);
    context.home_rules.get_or_init(|| Arc::downgrade(&state.homes) as _);
    state.comparisons.node.get_or_init(|| Arc::downgrade(&state) as _);
    let first_starts = Arc::new(FirstStarts::new(state.settings.clone()));
    context.start_checks.get_or_init(|| Arc::downgrade(&first_starts) as _);
    let status = state.clone();
    let server = LinkServer {
        own,
        sources: Arc::new(current.clone()),
        clock,
        status: Arc::new(move || status.own_json()),
        answers: Some(Arc::new(RequestDispatcher { state: state.clone(), keys: keys.clone() })),
    };
    loopback.serve(server.clone());
    let listener =
        PeerListener::bind(&node.peer.to_string(), &node.peer_key(), server.clone(), security).await?;
    let broker_links = brokers.start(&current, &server, &listener.hang_ups());
    let alerting = alerting::start(state.clone(), admin::metrics::sample_store(), data.path());
    let admin = admin::serve(&node.admin_key(), &address, state.clone(), prometheus, admin_tls.as_ref())?;
    gateway::try_configuration(&file, &file, &node)?;
    state.gateway.listen(&file).await?;
    let recording = recording::start(state.clone());
    let asking = polling::start(state.clone(), peers);
    let telling = announce::tell(gossip.clone(), current.clone(), group.state());
    let asking_sites = version_sync::keep_asking(state.settings.clone());
    let exchanging = keys.exchange(current.clone(), rpc);
    let (known, site) = (current.clone(), node.site.clone());
    let instances =
        move || known.get().neighbours.deployment.at_work(&site).map(|one| one.name.clone()).collect();
    group.coordinate(gather(gossip.members(), &node.site, instances));

    let site = NodeMainLoop { context, current, group: group.clone(), listener, state };
    let ended = site.serve(&file, &mut end, gossip.conflicts()).await;
    site.current.get().closed.cancel();
    exchanging
        .iter()
        .chain([&alerting, &recording, &asking, &asking_sites, &telling])
        .for_each(JoinHandle::abort);
    let _ = telling.await;
    group.stop().await;
    brokers.stop(broker_links).await;
    site.listener.stop().await;
    site.state.gateway.stop().await;
    if let Some(traces) = &site.current.get().traces {
        traces.flush(TRACES_WITHIN).await;
    }
    if let Some(gossip) = Arc::into_inner(gossip) {
        gossip.stop().await;
    }
    watermarks.flush();
    admin.stop().await;
    ended
}

/// Raises the limit of open files to the maximum. Feed readers alone can exceed the usual limit of 1,024.
fn allow_all_files() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
}

/// Loads the TLS certificate of the admin address. Returns `None` if it uses plain HTTP.
fn open_admin_tls(file: &Deployment) -> Result<Option<AdminTls>, ConfigError> {
    let opened = file.admin_tls_files()?.map(AdminTls::open).transpose();
    opened.map_err(|problem| ConfigError { file: file.file.clone(), problem })
}

/// The signals that end a node.
struct EndSignals {
    terminate: Signal,
    interrupt: Signal,
}

impl EndSignals {
    fn new() -> Result<EndSignals, NodeError> {
        Ok(EndSignals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    async fn told(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}

/// The node's main loop, which runs one configuration of its site after another.
struct NodeMainLoop {
    context: NodeContext,
    current: CurrentRuntime,
    group: Group,
    listener: PeerListener,
    state: Arc<NodeState>,
}

impl NodeMainLoop {
    /// Runs the site's configuration until a signal arrives, a vital task fails, or another node with the
    /// same id appears.
    async fn serve(
        &self,
        file: &Deployment,
        end: &mut EndSignals,
        mut twins: watch::Receiver<Option<DuplicateNodeId>>,
    ) -> Result<(), NodeError> {
        let NodeMainLoop { context, group, .. } = self;
        let node = &context.node;
        let (mut text, over) = match settings::begin(file, node, group).await? {
            StartupConfiguration::File { over } => (self.begin_with(file, over).await?, over),
            StartupConfiguration::Agreed(text) => (text, 0),
        };
        systemd::tell("READY=1");
        loop {
            let is_open = tokio::select! {
                is_open = self.open(&text) => is_open,
                () = end.told() => return Ok(()),
            };
            let at_work = if is_open { Some(self.start_membership()) } else { None };
            let ended = tokio::select! {
                () = end.told() => Some(None),
                broken = task::broken() => Some(Some(broken.into())),
                Ok(twin) = twins.wait_for(Option::is_some) => Some(twin.clone().map(Box::new).map(NodeError::Twin)),
                agreed = settings::other_than(group, &text, over) => { text = agreed; None }
                () = tokio::time::sleep(OPEN_AGAIN_AFTER), if !is_open => None,
                never = settings::drain_self(group, &node.id), if !is_open => match never {},
            };
            let Some(error) = ended else {
                if let Some((background, membership)) = at_work {
                    background.end().await;
                    membership.rest(DRAIN_MAX).await;
                }
                continue;
            };
            if let Some((background, membership)) = at_work {
                systemd::tell("STOPPING=1");
                tracing::info!(
                    node = node.id,
                    "shutting down, and handing the node's work over to the other nodes of its site"
                );
                membership.leave(DRAIN_MAX).await;
                background.end().await;
            }
            return error.map_or(Ok(()), Err);
        }
    }

    /// Starts with the node's own file, and proposes it to the site. Returns the configuration to run.
    ///
    /// # Errors
    /// The file cannot be used, which the person who starts the node should see. If the site turns out to
    /// have another configuration, that one is returned instead.
    async fn begin_with(&self, file: &Deployment, over: u64) -> Result<String, NodeError> {
        let NodeMainLoop { context, current, group, .. } = self;
        let site = &context.node.site;
        match Runtime::open(context, file.clone()).await {
            Ok(runtime) => {
                current.set(runtime);
                let node = context.node.clone();
                task::spawn(settings::propose_file(group.clone(), node, file.text().to_owned(), over));
                tracing::info!(
                    node = context.node.id,
                    site,
                    "running with the configuration from the node's file"
                );
                Ok(file.text().to_owned())
            }
            Err(error) if file.nodes_of_site(site).count() == 1 => Err(error),
            Err(error) => {
                let agreed = settings::other_than(group, file.text(), over);
                timeout(SITE_CONFIGURATION_WAIT, agreed).await.map_err(|_| error)
            }
        }
    }

    /// Switches to the configuration that the site agreed on. Returns false if it cannot be used, and the
    /// status then reports why.
    async fn open(&self, text: &str) -> bool {
        let NodeMainLoop { context, current, .. } = self;
        let before = current.get();
        if before.run(text) {
            return true;
        }
        let (known, told) = (Deployment::clone(&before.neighbours.deployment), before.trouble.clone());
        if before.is_open {
            current.set(Runtime::closed(context, known.clone(), None));
            // The event buffers are about to be reopened, so nodes that still read from them must reconnect.
            self.listener.hang_up();
            before.closed.cancel();
        }
        drop(before);
        let opened = match Deployment::parse(&known.file, text) {
            Ok(deployment) => Runtime::open(context, deployment).await,
            Err(problem) => Err(ConfigError { file: known.file.clone(), problem }.into()),
        };
        match opened {
            Ok(runtime) => {
                tracing::info!(
                    node = context.node.id,
                    site = context.node.site,
                    "running with the site's configuration"
                );
                current.set(runtime);
                true
            }
            Err(error) => {
                let trouble = settings::unusable(&context.node, &error);
                if told.as_ref() != Some(&trouble) {
                    tracing::error!("{trouble}");
                }
                current.set(Runtime::closed(context, known, Some(trouble)));
                false
            }
        }
    }

    /// Starts the background tasks and the node's membership for the open configuration, so that it serves
    /// the instances that the site assigns to it.
    fn start_membership(&self) -> (BackgroundTasks, SiteMembership) {
        let runtime = self.current.get();
        let background = connectivity::start_background_tasks(self.state.clone(), runtime.clone());
        let neighbours = runtime.neighbours.clone();
        let peer_address_of: PeerAddressOf = Arc::new(move |other| neighbours.all().remove(other));
        (
            background,
            SiteMembership::take(
                self.group.clone(),
                &self.context.node.id,
                peer_address_of,
                &runtime.workers,
            ),
        )
    }
}
