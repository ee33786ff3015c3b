//! Defines [`NodeState`], which holds all components of a running node and implements [`AdminState`] for the
//! HTTP API. It also merges this node's status with the other nodes' reports into the status of the cluster.

use std::sync::{Arc, PoisonError};

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::binlog::args::ReplicatorArgs;
use weft_actors::direction_report::status::{DirectionStatus, Phase};
use weft_actors::node::direction::RunningDirection;
use weft_actors::node::instance_worker::InstanceWorker;
use weft_actors::ports::Clock;
use weft_actors::shared_cell::SharedCell;
use weft_actors::site::Group;
use weft_actors::status::{ChannelState, ChannelStatus, NodeStatus, SourceRole, SourceStatus, StatusReport};
use weft_core::cluster::gossip::relayed::RelayedMember;
use weft_core::cluster::site::audit::Record;
use weft_core::common::stop::Reason;

use crate::admin::binlogs::Binlogs;
use crate::admin::conflicts::Conflicts;
use crate::admin::copies::Copies;
use crate::admin::feeds::Feeds;
use crate::admin::held::HeldDetails;
use crate::admin::homes::Homes;
use crate::admin::insights::Insights;
use crate::admin::instances::Instances;
use crate::admin::migrations::Migrations;
use crate::admin::repairs::Repairs;
use crate::admin::switchovers::Switchovers;
use crate::admin::verify::Verifications;
use crate::admin::waits::Waits;
use crate::admin::{
    AdminState, Applied, ApplyDepth, ChannelCommand, ChannelVerb, CommandError, Compared, Edit, NodeCommand,
};
use crate::config::{Account, Node};
use crate::node::archive::NodeArchives;
use crate::node::configuration::settings::ClusterSettings;
use crate::node::feeds::NodeFeeds;
use crate::node::gateway::NodeGateway;
use crate::node::homes::NodeHomes;
use crate::node::neighbours::clocks::Clocks;
use crate::node::neighbours::reports::{NodeReport, PeerReports, ReportTime, SharedNews, config_text};
use crate::node::node_metrics::{self, NodeMetrics};
use crate::node::operators::audit::AuditLog;
use crate::node::operators::channel_commands::Orders;
use crate::node::operators::conflicts::ConflictLogs;
use crate::node::operators::copy::NodeCopies;
use crate::node::operators::drain::NodeDrains;
use crate::node::operators::insights::NodeInsights;
use crate::node::operators::instances::InstanceQueries;
use crate::node::operators::migrations::NodeMigrations;
use crate::node::operators::repair::NodeRepairs;
use crate::node::operators::switchover::NodeSwitchovers;
use crate::node::operators::verify::Comparisons;
use crate::node::operators::{rewind, skip};
use crate::node::peers::brokers::NodeBrokers;
use crate::node::runtime::{CurrentRuntime, Runtime};
use crate::node::view::{backlog, reasons};
use crate::node::wall_clock::WallClock;
use crate::watch::marks::InstanceMarks;

/// The components that handle the requests of the HTTP API and of other nodes.
pub struct NodeState {
    pub node: Node,
    pub current: CurrentRuntime,
    pub group: Group,
    pub orders: Orders,
    pub conflicts: ConflictLogs,
    pub instances: Arc<InstanceQueries>,
    pub comparisons: Comparisons,
    pub repairs: NodeRepairs,
    pub copies: NodeCopies,
    pub feeds: NodeFeeds,
    pub gateway: NodeGateway,
    pub archives: NodeArchives,
    pub settings: Arc<ClusterSettings>,
    pub audit: AuditLog,
    pub insights: NodeInsights,
    pub migrations: NodeMigrations,
    pub homes: Arc<NodeHomes>,
    pub switchovers: NodeSwitchovers,
    pub drains: NodeDrains,
    /// The accounts from the node's own file. They apply while the running configuration has none.
    pub startup_accounts: Vec<Account>,
    pub node_metrics: NodeMetrics,
    pub heard: PeerReports,
    pub news: SharedNews,
    pub clocks: Clocks,
    pub brokers: Arc<NodeBrokers>,
}

impl NodeState {
    /// Stores another node's status report.
    pub fn heard(&self, id: &str, report: StatusReport, at: ReportTime) {
        let mut heard = self.heard.lock().unwrap_or_else(PoisonError::into_inner);
        heard.insert(id.to_owned(), (report, at));
    }

    /// Returns this node's own report as JSON, for the other nodes.
    pub fn own_json(&self) -> String {
        let news = self.news.own_json();
        let members = match self.brokers.routes.is_empty() {
            true => Vec::new(),
            false => RelayedMember::of_site(&self.current.get().neighbours.members.borrow(), &self.node.site),
        };
        let told = NodeReport { report: self.own(), clock_us: WallClock.now().0, news, members };
        serde_json::to_string(&told).expect("plain data is always JSON")
    }

