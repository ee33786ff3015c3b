//! Checks the privileges that `weft switchover` needs at the instances of two-way channels.

use weft_core::capture::binlog::read_only::ReadOnlyRole;
use weft_mysql::switchover::missing_grants;

use super::facts::InstanceFacts;
use super::finding::Finding;
use crate::config::Deployment;

/// Most deployments never switch over, so the privileges are only noted until the instance is fenced.
pub(super) fn privileges(deployment: &Deployment, facts: &InstanceFacts) -> Option<Finding> {
    let mut two_way = deployment.directions().filter(|(channel, _)| channel.is_two_way());
    let grants =
        missing_grants(facts.dialect().flavour(), &facts.grants, facts.apply_grants.as_ref()).join("; ");
    if grants.is_empty() || !two_way.any(|(_, direction)| direction.to == facts.instance) {
        return None;
    }
    if matches!(facts.read_only_role, ReadOnlyRole::Fenced { .. }) {
        let what = "a switchover has fenced the server, and Weft lacks privileges to write to it or to open it again";
        return Some(Finding::warning("grant-switchover", &facts.instance, what, grants));
    }
    let what = format!("to use weft switchover, Weft needs more privileges; {grants}");
    Some(Finding::note("grant-switchover", &facts.instance, what))
}
