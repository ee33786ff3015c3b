//! Provides the console's background information: the last day's history, table statistics, and each node's
//! resources and log. Requests are forwarded to the node that has the data.

mod tables;

use std::path::PathBuf;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use weft_actors::ports::Clock;
use weft_actors::shared_cell::SharedCell;
use weft_actors::site::Group;
use weft_core::cluster::site::Member;
use weft_core::cluster::site::audit::{AuditEffect, Record};

use crate::admin::CommandError;
use crate::admin::insights::{ChannelTables, Insights, InstanceTables, LogLines, NodeMachine};
use crate::history::observer::ChannelPoint;
use crate::history::report::{DAY_MS, HistoryEvent, HistoryEventKind, HistoryReport};
use crate::history::store;
use crate::node::neighbours::reports::PeerReports;
use crate::node::peers::forward::{InstanceRouter, refused};
use crate::node::rpc::{NodeRequest, RequestKind, RpcError};
use crate::node::wall_clock::WallClock;
use crate::phrases::counted;
pub use tables::TablesRequest;

/// If there are more events, only the newest are returned.
const EVENTS_MAX: usize = 2_000;
/// This is shorter than a browser's timeout.
const ANSWER_MAX: Duration = Duration::from_secs(3);

/// Handles these requests, or forwards them to another node.
pub struct NodeInsights {
    pub router: InstanceRouter,
    /// The points of the history that have not been written to its files yet.
    pub open_points: SharedCell<Vec<ChannelPoint>>,
    group: Group,
    heard: PeerReports,
    /// The node's data directory.
    data: PathBuf,
    started_ms: u64,
}

/// What a node is asked about itself.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum MachineRequest {
    Figures,
    Log,
}

impl NodeRequest for MachineRequest {
    const KIND: RequestKind = RequestKind::Machine;
    /// The log lines are included only for [`MachineRequest::Log`].
    type Answer = (NodeMachine, LogLines);
}

impl NodeInsights {
    /// Call this at startup, because it records the current time as the node's start time.
    pub fn new(router: InstanceRouter, group: Group, heard: PeerReports, data: PathBuf) -> NodeInsights {
        let started_ms = WallClock.now().0 / 1_000;
        NodeInsights { router, open_points: SharedCell::default(), group, heard, data, started_ms }
    }

    /// Where the history's files are.
    pub fn directory(&self) -> PathBuf {
        self.data.join("history")
    }

    /// Returns the information about this node.
    pub fn answer(&self, request: MachineRequest) -> (NodeMachine, LogLines) {
        let disk = rustix::fs::statvfs(&self.data).ok();
        let machine = NodeMachine {
            version: Some(env!("CARGO_PKG_VERSION").to_owned()),
            started_ms: Some(self.started_ms),
            memory_bytes: crate::memory::resident_bytes(),
            disk_free_bytes: disk.as_ref().map(|disk| disk.f_bavail * disk.f_frsize),
            disk_size_bytes: disk.as_ref().map(|disk| disk.f_blocks * disk.f_frsize),
            problem: None,
        };
        let lines = match request {
            MachineRequest::Figures => Vec::new(),
            MachineRequest::Log => crate::log::last_lines(),
        };
        (machine, LogLines { lines })
    }

    async fn ask(
        &self,
        node: &str,
        request: MachineRequest,
    ) -> Result<(NodeMachine, LogLines), CommandError> {
        let neighbours = self.router.current.get().neighbours.clone();
        if node == neighbours.own {
            return Ok(self.answer(request));
        }
        let missing =
            || CommandError::NotFound(format!("there is no node {node}. To list the nodes, run weft status"));
        let peer = neighbours.all().remove(node).ok_or_else(missing)?;
        let to = Member { name: node.to_owned(), peer, zone: String::new() };
        match timeout(ANSWER_MAX + self.router.current.broker_delay(), self.router.rpc.ask(&to, &request))
            .await
        {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error @ RpcError::Unreadable { .. })) => Err(refused(error.to_string())),
            Ok(Err(RpcError::Call(_))) | Err(_) => Err(refused(format!("node {node} does not respond"))),
        }
    }

    /// What operators did. It is taken from the audit log, which knows who did it.
    fn operator_events(&self, since_ms: u64) -> Vec<HistoryEvent> {
        let is_recent = |record: &&Record| record.time_ms >= since_ms;
        self.group.state().borrow().audit.newest().filter(is_recent).filter_map(operator_event).collect()
    }
}