    fn own(&self) -> StatusReport {
        let runtime = self.current.get();
        let served = runtime.workers.iter().filter(|worker| worker.is_served());
        let channels = served.flat_map(|worker| &worker.directions).map(|direction| self.channel(direction));
        let view = self.group.view().borrow().clone();
        let marks = || runtime.marks.values().filter(|marks| runtime.serves(&marks.instance));
        let down = runtime.is_down.iter().filter(|(_, is_down)| is_down.get());
        StatusReport {
            cluster: runtime.neighbours.deployment.cluster.clone(),
            site: self.node.site.clone(),
            node: self.node.id.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            nodes: vec![NodeStatus {
                id: self.node.id.clone(),
                site: self.node.site.clone(),
                alive: true,
                leader: view.is_leader,
                drained: self.group.state().borrow().set_aside.contains(&self.node.id),
                config: runtime.is_open.then(|| config_text(runtime.config())),
                reason: Some(self.own_reasons(&runtime).join("; ")).filter(|reason| !reason.is_empty()),
                databases_down: down.map(|(instance, _)| instance.clone()).collect(),
                brokers: self.brokers.status(),
            }],
            leader: view.leader,
            sources: runtime.workers.iter().filter_map(|worker| self.source(&runtime, worker)).collect(),
            channels: channels.collect(),
            feeds: self.feeds.status(&runtime),
            archives: self.archives.status(),
            apps: self.gateway.status(),
            unverified: marks().flat_map(InstanceMarks::unverified).collect(),
            differences: marks().flat_map(InstanceMarks::differences).collect(),
        }
    }

    fn own_reasons(&self, runtime: &Runtime) -> Vec<String> {
        reasons::of_node(&self.node.site, &self.node.id, &self.group, runtime)
    }

    fn source(&self, runtime: &Runtime, worker: &InstanceWorker) -> Option<SourceStatus> {
        let args: &ReplicatorArgs = &worker.captured.as_ref()?.args;
        let status = args.status_cell.get();
        let (buffer_bytes, buffer_transactions) = args.buffer.size();
        let reason = reasons::of_source(worker);
        Some(SourceStatus {
            instance: args.instance.clone(),
            role: if worker.is_served() { SourceRole::Master } else { SourceRole::Follower },
            node: self.node.id.clone(),
            scn: args.buffer.newest().map(|scn| scn.to_string()),
            oldest_scn: args.buffer.oldest().map(|scn| scn.to_string()),
            gtid: status.gtid.clone(),
            file: Some(status.file.clone()).filter(|file| !file.is_empty()),
            buffer_bytes,
            buffer_transactions,
            lag_ms: status.heartbeat.map(|_| status.lag_us(WallClock.now()) / 1_000),
            reason: reason.as_ref().map(Reason::to_string),
            code: reason.map(|reason| reason.code),
            unlogged: runtime.unlogged.get(&worker.instance).map(SharedCell::get).unwrap_or_default(),
            auto_increment: runtime
                .auto_increment
                .get(&worker.instance)
                .map(SharedCell::get)
                .unwrap_or_default(),
            switchover: runtime.switchovers.get(&worker.instance).and_then(|slot| slot.describe()),
            last_heard_ms: None,
        })
    }

    fn channel(&self, direction: &Arc<RunningDirection>) -> ChannelStatus {
        let (status, runtime) = (direction.status_cell.get(), self.current.get());
        let channel = runtime.neighbours.deployment.channels.get(&direction.channel);
        let watched = runtime
            .watched
            .get(&direction.channel)
            .filter(|_| channel.is_some_and(|of| of.directions[0].to == direction.to));
        let recorded = runtime.conflicts_24h.get(&direction.to).and_then(SharedCell::get);
        let mut verify = None;
        watched.into_iter().for_each(|watched| watched.update(|watched| verify = watched.status.clone()));
        let cut_off = (status.is_cut_off && status.phase.runs()).then_some(&direction.from);
        let waits_for = status.stall().map(|outage| &outage.instance).or(cut_off).cloned();
        let why = reasons::of_direction(&status);
        ChannelStatus {
            name: direction.channel.clone(),
            from: direction.from.clone(),
            to: direction.to.clone(),
            node: self.node.id.clone(),
            state: state_of(&status),
            code: why.as_ref().and_then(|why| why.code),
            reason: why.map(|why| why.text),
            watermark: status.lowest_watermark().map(|scn| scn.to_string()),
            lag_ms: Some(status.greatest_lag_us() / 1_000),
            lag_bytes: Some(status.lag_bytes),
            transactions_applied: status.transactions_applied,
            rows_applied: status.rows_applied,
            rows_skipped: status.rows_skipped,
            conflicts: status.conflicts,
            conflicts_24h: recorded.map(|counts| counts.get(&direction.channel).copied().unwrap_or(0)),
            stopped_at: status.stopped_at.map(|scn| scn.to_string()),
            held: status.held.into_iter().map(|held| held.shown).collect(),
            verify,
            not_compared: channel.and_then(|channel| channel.delay).map(|_| {
                format!("the channel is delayed, so {} always differs from {}", direction.to, direction.from)
            }),
            waits_for,
            last_heard_ms: None,
        }
    }
}

