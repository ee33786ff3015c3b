//! Asks every node whether it could use a new configuration, before any site agrees on it. A node refuses,
//! for example, if it cannot read a password or if a database has unsuitable settings.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use weft_core::cluster::site::Member;

use crate::check;
use crate::config::{ConfigError, Deployment, Node};
use crate::node::error::NodeError;
use crate::node::gateway;
use crate::node::preflight::refuse_what_cannot_work;
use crate::node::rpc::{NodeRequest, Payload, RequestKind, Rpc, RpcError};
use crate::node::runtime::CurrentRuntime;

/// How long a node may check its databases, given that its reply is due within five seconds. A database that
/// has not responded by then does not count against the configuration.
const LOOK_MAX: Duration = Duration::from_millis(3500);

/// Tests whether this node and the others can use a configuration, without loading it.
pub struct ConfigurationTrial {
    pub node: Node,
    /// The configuration file with which the node was started.
    pub file: Deployment,
    pub current: CurrentRuntime,
    pub rpc: Rpc,
}

/// The text of a configuration, which is sent without any encoding. The reply says why the node cannot use
/// it.
pub struct TrialRequest(pub String);

impl Payload for TrialRequest {
    fn encode(&self) -> Vec<u8> {
        self.0.as_bytes().to_vec()
    }

    fn decode(bytes: &[u8]) -> Result<TrialRequest, String> {
        String::from_utf8(bytes.to_vec()).map(TrialRequest).map_err(|error| error.to_string())
    }
}

impl NodeRequest for TrialRequest {
    const KIND: RequestKind = RequestKind::Trials;
    type Answer = Option<String>;

    fn not_understood(refusal: String) -> Option<Self::Answer> {
        Some(Some(refusal))
    }
}

/// A trial in which these channels may have the names of removed ones. The node that asks deletes their old positions.
#[derive(Serialize, Deserialize)]
pub struct ReusingTrial {
    text: String,
    reused: BTreeSet<String>,
}

impl NodeRequest for ReusingTrial {
    const KIND: RequestKind = RequestKind::ReusingTrials;
    type Answer = Option<String>;

    fn not_understood(refusal: String) -> Option<Self::Answer> {
        Some(Some(refusal))
    }
}

impl ConfigurationTrial {
    /// Tests the configuration on all reachable nodes that `new` does not remove. See [`ReusingTrial`] for
    /// `reused`.
    ///
    /// # Errors
    /// One of the nodes cannot use it. The error is one line that says why.
    pub async fn of_all(&self, new: &Deployment, reused: &BTreeSet<String>) -> Result<(), String> {
        // A node whose address changes may be at either address, so both are tried.
        let neighbours = self.current.get().neighbours.clone();
        let mut asked: BTreeSet<(String, String)> = neighbours.under(new).into_iter().collect();
        let configured = new.nodes.values().filter(|node| node.id != self.node.id);
        asked.extend(configured.map(|node| (node.id.clone(), neighbours.address_of(node))));
        let others = asked.into_iter().map(async |(name, peer)| {
            let to = Member { name, peer, zone: String::new() };
            let refusal = self.ask(&to, new.text(), reused).await?;
            Some(format!("node {} cannot use the new configuration: {refusal}", to.name))
        });
        let (own, others) = tokio::join!(self.look(new.text(), reused), join_all(others));
        own.map_or(Ok(()), Err)?;
        others.into_iter().flatten().next().map_or(Ok(()), Err)
    }

    /// Returns why another node cannot use the configuration. Returns `None` if it can, or if it does not
    /// respond.
    async fn ask(&self, to: &Member, text: &str, reused: &BTreeSet<String>) -> Option<String> {
        let text = text.to_owned();
        if reused.is_empty() {
            return self.rpc.ask(to, &TrialRequest(text)).await.ok()?;
        }
        match self.rpc.ask(to, &ReusingTrial { text, reused: reused.clone() }).await {
            Ok(refusal) => refusal,
            // A node of an earlier release has not looked at the configuration at all.
            Err(error @ RpcError::Unreadable { .. }) => Some(error.to_string()),
            Err(_) => None,
        }
    }

    /// Handles a [`TrialRequest`] from another node.
    pub async fn answer(&self, TrialRequest(text): TrialRequest) -> Option<String> {
        self.look(&text, &BTreeSet::new()).await
    }

    pub async fn answer_reusing(&self, ReusingTrial { text, reused }: ReusingTrial) -> Option<String> {
        self.look(&text, &reused).await
    }

    /// Returns whether this node is reading the instance's binlog. This also works if the instance has slow
    /// heartbeats, or none.
    fn reads(&self, instance: &str) -> bool {
        let runtime = self.current.get();
        let captured = runtime.served(instance).and_then(|worker| worker.captured.as_ref());
        captured.is_some_and(|captured| captured.args.status_cell.get().running)
    }

    /// Returns why this node cannot use the configuration, or `None` if it has found no problem.
    async fn look(&self, text: &str, reused: &BTreeSet<String>) -> Option<String> {
        let reading = (self.file.file.clone(), text.to_owned());
        let new = match spawn_blocking(move || Deployment::parse(&reading.0, &reading.1)).await {
            Ok(Ok(new)) => new,
            Ok(Err(problem)) => return Some(problem.to_string()),
            Err(error) => return Some(format!("the configuration could not be validated: {error}")),
        };
        let present = self.current.get().neighbours.deployment.clone();
        if let Some(key) = present.changed_startup_key(&new, &self.node.id, &self.file) {
            return Some(format!(
                "config key {key} takes effect only when a node starts. Change it in the file of node {}, \
                 restart that node, and then run weft apply",
                self.node.id
            ));
        }
        if let Some(refusal) = refusal(async { gateway::try_configuration(&present, &new, &self.node) }).await
        {
            return Some(refusal);
        }
        // The checks run concurrently. One may use up the time on many tables or on waiting for a heartbeat,
        // and must not hide another's result.
        let (site, reads) = (&self.node.site, |instance: &str| self.reads(instance));
        let (ran_before, cannot_work, captured) = tokio::join!(
            refusal(check::refuse_ran_before(&present, &new, site, reused)),
            refusal(refuse_what_cannot_work(&new, &self.node)),
            refusal(check::refuse_captured_start(&present, &new, site, reads)),
        );
        ran_before.or(cannot_work).or(captured)
    }
}

/// Returns the error of a check, or `None` if it passes or times out.
async fn refusal(looking: impl Future<Output = Result<(), impl Into<NodeError>>>) -> Option<String> {
    Some(match timeout(LOOK_MAX, looking).await.ok()?.err()?.into() {
        NodeError::Config(ConfigError { problem, .. }) => problem.to_string(),
        error => error.to_string(),
    })
}