/// Returns the event for a configuration change or a decision about a held table, and `None` for other
/// records.
fn operator_event(record: &Record) -> Option<HistoryEvent> {
    let Record { time_ms, who, action, subject, detail, effect, .. } = record;
    let event = match effect.as_deref()? {
        AuditEffect::Configured => {
            let text = format!("{who} changed the configuration: {action} {subject}");
            HistoryEvent::new(*time_ms, HistoryEventKind::Configuration, text)
        }
        AuditEffect::Decided { channel, number, is_skip } => {
            let decision = if *is_skip { "skipped" } else { "ran" };
            let text = format!("{who} {decision} the held change {number}");
            HistoryEvent::new(*time_ms, HistoryEventKind::Statement, text).about([channel.clone()])
        }
        AuditEffect::PassedTogether { channels, count } => {
            let text = format!("{who} passed {}", counted(*count, "held change"));
            HistoryEvent::new(*time_ms, HistoryEventKind::Statement, text).about(channels.iter().cloned())
        }
        AuditEffect::Unknown => return None,
    };
    Some(event.with_detail(Some(detail)))
}

impl Insights for NodeInsights {
    fn history(&self, channel: Option<String>) -> BoxFuture<'_, Result<HistoryReport, CommandError>> {
        async move {
            let (directory, wanted, now_ms) = (self.directory(), channel.clone(), WallClock.now().0 / 1_000);
            let open = self.open_points.get().into_iter().filter(|(of, _)| Some(of) == channel.as_ref());
            let read = spawn_blocking(move || store::read(&directory, wanted.as_deref(), now_ms)).await;
            let mut report = read.map_err(|error| refused(error.to_string()))?;
            let HistoryReport { points, events, .. } = &mut report;
            // An open point may have been written to the file meanwhile, so duplicates are removed.
            points.extend(open.map(|(_, point)| point));
            points.sort_by(|a, b| (a.time_ms, &a.to).cmp(&(b.time_ms, &b.to)));
            points.dedup_by(|a, b| (a.time_ms, &a.to) == (b.time_ms, &b.to));
            events.extend(self.operator_events(now_ms.saturating_sub(DAY_MS)));
            events.retain(|event| channel.as_ref().is_none_or(|channel| event.concerns(channel)));
            events.sort();
            events.dedup();
            events.drain(..events.len().saturating_sub(EVENTS_MAX));
            Ok(report)
        }
        .boxed()
    }

    fn tables_of_channel(&self, name: String) -> BoxFuture<'_, Result<ChannelTables, CommandError>> {
        async move {
            let deployment = self.router.current.get().neighbours.deployment.clone();
            let missing = || {
                CommandError::NotFound(format!(
                    "there is no channel {name}. To list the channels, run weft status"
                ))
            };
            let channel = deployment.channels.get(&name).ok_or_else(missing)?;
            let of = |instance: &str| {
                let (instance, request) =
                    (instance.to_owned(), TablesRequest { channel: Some(name.clone()) });
                self.router.ask(instance.clone(), request).map(|answer| {
                    let without = |error: CommandError| Some(error.to_string());
                    answer.unwrap_or_else(|error| InstanceTables {
                        instance,
                        tables: Vec::new(),
                        problem: without(error),
                    })
                })
            };
            let asked: Vec<_> = channel.instances().map(of).collect();
            Ok(ChannelTables { instances: join_all(asked).await })
        }
        .boxed()
    }

    fn tables_of_instance(&self, instance: String) -> BoxFuture<'_, Result<InstanceTables, CommandError>> {
        self.router.ask(instance, TablesRequest { channel: None }).boxed()
    }

    fn machine(&self, node: String) -> BoxFuture<'_, Result<NodeMachine, CommandError>> {
        async move {
            match self.ask(&node, MachineRequest::Figures).await {
                Err(CommandError::Conflict(problem)) => {
                    let heard = self.heard.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
                    let version = heard.get(&node).map(|(report, _)| report.version.clone());
                    Ok(NodeMachine { version, problem: Some(problem), ..NodeMachine::default() })
                }
                answer => answer.map(|(machine, _)| machine),
            }
        }
        .boxed()
    }

    fn log(&self, node: String) -> BoxFuture<'_, Result<LogLines, CommandError>> {
        async move { self.ask(&node, MachineRequest::Log).await.map(|(_, lines)| lines) }.boxed()
    }
}