/// Keeps a dead node's unverified and differing tables in the status, until another node reports on their
/// instance.
fn add_marks_of_dead_node(report: &mut StatusReport, theirs: &StatusReport) {
    let is_spoken_for = |instance: &str| {
        report.channels.iter().any(|channel| channel.to == instance)
            || report
                .sources
                .iter()
                .any(|source| source.instance == instance && source.role == SourceRole::Master)
    };
    let unverified: Vec<_> =
        theirs.unverified.iter().filter(|one| !is_spoken_for(&one.instance)).cloned().collect();
    let differences: Vec<_> =
        theirs.differences.iter().filter(|one| !is_spoken_for(&one.instance)).cloned().collect();
    report.unverified.extend(unverified);
    report.differences.extend(differences);
}

fn state_of(status: &DirectionStatus) -> ChannelState {
    match status.shown_phase() {
        Phase::Starting => ChannelState::Starting,
        Phase::Copying => ChannelState::Copying,
        Phase::Running => ChannelState::Running,
        Phase::Paused => ChannelState::Paused,
        Phase::Stopped => ChannelState::Stopped,
    }
}

impl AdminState for NodeState {
    fn name(&self) -> String {
        self.node.id.clone()
    }

    fn accounts(&self) -> Vec<Account> {
        let running = self.current.get().neighbours.deployment.accounts.clone();
        if running.is_empty() { self.startup_accounts.clone() } else { running }
    }

    /// Merges this node's report with the latest report of every other node. A dead node's report on a
    /// direction is used only if no live node reports on it.
    fn status(&self) -> StatusReport {
        let mut report = self.own();
        let heard = self.heard.lock().unwrap_or_else(PoisonError::into_inner);
        let runtime = self.current.get();
        let mut dead = Vec::new();
        for id in runtime.neighbours.all().into_keys() {
            let last = heard.get(&id);
            let alive = last.is_some_and(|(_, at)| at.is_recent());
            let of_itself = last.filter(|_| alive).and_then(|(theirs, _)| theirs.nodes.first());
            report.nodes.push(NodeStatus {
                site: runtime.neighbours.site_of(&id).unwrap_or_default(),
                alive,
                leader: alive && last.is_some_and(|(theirs, _)| theirs.leader.as_ref() == Some(&id)),
                drained: of_itself.is_some_and(|node| node.drained),
                config: of_itself.and_then(|node| node.config.clone()),
                reason: of_itself.and_then(|node| node.reason.clone()),
                databases_down: of_itself.map(|node| node.databases_down.clone()).unwrap_or_default(),
                brokers: of_itself.map(|node| node.brokers.clone()).unwrap_or_default(),
                id,
            });
            match last {
                Some((theirs, _)) if alive => {
                    report.sources.extend(theirs.sources.iter().cloned());
                    report.channels.extend(theirs.channels.iter().cloned());
                    report.unverified.extend(theirs.unverified.iter().cloned());
                    report.differences.extend(theirs.differences.iter().cloned());
                    report.archives.extend(theirs.archives.iter().cloned());
                    report.apps.extend(theirs.apps.iter().cloned());
                    for feed in &mut report.feeds {
                        let told = theirs.feeds.iter().find(|told| told.name == feed.name);
                        told.into_iter().for_each(|told| feed.join(told.clone()));
                    }
                }
                Some((theirs, at)) => dead.push((theirs, Some(at.elapsed().as_millis() as u64))),
                None => {}
            }
        }
        for (theirs, last_heard_ms) in dead {
            add_marks_of_dead_node(&mut report, theirs);
            report
                .sources
                .extend(theirs.sources.iter().map(|source| SourceStatus { last_heard_ms, ..source.clone() }));
            for channel in &theirs.channels {
                let same = |other: &ChannelStatus| {
                    (&other.name, &other.from, &other.to) == (&channel.name, &channel.from, &channel.to)
                };
                if !report.channels.iter().any(same) {
                    report.channels.push(ChannelStatus { last_heard_ms, ..channel.clone() });
                }
            }
        }
        reasons::pass_on(&mut report);
        backlog::measure(&mut report);
        report
    }

