//! Checks that the nodes can log in to their message brokers and use their queues.

use futures::future::join_all;
use weft_actors::ports::broker::BrokerError;
use weft_sinks::brokers::{BrokerDriver, BrokerOptions};

use super::finding::Finding;
use crate::config::{ConfigError, Deployment};

/// Checks the queue of each node of `site`, or of all sites, from this machine. Missing queues are created.
///
/// # Errors
/// A variable or a file of a broker is missing.
pub(super) async fn look(deployment: &Deployment, site: Option<&str>) -> Result<Vec<Finding>, ConfigError> {
    let mut findings = Vec::new();
    for broker in
        deployment.brokers.iter().filter(|broker| site.is_none_or(|site| broker.sites.contains(site)))
    {
        let fail = |problem| ConfigError { file: deployment.file.clone(), problem };
        let options = broker.options(&deployment.file).map_err(fail)?;
        let mut checks = Vec::new();
        for node in deployment.nodes.values() {
            if broker.sites.contains(&node.site) && site.is_none_or(|site| site == node.site) {
                checks.push(check(options.clone(), &node.id));
            }
        }
        let mut errors: Vec<BrokerError> =
            join_all(checks).await.into_iter().filter_map(Result::err).collect();
        errors.dedup();
        findings.extend(errors.iter().map(|error| finding(&broker.name, error)));
    }
    Ok(findings)
}

async fn check(options: BrokerOptions, node: &str) -> Result<(), BrokerError> {
    BrokerDriver::new(options, node)?.check().await
}

fn finding(broker: &str, error: &BrokerError) -> Finding {
    // A driver's message ends with its advice, after the last colon.
    let text = error.to_string();
    let (what, fix) = text.rsplit_once(": ").unwrap_or((text.as_str(), "check the broker's section"));
    let what = format!("broker {broker}: {what}");
    let finding = match error {
        BrokerError::Unreachable(_) => Finding::error("broker-unreachable", "", what, fix),
        BrokerError::Refused(_) => Finding::error("broker-refused", "", what, fix),
    };
    Finding { instance: None, ..finding }
}
