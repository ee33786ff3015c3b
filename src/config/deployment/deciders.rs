//! Groups the two-way channels that share tables, and chooses the one instance that decides each group's
//! conflicts. All channels of a group must use the same conflict rule.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Deployment;
use crate::config::channel::Channel;
use crate::config::error::{ConfigError, ConfigProblem, known};
use crate::config::overlap::shared_glob;
use crate::config::rule::{PlainRule, RuleOptions};

/// Sets the deciding instance of each group of channels, and checks that the channels' rules agree.
pub(super) fn check_groups(deployment: &mut Deployment) -> Result<(), ConfigProblem> {
    let groups = deployment.groups.clone();
    for (name, group) in &groups {
        let channel = &deployment.channels[name];
        let first = &deployment.channels[&group[0]];
        if let Some(field) = differs(channel, first) {
            return Err(ConfigProblem::Clash {
                key: format!("channels.{name}.{field}"),
                other: format!("channels.{}.{field}", first.name),
                what:
                    "channels that share tables and instances must use the same conflict rule and the same \
                     deciding site"
                        .to_owned(),
                fix: "use the same settings in both channels".to_owned(),
            });
        }
        let Some(rule) = channel.ruling.clone() else { continue };
        let decider = decider(deployment, name, &rule, group)?;
        if let PlainRule::SitePriority(sites) = rule.kind.plain() {
            check_priority(deployment, name, sites, group)?;
        }
        if channel.sums().is_some() && globs(channel) != globs(first) {
            return Err(ConfigProblem::Clash {
                key: format!("channels.{name}.tables"),
                other: format!("channels.{}.tables", first.name),
                what: format!(
                    "{decider} merges the changes of all sites, so it must receive the same tables from \
                     each of them"
                ),
                fix: "list the same tables in both channels".to_owned(),
            });
        }
        let channel = deployment.channels.get_mut(name).expect("its name is from there");
        channel.decider = Some(decider);
    }
    Ok(())
}

fn globs(channel: &Channel) -> BTreeSet<String> {
    channel.tables_at(&channel.directions[0].from).globs.into_iter().collect()
}

fn differs(channel: &Channel, first: &Channel) -> Option<&'static str> {
    match (&channel.ruling, &first.ruling) {
        (Some(own), Some(other)) if own.kind == other.kind => {
            (own.decides != other.decides).then_some("decides")
        }
        (None, None) => None,
        _ if channel.sums().is_some() && first.sums().is_some() => Some("sums"),
        _ => Some("conflict"),
    }
}

/// Maps each channel to its group: the names of the two-way channels that are connected to it through shared
/// tables and instances, and its own name.
pub(super) fn groups(deployment: &Deployment) -> BTreeMap<String, Arc<[String]>> {
    let mut groups: BTreeMap<String, Arc<[String]>> = BTreeMap::new();
    // A one-way channel is never part of another channel's group, so each gets a group of its own.
    let (two_way, one_way): (Vec<&Channel>, Vec<&Channel>) =
        deployment.channels.values().partition(|channel| channel.is_two_way());
    for channel in two_way {
        if !groups.contains_key(&channel.name) {
            let group = group_of(deployment, channel);
            groups.extend(group.iter().map(|name| (name.clone(), group.clone())));
        }
    }
    groups.extend(one_way.into_iter().map(|channel| (channel.name.clone(), group_of(deployment, channel))));
    groups
}

fn group_of(deployment: &Deployment, channel: &Channel) -> Arc<[String]> {
    let mut group = BTreeSet::from([channel.name.as_str()]);
    let mut next = vec![channel];
    while let Some(channel) = next.pop() {
        for instance in channel.instances() {
            let tables = channel.tables_at(instance);
            let others = deployment.sharing(instance, &tables).filter(|other| other.is_two_way());
            let joined = others.filter(|other| shared_glob(&tables, &other.tables_at(instance)).is_some());
            next.extend(joined.filter(|other| group.insert(&other.name)));
        }
    }
    group.into_iter().map(str::to_owned).collect()
}

fn instances<'a>(deployment: &'a Deployment, group: &[String]) -> Vec<&'a str> {
    let mut instances: Vec<&str> =
        group.iter().flat_map(|name| deployment.channels[name].instances()).collect();
    instances.sort_unstable();
    instances.dedup();
    instances
}

/// Returns the instance at the site that `decides` names. The default is the first instance in `between` of
/// the group's first channel.
fn decider(
    deployment: &Deployment,
    name: &str,
    rule: &RuleOptions,
    group: &[String],
) -> Result<String, ConfigProblem> {
    let first = &deployment.channels[&group[0]];
    let Some(site) = &rule.decides else { return Ok(first.directions[0].from.clone()) };
    let key = format!("channels.{name}.decides");
    let all = instances(deployment, group);
    let at_site: Vec<&&str> =
        all.iter().filter(|instance| deployment.instances[**instance].site == *site).collect();
    match at_site.as_slice() {
        [one] => Ok((**one).to_owned()),
        [] => {
            let sites = sites_of(deployment, &all);
            Err(ConfigProblem::NoSuch { key, name: site.clone(), known: known(&sites) })
        }
        _ => Err(ConfigProblem::Unsupported {
            key,
            what: format!("deciding conflicts at site {site}, where these channels have several instances"),
            fix: "name a site where they have only one instance".to_owned(),
        }),
    }
}

fn sites_of(deployment: &Deployment, instances: &[&str]) -> Vec<String> {
    let mut sites: Vec<String> =
        instances.iter().map(|instance| deployment.instances[*instance].site.clone()).collect();
    sites.sort_unstable();
    sites.dedup();
    sites
}

fn check_priority(
    deployment: &Deployment,
    name: &str,
    named: &[String],
    group: &[String],
) -> Result<(), ConfigProblem> {
    let sites = sites_of(deployment, &instances(deployment, group));
    let mut sorted = named.to_vec();
    sorted.sort_unstable();
    if sorted == sites {
        return Ok(());
    }
    Err(ConfigProblem::Malformed {
        key: format!("channels.{name}.site_priority"),
        cause: format!("it lists {}", known(named)),
        allowed: format!(
            "each of these sites exactly once, with the highest priority first: {}",
            known(&sites)
        ),
    })
}

impl Deployment {
    /// Returns the channels whose conflicts the resolver at this instance (full name) decides, with their
    /// rules.
    pub fn decided_at<'a>(
        &'a self,
        instance: &'a str,
    ) -> impl Iterator<Item = (&'a Channel, &'a RuleOptions)> {
        let here = self.channels.values().filter(move |channel| channel.decider.as_deref() == Some(instance));
        here.filter(|channel| channel.sums().is_none())
            .filter_map(|channel| channel.ruling.as_ref().map(|rule| (channel, rule)))
    }

    /// Attaches the file's name to a problem that was found only when a value was used.
    pub fn error(&self, problem: ConfigProblem) -> ConfigError {
        ConfigError { file: self.file.clone(), problem }
    }
}
