//! The checks that a node runs before it loads a configuration. They find unreadable secrets and
//! certificates, and database settings with which replication would be wrong.

use super::error::NodeError;
use super::serving::{archive, resolver};
use crate::alerts::send::AlertSender;
use crate::check;
use crate::config::{ConfigError, Deployment, Node};

/// Fails if the node cannot work correctly with this configuration. An unreachable instance is not an error,
/// because the node waits for it.
pub async fn refuse_what_cannot_work(deployment: &Deployment, node: &Node) -> Result<(), NodeError> {
    deployment.sinks_at(&node.site)?;
    AlertSender::open(deployment)
        .map_err(|problem| ConfigError { file: deployment.file.clone(), problem })?;
    for instance in deployment.instances.values().filter(|instance| instance.site == node.site) {
        archive::listener(deployment, instance)?;
        resolver::rules(deployment, &instance.name)?;
        let findings = check::fatal(deployment, &instance.name).await?;
        if !findings.is_empty() {
            let lines: Vec<String> = findings.iter().map(ToString::to_string).collect();
            return Err(NodeError::NotReady(lines.join("; ")));
        }
    }
    Ok(())
}
