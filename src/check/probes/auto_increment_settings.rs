//! Checks that instances which insert into the same table generate different AUTO_INCREMENT values. Otherwise
//! their new rows conflict, and one of each pair is lost.

use std::collections::{BTreeMap, BTreeSet};

use weft_core::common::tables::TableName;

use crate::check::facts::InstanceFacts;
use crate::check::finding::Finding;
use crate::config::{Channel, Deployment};
use crate::phrases::counted;

/// A server's `auto_increment_increment` and `auto_increment_offset`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct AutoIncrementSettings {
    step: u64,
    offset: u64,
}

impl AutoIncrementSettings {
    fn of(facts: &InstanceFacts) -> AutoIncrementSettings {
        AutoIncrementSettings::by(&facts.variables)
    }

    fn by(variables: &BTreeMap<String, String>) -> AutoIncrementSettings {
        let number =
            |name: &str| variables.get(name).and_then(|value| value.parse::<u64>().ok()).unwrap_or(1).max(1);
        AutoIncrementSettings {
            step: number("auto_increment_increment"),
            offset: number("auto_increment_offset"),
        }
    }

    /// Returns the settings of each server that accepts the instance's writes. With
    /// `wsrep_auto_increment_control`, they change whenever a node joins or leaves, so any value can be
    /// generated.
    fn all_of(facts: &InstanceFacts) -> impl Iterator<Item = AutoIncrementSettings> {
        let by_node = move |variables: &BTreeMap<String, String>| {
            let is_controlled =
                variables.get("wsrep_auto_increment_control").is_some_and(|value| value == "ON");
            if is_controlled && facts.is_galera() {
                AutoIncrementSettings { step: 1, offset: 1 }
            } else {
                AutoIncrementSettings::by(variables)
            }
        };
        std::iter::once(&facts.variables).chain(&facts.hosting.peer_variables).map(by_node)
    }

    fn meets(self, other: AutoIncrementSettings) -> bool {
        self.step != other.step || self.offset % self.step == other.offset % other.step
    }
}

/// At most one finding for a channel. An error that one channel accepts must not hide that of another.
pub fn auto_increment(deployment: &Deployment, facts: &BTreeMap<String, InstanceFacts>) -> Vec<Finding> {
    let groups = counting(deployment, facts).into_iter();
    let mut reported = BTreeSet::new();
    let findings = groups.filter_map(|(channels, tables)| collision(deployment, facts, channels, &tables));
    findings.filter(|finding| reported.insert(finding.channel.clone())).collect()
}

/// The finding has the statements for all instances, because fixing them pair by pair would cause new collisions.
fn collision(
    deployment: &Deployment,
    facts: &BTreeMap<String, InstanceFacts>,
    channels: BTreeSet<&str>,
    tables: &[&TableName],
) -> Option<Finding> {
    let shared = Vec::from_iter(channels.iter().map(|name| &deployment.channels[*name]));
    let [one, other] = meeting(&shared, facts)?;
    let what = format!(
        "the instances {one} and {other} can generate the same AUTO_INCREMENT values, so new rows would \
         overwrite each other. This affects {}, such as {}",
        counted(tables.len(), "table"),
        tables[0]
    );
    let two_way = Vec::from_iter(deployment.channels.values().filter(|channel| channel.is_two_way()));
    let set = |(instance, AutoIncrementSettings { step, offset })| {
        format!(
            "at {instance}: SET GLOBAL auto_increment_increment = {step}, GLOBAL auto_increment_offset = {offset}; "
        )
    };
    let instances = joined(one, &two_way);
    let clusters = instances.iter().filter(|name| facts.get(**name).is_some_and(InstanceFacts::is_galera));
    let for_galera = String::from_iter(clusters.map(|name| {
        format!(
            "on every Galera node of {name}: SET GLOBAL wsrep_auto_increment_control = OFF; then give all of its nodes the \
             same auto_increment_increment, and offsets that no other site uses; "
        )
    }));
    let fix = format!(
        "{for_galera}{}add the same settings to the option files, so that they survive a restart. Then reconnect the \
         applications, because open connections keep the old values. If only one site inserts into these \
         tables, suppress this error with --accept auto-increment",
        String::from_iter(interleave(&instances, facts).into_iter().map(set))
    );
    let has_it = |name: &&str| deployment.channels[*name].instances().any(|instance| instance == other);
    Some(Finding::error("auto-increment", one, what, fix).of_channel(channels.into_iter().find(has_it)?))
}

