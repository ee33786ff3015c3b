//! `weft check`, which finds the settings, privileges and tables that would break replication, before it
//! starts.
//!
//! The [`facts`] of every instance are read once. The [`probes`] are pure functions over them, so that each
//! can be tested without a server.

pub mod acceptance;
mod apps;
mod archives;
mod brokers;
mod copies;
pub mod facts;
mod finding;
mod gather;
mod globals;
mod homes;
pub mod hosting;
mod name_index;
pub mod probes;
mod sinks;
mod sites;
mod starts;
mod switchover;
mod tables;
mod uncompared;

use std::collections::{BTreeMap, BTreeSet};

use futures::future::{join_all, try_join_all};
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;
use weft_core::capture::binlog::read_only::ReadOnlyRole;
use weft_core::common::flavour::Flavour;
use weft_core::common::tables::TableFilter;

pub use copies::{CheckedSites, DirectSites, PlanRequest};
pub use finding::{Finding, Level};
pub use globals::rerouted;
pub use starts::{refuse_captured_start, refuse_ran_before, started_channels};

use crate::config::{Channel, ConfigError, Deployment, Direction, GlobalOptions, Instance, ServerAccess};
use facts::InstanceFacts;
use probes::{CheckedDirection, CheckedInstance};

/// The errors that do not keep a node from starting. With these, rows are applied as SQL, the last write
/// wins, or only the affected channel stops and reports why.
const TOLERABLE: [&str; 22] = [
    "grant-feed",
    "grant-objects",
    "untrusted-creator",
    "feed-transform",
    "grant-replay",
    "galera-flavour",
    "galera-gtid",
    "galera-cascade",
    "key-differs",
    "prefix-key",
    "period-key",
    "generated-key",
    "versioned-by-transaction",
    "not-transactional",
    "cascade",
    "no-deciding-column",
    "deciding-column-type",
    "no-such-sum",
    "sum-in-key",
    "sum-generated",
    "sum-type",
    "sum-nullable",
];

/// Checks every instance, or those of one site, and the channels between the instances that could be
/// examined. Errors come first.
///
/// # Errors
/// A variable or password file of an instance is missing.
pub async fn run(deployment: &Deployment, site: Option<&str>) -> Result<Vec<Finding>, ConfigError> {
    Ok(examine(deployment, site).await?.0)
}

/// The same, and also tries the sinks and reports what `weft switchover` would need.
///
/// # Errors
/// As for [`run`].
pub async fn run_with_advice(
    deployment: &Deployment,
    site: Option<&str>,
) -> Result<Vec<Finding>, ConfigError> {
    let (mut findings, facts) = examine(deployment, site).await?;
    findings.extend(facts.values().filter_map(|read| switchover::privileges(deployment, read)));
    findings.extend(sinks::look(deployment, site, &facts).await);
    Ok(findings)
}

async fn examine(
    deployment: &Deployment,
    site: Option<&str>,
) -> Result<(Vec<Finding>, BTreeMap<String, InstanceFacts>), ConfigError> {
    let wanted = |instance: &&Instance| site.is_none_or(|site| instance.site == site);
    let instances: Vec<&Instance> = deployment.instances.values().filter(wanted).collect();
    let (mut findings, mut facts) = (Vec::new(), BTreeMap::new());
    for surveyed in try_join_all(instances.into_iter().map(|instance| survey(deployment, instance))).await? {
        findings.extend(surveyed.findings);
        facts.extend(surveyed.facts.map(|read| (read.instance.clone(), read)));
    }
    findings.extend(judge(deployment, site, &facts, &DirectSites(deployment)).await);
    findings.extend(brokers::look(deployment, site).await?);
    acceptance::downgrade_accepted(deployment, &mut findings);
    Ok((findings, facts))
}

/// The results of all checks that need an instance's passwords. A node of its site can send them to other
/// nodes.
#[derive(Debug, Serialize, Deserialize)]
pub struct InstanceSurvey<Code = &'static str> {
    /// Findings about unreachable servers, standby servers, start positions and the binlog archive.
    pub findings: Vec<Finding<Code>>,
    /// The facts of the primary.
    pub facts: Option<InstanceFacts>,
}