    fn ready(&self, channels: bool) -> Result<(), Vec<String>> {
        let runtime = self.current.get();
        let mut reasons = self.own_reasons(&runtime);
        if self.group.view().borrow().is_removed {
            return Err(reasons);
        }
        if self.group.has_lease() && self.group.state().borrow().config.is_none() {
            // If the node were restarted now, it would know only its own file, and would exit if it could not
            // use that.
            reasons
                .push(format!("the nodes of site {} have not agreed on a configuration yet", self.node.site));
        }
        if !runtime.is_open && runtime.trouble.is_none() {
            reasons.push(
                "the node is still loading its configuration and opening its data directory".to_owned(),
            );
        }
        for instance in self.archives.opening(&runtime) {
            reasons.push(format!("the node is still opening the binlog archive of {instance}"));
        }
        for worker in &runtime.workers {
            reasons.extend(reasons::of_worker(worker));
            let directions = worker.directions.iter().filter(|_| channels && worker.is_served());
            reasons.extend(directions.filter_map(|direction| reasons::of_stopped_direction(direction)));
        }
        if reasons.is_empty() { Ok(()) } else { Err(reasons) }
    }

    fn note(&self, record: Record) -> BoxFuture<'_, ()> {
        self.audit.note(record).boxed()
    }

    fn audit(&self, limit: usize) -> Vec<Record> {
        self.group.state().borrow().audit.newest().take(limit).cloned().collect()
    }

    fn target_of(&self, command: &ChannelCommand) -> Result<String, CommandError> {
        self.orders.target(command)
    }

    fn channel_command(
        &self,
        command: ChannelCommand,
    ) -> BoxFuture<'_, Result<Option<String>, CommandError>> {
        async move {
            let (command, behind) = match command.verb {
                ChannelVerb::Rewind | ChannelVerb::MayRewind => {
                    let settled =
                        rewind::settle((&self.orders, &self.instances, &self.current), command).await?;
                    let behind = settled.scn.clone();
                    (settled, behind)
                }
                ChannelVerb::SkipStatements => (
                    {
                        let sources = self.status().sources;
                        skip::settle((&self.orders, &self.current), sources, command)?
                    },
                    None,
                ),
                ChannelVerb::RunUntil => {
                    let settled =
                        rewind::settle_end((&self.orders, &self.instances, &self.current), command).await?;
                    let before = settled.scn.clone();
                    (settled, before)
                }
                ChannelVerb::Pause
                | ChannelVerb::Resume
                | ChannelVerb::Skip
                | ChannelVerb::PassHeld
                | ChannelVerb::SkipHeld => (command, None),
            };
            self.orders.take(command).await.map(|()| behind)
        }
        .boxed()
    }

    fn node_command(&self, command: NodeCommand) -> BoxFuture<'_, Result<(), CommandError>> {
        self.drains.take(command).boxed()
    }

    fn configuration(&self) -> String {
        self.current.get().neighbours.deployment.text().to_owned()
    }

    fn insights(&self) -> &dyn Insights {
        &self.insights
    }

    fn held(&self) -> &dyn HeldDetails {
        &self.migrations
    }

    fn homes(&self) -> &dyn Homes {
        &*self.homes
    }

    fn migrations(&self) -> &dyn Migrations {
        &self.migrations
    }

    fn instances(&self) -> &dyn Instances {
        &*self.instances
    }

    fn reconfigure(&self, edit: Edit, depth: ApplyDepth) -> BoxFuture<'_, Result<Applied, CommandError>> {
        self.settings.apply(edit, depth).boxed()
    }

    fn compared(&self, found: &[Compared]) -> Result<(), CommandError> {
        node_metrics::show_compared(&self.current.get().neighbours.deployment, found, WallClock.now())
    }

    fn conflicts(&self) -> &dyn Conflicts {
        &self.conflicts
    }

    fn copies(&self) -> &dyn Copies {
        &self.copies
    }

    fn feeds(&self) -> &dyn Feeds {
        &self.feeds
    }

    fn binlogs(&self) -> &dyn Binlogs {
        &self.archives
    }

    fn waits(&self) -> &dyn Waits {
        &self.repairs.sites.router
    }

    fn repairs(&self) -> &dyn Repairs {
        &self.repairs
    }

    fn switchovers(&self) -> &dyn Switchovers {
        &self.switchovers
    }

    fn verifications(&self) -> &dyn Verifications {
        &self.comparisons
    }

    fn measure(&self) {
        self.node_metrics.measure(WallClock.now());
        self.feeds.measure();
        self.archives.measure();
    }

    fn shown_of(&self, metrics: String) -> String {
        node_metrics::without_removed(&self.current.get().neighbours.deployment, &metrics)
    }
}