/// Returns the tables with an AUTO_INCREMENT column, grouped by the two-way channels that include them. A new
/// site may not have them yet.
fn counting<'a>(
    deployment: &'a Deployment,
    facts: &'a BTreeMap<String, InstanceFacts>,
) -> BTreeMap<BTreeSet<&'a str>, Vec<&'a TableName>> {
    let mut channels: BTreeMap<&TableName, BTreeSet<&str>> = BTreeMap::new();
    for channel in deployment.channels.values().filter(|channel| channel.is_two_way()) {
        let ends = channel.instances().filter_map(|instance| facts.get(instance));
        let tables = ends.flat_map(|end| end.chosen(&channel.tables_at(&end.instance)));
        for table in tables.filter(|table| table.columns.iter().any(|column| column.auto_increment)) {
            channels.entry(&table.name).or_default().insert(&channel.name);
        }
    }
    let mut tables: BTreeMap<_, Vec<_>> = BTreeMap::new();
    channels.into_iter().for_each(|(table, channels)| tables.entry(channels).or_default().push(table));
    tables
}

/// Finds two instances that can generate the same values, and that these channels connect directly or
/// indirectly.
fn meeting<'a>(channels: &[&'a Channel], facts: &BTreeMap<String, InstanceFacts>) -> Option<[&'a str; 2]> {
    channels.iter().flat_map(|channel| channel.instances()).find_map(|one| {
        let own = Vec::from_iter(AutoIncrementSettings::all_of(facts.get(one)?));
        let meets_own = |theirs: AutoIncrementSettings| own.iter().any(|own| own.meets(theirs));
        let meets = |other: &&str| {
            *other != one
                && facts
                    .get(*other)
                    .is_some_and(|theirs| AutoIncrementSettings::all_of(theirs).any(meets_own))
        };
        Some([one, joined(one, channels).into_iter().find(meets)?])
    })
}

/// The instance, and all that these channels lead to from it.
fn joined<'a>(instance: &'a str, channels: &[&'a Channel]) -> BTreeSet<&'a str> {
    let mut all = BTreeSet::from([instance]);
    let leads_out = |all: &BTreeSet<&str>, channel: &Channel| {
        channel.instances().filter(|end| all.contains(end)).count() == 1
    };
    while let Some(channel) = channels.iter().find(|channel| leads_out(&all, channel)) {
        all.extend(channel.instances());
    }
    all
}

/// Returns the instances that must change, and their new settings. Existing offsets are kept where possible,
/// and so is an increment that is large enough.
fn interleave<'a>(
    instances: &BTreeSet<&'a str>,
    facts: &BTreeMap<String, InstanceFacts>,
) -> Vec<(&'a str, AutoIncrementSettings)> {
    let mut now = Vec::from_iter(
        instances.iter().filter_map(|name| Some((*name, AutoIncrementSettings::of(facts.get(*name)?)))),
    );
    let step = now.iter().map(|(_, has)| has.step).fold(instances.len() as u64, u64::max);
    // Servers with the default increment are the last to keep their offsets.
    now.sort_by_key(|(_, has)| has.step == 1);
    let mut free = BTreeSet::from_iter(1..=step);
    let kept = Vec::from_iter(now.iter().map(|(_, has)| free.take(&has.offset)));
    let changed = now.into_iter().zip(kept).filter_map(|((name, has), kept)| {
        let gets = AutoIncrementSettings { step, offset: kept.or_else(|| free.pop_first())? };
        (gets != has).then_some((name, gets))
    });
    changed.collect()
}
