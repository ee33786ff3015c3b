//! Builds the conflict resolver for an instance at a deciding site, and translates each channel's configured
//! rule into the form that the resolver uses.

use std::collections::BTreeMap;
use std::sync::Arc;

use rustls::RootCertStore;
use tokio::sync::Semaphore;
use weft_actors::node::resolver::child;
use weft_actors::node::supervisor::Child;
use weft_actors::resolver::actor::{ResolverMetrics, SESSIONS_MAX};
use weft_actors::resolver::args::{ChannelRule, LateHomeRules, ResolverArgs, WebhookSettings};
use weft_core::common::instance::InstanceId;
use weft_core::transport::filter::resolver::{PureRule, Rule};

use crate::config::{Deployment, PlainRule, RuleKind, process_environment};
use crate::node::error::NodeError;
use crate::node::serving::instance::LocalInstance;
use crate::node::serving::webhook::HttpArbiter;
use crate::peer::pem;
use weft_mysql::apply::history::TargetHistory;
use weft_mysql::apply::pending_conflicts::ServerConflicts;
use weft_mysql::servers::Servers;

/// Returns the instance's conflict resolver for the supervisor to start, or `None` if the instance decides no
/// conflicts.
///
/// # Errors
/// A password or an address cannot be read.
pub fn plan_for(
    deployment: &Deployment,
    here: &LocalInstance,
    homes: &LateHomeRules,
) -> Result<Option<Child>, NodeError> {
    let decides = deployment.decided_at(&here.captured.name).next().is_some();
    let servers = here.servers.clone().filter(|_| decides);
    servers.map(|servers| Ok(child(plan(deployment, here, servers, homes)?))).transpose()
}

fn plan(
    deployment: &Deployment,
    here: &LocalInstance,
    servers: Arc<Servers>,
    homes: &LateHomeRules,
) -> Result<Arc<ResolverArgs>, NodeError> {
    let instance = &deployment.instances[&here.captured.name];
    let rules = rules(deployment, &instance.name)?;
    let asking = rules.iter().filter(|(_, rule)| rule.asking.is_some()).map(|(name, _)| name.as_str());
    let metrics = ResolverMetrics::new(&instance.name, asking);
    let history = TargetHistory::of(here.captured.args.buffer.clone());
    Ok(Arc::new(ResolverArgs {
        instance: instance.name.clone(),
        pending_conflicts: Arc::new(ServerConflicts::new(servers, &instance.name).with_history(history)),
        ledger: here.captured.args.ledger.clone(),
        rules,
        metrics,
        sessions: Semaphore::new(SESSIONS_MAX),
        homes: homes.clone(),
    }))
}

/// The rules by which the instance (full name) decides, by channel. No webhook is called yet.
///
/// # Errors
/// The URL or the CA file of a webhook cannot be read.
pub fn rules(deployment: &Deployment, instance: &str) -> Result<BTreeMap<String, ChannelRule>, NodeError> {
    let mut rules = BTreeMap::new();
    for (channel, options) in deployment.decided_at(instance) {
        rules.insert(channel.name.clone(), rule(deployment, instance, &options.kind)?);
    }
    Ok(rules)
}

fn rule(deployment: &Deployment, decider: &str, kind: &RuleKind) -> Result<ChannelRule, NodeError> {
    let webhook = match kind {
        RuleKind::Plain(plain) => {
            return Ok(ChannelRule { rule: Rule::Pure(pure(deployment, plain)), asking: None });
        }
        // The ranks are fetched for each conflict.
        RuleKind::Home => {
            return Ok(ChannelRule { rule: Rule::Pure(PureRule::Home(BTreeMap::new())), asking: None });
        }
        RuleKind::Webhook(webhook) => webhook,
        RuleKind::Merge(_) => unreachable!("rows are merged as they are applied"),
    };
    let unusable = |problem| NodeError::Config(deployment.error(problem));
    let url = webhook.url(&process_environment).map_err(unusable)?;
    let ca = webhook.ca(&deployment.file).map_err(unusable)?;
    let private_cas =
        ca.as_ref().map_or_else(|| Ok(RootCertStore::empty()), pem::authorities).map_err(unusable)?;
    let names: BTreeMap<InstanceId, String> =
        deployment.instances.values().map(|instance| (instance.id, instance.name.clone())).collect();
    let arbiter = HttpArbiter::new(url, private_cas, webhook.timeout, decider, names).map_err(|error| {
        NodeError::NotReady(format!("the HTTP client for the conflict webhook could not be created: {error}"))
    })?;
    let permits = Arc::new(Semaphore::new(webhook.concurrency as usize));
    Ok(ChannelRule {
        rule: Rule::Webhook { fallback: pure(deployment, &webhook.fallback) },
        asking: Some(WebhookSettings { arbiter: Arc::new(arbiter), retries: webhook.retries, permits }),
    })
}

/// Translates the rule, replacing the names of sites with the ids of their instances.
fn pure(deployment: &Deployment, plain: &PlainRule) -> PureRule {
    match plain {
        PlainRule::LastWriteWins => PureRule::LastWriteWins,
        PlainRule::Column(name) => PureRule::Column(name.clone()),
        PlainRule::SitePriority(sites) => {
            let ranks = deployment.instances.values().filter_map(|instance| {
                let rank = sites.iter().position(|site| *site == instance.site)?;
                Some((instance.id, u32::try_from(rank).unwrap_or(u32::MAX)))
            });
            PureRule::SitePriority(ranks.collect())
        }
    }
}
