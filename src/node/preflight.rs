//! What is looked at before a node does anything.

use super::error::NodeError;
use super::serving::{archive, referee};
use crate::alerts::send::Courier;
use crate::check;
use crate::config::{ConfigError, Deployment, Node};

/// Settings with which replication would be wrong are told before anything starts. An instance that
/// cannot be reached is no such thing: the node waits for it.
pub async fn refuse_what_cannot_work(deployment: &Deployment, node: &Node) -> Result<(), NodeError> {
    deployment.sinks_at(&node.site)?;
    Courier::open(deployment).map_err(|problem| ConfigError { file: deployment.file.clone(), problem })?;
    for instance in deployment.instances.values().filter(|instance| instance.site == node.site) {
        archive::listener(deployment, instance)?;
        referee::rules(deployment, &instance.name)?;
        let findings = check::fatal(deployment, &instance.name).await?;
        if !findings.is_empty() {
            let lines: Vec<String> = findings.iter().map(ToString::to_string).collect();
            return Err(NodeError::NotReady(lines.join("; ")));
        }
    }
    Ok(())
}