/// Looks at the servers of an instance.
///
/// # Errors
/// A variable or password file of the instance is missing.
pub async fn survey(deployment: &Deployment, instance: &Instance) -> Result<InstanceSurvey, ConfigError> {
    if instance.global.is_some() {
        return Ok(InstanceSurvey { findings: Vec::new(), facts: None });
    }
    let servers = instance.servers()?;
    let gathered = gather_all(deployment, instance, &servers).await?;
    let mut findings = gathered.unreachable;
    let cluster = gathered.primary.as_ref().and_then(|facts| facts.hosting.cluster.clone());
    let is_peer = |other: &InstanceFacts| cluster.is_some() && other.hosting.cluster == cluster;
    let (peers, standbys): (Vec<_>, Vec<_>) = gathered.standbys.into_iter().partition(is_peer);
    findings.extend(standbys.iter().flat_map(probes::standby));
    let Some(mut facts) = gathered.primary else { return Ok(InstanceSurvey { findings, facts: None }) };
    let mut nodes = vec![&facts];
    for peer in &peers {
        findings.extend(probes::cluster_peer(&subject(deployment, instance, peer), &nodes));
        nodes.push(peer);
    }
    facts.hosting.peer_variables = peers.into_iter().map(|peer| peer.variables).collect();
    if let Some(primary) = servers.iter().find(|one| one.host == facts.host && one.port == facts.port) {
        gather::look_for_rows(primary, &mut facts).await;
        findings.extend(apps::look_at_server(deployment, primary, &facts).await?);
    }
    for (channel, _) in deployment.directions().filter(|(_, direction)| direction.from == instance.name) {
        findings.extend(starts::look(channel, instance, &facts).await?);
    }
    findings.extend(archives::settings(instance, &facts));
    findings.extend(archives::accounts(instance).await?);
    Ok(InstanceSurvey { findings, facts: Some(facts) })
}

/// Derives findings from the facts of instances, which are keyed by full name. `sites` is used to preview
/// copies.
pub async fn judge(
    deployment: &Deployment,
    site: Option<&str>,
    facts: &BTreeMap<String, InstanceFacts>,
    sites: &dyn CheckedSites,
) -> Vec<Finding> {
    // Probing thousands of channels is slow, and must not block the node's other requests.
    let known = (deployment.clone(), facts.clone());
    let probed = spawn_blocking(move || probe(&known.0, &known.1)).await;
    let mut findings = probed.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
    findings
        .extend(copies::look(deployment, sites, &findings, |instance| facts.contains_key(instance)).await);
    findings.extend(starts::closes_ring(deployment, facts));
    let sites: BTreeSet<&str> = deployment.nodes.values().map(|node| node.site.as_str()).collect();
    let sites = sites.into_iter().filter(|name| site.is_none_or(|site| site == *name));
    findings.extend(sites.filter_map(|site| sites::even(site, deployment.nodes_of_site(site).count())));
    findings
}

/// Runs the probes that need only the facts, for each instance and each direction.
fn probe(deployment: &Deployment, facts: &BTreeMap<String, InstanceFacts>) -> Vec<Finding> {
    let of_each = |(name, read)| of_instance(deployment, &deployment.instances[name], read);
    let mut findings: Vec<Finding> = facts.iter().flat_map(of_each).collect();
    findings.extend(probes::equal_server_ids(facts));
    findings.extend(probes::auto_increment(deployment, facts));
    findings.extend(uncompared::look(deployment, facts));
    findings.extend(homes::look(deployment, facts));
    findings.extend(apps::look(deployment, facts));
    findings.extend(globals::look(deployment, facts));
    let ways = BTreeSet::from_iter(deployment.directions().map(|(_, way)| (&way.from, &way.to)));
    for (channel, direction) in deployment.directions() {
        findings.extend(link(&ways, channel, direction, facts).iter().flat_map(probes::link));
    }
    // One statement fixes this for all channels into the instance, so it is reported once.
    let mut small = BTreeSet::new();
    let is_of_packets = |one: &Finding| one.code == "max-allowed-packet" && one.channel.is_some();
    findings.retain(|one| !is_of_packets(one) || small.insert(one.instance.clone()));
    findings
}

/// Returns the errors that keep a node from serving the instance with this full name. Only that instance is
/// examined. An unreachable server is not such an error, because the node waits for it.
///
/// # Errors
/// A variable or password file of the instance is missing.
///
/// # Panics
/// The deployment has no such instance.
pub async fn fatal(deployment: &Deployment, instance: &str) -> Result<Vec<Finding>, ConfigError> {
    let instance = &deployment.instances[instance];
    if let Some(global) = &instance.global {
        return fatal_of_global(deployment, global).await;
    }
    let gathered = gather_all(deployment, instance, &instance.servers()?).await?;
    // If the primary was made read-only, the node must still deliver the rest of its binlog.
    let was_primary =
        gathered.primary.as_ref().is_some_and(|facts| facts.read_only_role == ReadOnlyRole::Captured);
    let mut findings = gathered.unreachable;
    findings.extend(gathered.primary.iter().flat_map(|facts| of_instance(deployment, instance, facts)));
    findings.retain(|finding| {
        let stays = finding.level == Level::Error && finding.code != "unreachable";
        stays && !(was_primary && finding.code == "read-only") && !TOLERABLE.contains(&finding.code)
    });
    Ok(findings)
}

async fn fatal_of_global(
    deployment: &Deployment,
    global: &GlobalOptions,
) -> Result<Vec<Finding>, ConfigError> {
    let members = Vec::from_iter(global.members.iter().map(|member| &deployment.instances[member]));
    let servers = members.iter().map(|member| member.servers()).collect::<Result<Vec<_>, _>>()?;
    let mut gathering = Vec::new();
    for (member, servers) in members.iter().zip(&servers) {
        gathering.push(gather_all(deployment, member, servers));
    }
    let primaries = try_join_all(gathering).await?.into_iter().filter_map(|gathered| gathered.primary);
    let mut findings =
        globals::look(deployment, &primaries.map(|facts| (facts.instance.clone(), facts)).collect());
    findings.retain(|finding| globals::FATAL.contains(&finding.code));
    Ok(findings)
}

