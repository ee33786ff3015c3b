//! Drains and undrains nodes at an operator's request. A drained node serves no instances. Each site's
//! consensus group stores which of its nodes are drained.

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use weft_actors::site::Group;
use weft_core::cluster::site::SiteCommand;

use crate::admin::{CommandError, NodeCommand, NodeVerb};
use crate::node::rpc::{NodeRequest, RequestKind, Rpc};
use crate::node::runtime::CurrentRuntime;

/// Handles the commands that drain and undrain nodes.
pub struct NodeDrains {
    pub site: String,
    pub group: Group,
    pub current: CurrentRuntime,
    pub rpc: Rpc,
}

impl NodeRequest for NodeCommand {
    const KIND: RequestKind = RequestKind::NodeDrains;
    type Answer = Result<(), CommandError>;

    fn not_understood(refusal: String) -> Option<Self::Answer> {
        Some(Err(CommandError::Conflict(refusal)))
    }
}

impl NodeDrains {
    /// Carries out the command at the node's site.
    ///
    /// # Errors
    /// There is no such node, no other node could take over from it, or its site does not agree.
    pub async fn take(&self, command: NodeCommand) -> Result<(), CommandError> {
        let neighbours = self.current.get().neighbours.clone();
        let Some(site) = neighbours.site_of(&command.node) else {
            let line = format!("there is no node {}. To list the nodes, run weft status", command.node);
            return Err(CommandError::NotFound(line));
        };
        if site == self.site {
            return self.agree(command).await;
        }
        let there = neighbours.members_of(&site);
        // All nodes are asked at once, because a duplicate command is harmless.
        let mut answers: FuturesUnordered<_> =
            there.iter().map(|node| self.rpc.ask(node, &command)).collect();
        while let Some(answer) = answers.next().await {
            if let Ok(done) = answer {
                return done;
            }
        }
        Err(CommandError::Conflict(format!(
            "no node of site {site} responds. Send the command directly to one of its nodes with --admin"
        )))
    }

    /// Proposes a command for one of this site's nodes to the site's group.
    pub async fn agree(&self, NodeCommand { node, verb }: NodeCommand) -> Result<(), CommandError> {
        let refused = |error: &dyn std::fmt::Display| CommandError::Conflict(error.to_string());
        let order = match verb {
            NodeVerb::Drain => {
                let state = self.group.read().await.map_err(|error| refused(&error))?;
                let members = self.group.view().borrow().members.clone();
                if !members.iter().any(|other| other.name != node && !state.leaves(&other.name)) {
                    let site = &self.site;
                    return Err(refused(&format!(
                        "node {node} cannot be drained, because no other node of site {site} could take \
                         over its work"
                    )));
                }
                SiteCommand::SetAside { node }
            }
            NodeVerb::Undrain => SiteCommand::TakeBack { node },
        };
        self.group.propose(order).await.map(|_| ()).map_err(|error| refused(&error))
    }
}