/// The facts of all servers of an instance.
struct GatheredServers {
    /// The writable server, or the first one if several are writable.
    primary: Option<InstanceFacts>,
    /// The others.
    standbys: Vec<InstanceFacts>,
    unreachable: Vec<Finding>,
}

async fn gather_all(
    deployment: &Deployment,
    instance: &Instance,
    servers: &[ServerAccess],
) -> Result<GatheredServers, ConfigError> {
    let (apply, instance) = (deployment.apply_account(instance)?, instance.name.as_str());
    let filters = filters_of(deployment, instance);
    let looking = servers.iter().map(|server| gather::gather(instance, server, apply.as_ref(), &filters));
    let mut gathered = GatheredServers { primary: None, standbys: Vec::new(), unreachable: Vec::new() };
    for looked in join_all(looking).await {
        match looked {
            Ok(facts) => gathered.standbys.push(facts),
            Err(finding) => gathered.unreachable.push(finding),
        }
    }
    let writable = gathered.standbys.iter().position(InstanceFacts::takes_writes);
    let writable = writable.or_else(|| gathered.standbys.iter().position(InstanceFacts::takes_weft_writes));
    // An only server is checked as the primary even if it is read-only. Among several, a read-only server is
    // not the primary.
    if let Some(primary) = writable.or((servers.len() == 1 && !gathered.standbys.is_empty()).then_some(0)) {
        gathered.primary = Some(gathered.standbys.remove(primary));
        // An unreachable standby is only a warning, because the instance works without it.
        gathered.unreachable.iter_mut().for_each(|finding| finding.level = Level::Warning);
    } else if gathered.unreachable.len() < servers.len() {
        let what = "every server of the instance that can be reached is read-only, so Weft finds no primary";
        let flavour = gathered.standbys.first().map(|facts| Flavour::of_version(&facts.version));
        let leave = flavour.map_or("", Flavour::leave_replication);
        let fix = format!(
            "start the primary, or promote a replica by running these statements on it: {leave}; SET \
             GLOBAL read_only = OFF"
        );
        gathered.unreachable.push(Finding::error("unreachable", instance, what, fix));
    }
    Ok(gathered)
}

/// The table filters of the channels, feeds, applications and global instances that touch the instance.
fn filters_of(deployment: &Deployment, instance: &str) -> Vec<TableFilter> {
    let touches = |channel: &&Channel| {
        channel.directions.iter().any(|direction| direction.from == instance || direction.to == instance)
    };
    let of_channels = deployment.channels.values().filter(touches).map(|channel| channel.tables_at(instance));
    let globals = deployment.globals().filter(|(_, global)| global.has_member(instance));
    let of_feeds = deployment.feeds_from(instance).map(|feed| feed.tables.clone());
    let of_apps = deployment.apps_of(instance).map(|app| app.spec.table_filter());
    of_channels
        .chain(of_apps)
        .chain(of_feeds)
        .chain(globals.map(|(_, global)| global.routes.tables.clone()))
        .collect()
}

fn of_instance(deployment: &Deployment, instance: &Instance, facts: &InstanceFacts) -> Vec<Finding> {
    probes::instance(&subject(deployment, instance, facts))
}

fn subject<'a>(
    deployment: &'a Deployment,
    instance: &'a Instance,
    facts: &'a InstanceFacts,
) -> CheckedInstance<'a> {
    let touches = |channel: &&Channel| {
        channel.directions.iter().any(|way| way.from == instance.name || way.to == instance.name)
    };
    CheckedInstance {
        facts,
        is_source: deployment.is_source(&instance.name),
        is_target: deployment.is_target(&instance.name),
        conflict_window: instance.conflict_window,
        channels: deployment.channels.values().filter(touches).collect(),
        feeds: deployment.feeds_from(&instance.name).collect(),
    }
}

/// Pairs a direction with the facts of both ends, or returns `None` if one was not examined. `ways` has the
/// source and target of every direction.
fn link<'a>(
    ways: &BTreeSet<(&String, &String)>,
    channel: &'a Channel,
    direction: &Direction,
    facts: &'a BTreeMap<String, InstanceFacts>,
) -> Option<CheckedDirection<'a>> {
    let mut upstream = BTreeSet::from([&direction.from]);
    let ways = || ways.iter().filter(|(from, _)| **from != direction.to);
    while let Some((from, _)) = ways().find(|(from, to)| upstream.contains(to) && !upstream.contains(from)) {
        upstream.insert(from);
    }
    Some(CheckedDirection {
        channel,
        from: facts.get(&direction.from)?,
        to: facts.get(&direction.to)?,
        // Checks that concern both ends equally run only for a channel's first direction.
        first: channel.directions.first() == Some(direction),
        upstream: upstream.into_iter().filter_map(|instance| facts.get(instance)).collect(),
    })
}
