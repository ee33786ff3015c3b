//! Adds the home maps to a deployment, finds the channels that carry each map's tables, and checks the maps
//! against those channels and each other.

use std::collections::BTreeSet;

use weft_core::common::instance::DirectionName;

use super::{Deployment, check_name};
use crate::config::channel::Channel;
use crate::config::error::{ConfigProblem, known};
use crate::config::home::HomeOptions;
use crate::config::raw::RawDeployment;
use crate::config::rule::RuleKind;

impl Deployment {
    /// The channels must have their deciding instances already.
    pub(super) fn add_homes(&mut self, raw: &RawDeployment) -> Result<(), ConfigProblem> {
        for (name, section) in &raw.homes {
            check_name(&format!("homes.{name}"), name)?;
            let mut map = HomeOptions::check(name, section)?;
            for channel in self.channels_of_map(&map)? {
                self.cover(&mut map, channel)?;
            }
            if let Some(site) = map.initial.keys().find(|site| !map.instances.contains_key(*site)) {
                let (key, known) = (format!("homes.{name}.initial"), known(map.instances.keys()));
                return Err(ConfigProblem::NoSuch { key, name: site.clone(), known });
            }
            self.homes.values().try_for_each(|other| check_overlap(&map, other))?;
            self.homes.insert(name.clone(), map);
        }
        self.channels.values().try_for_each(|channel| self.check_home_rule(channel))
    }

    /// The map's own channel, and the two-way channels that carry its tables on from there.
    fn channels_of_map(&self, map: &HomeOptions) -> Result<Vec<&Channel>, ConfigProblem> {
        let key = format!("homes.{}.channel", map.name);
        let Some(first) = self.channels.get(&map.channel) else {
            return Err(ConfigProblem::NoSuch {
                key,
                name: map.channel.clone(),
                known: known(self.channels.keys()),
            });
        };
        if !first.is_two_way() {
            return Err(ConfigProblem::Unsupported {
                key,
                what: format!("a home map for the one-way channel {}", first.name),
                fix: "name a channel that uses between".to_owned(),
            });
        }
        let (mut found, mut visited) = (vec![first], 0);
        while let Some(channel) = found.get(visited).copied() {
            for other in self.group(first) {
                let mut shared = other.instances().filter(|one| channel.instances().any(|own| own == *one));
                let carries = shared
                    .any(|instance| map.tables.keys().any(|table| other.tables_at(instance).chooses(table)));
                if carries && found.iter().all(|listed| listed.name != other.name) {
                    found.push(other);
                }
            }
            visited += 1;
        }
        Ok(found)
    }

    fn cover(&self, map: &mut HomeOptions, channel: &Channel) -> Result<(), ConfigProblem> {
        let key = format!("homes.{}.tables", map.name);
        for direction in &channel.directions {
            let (tables, transforms) = (channel.tables_at(&direction.from), channel.transforms(direction));
            if let Some(table) = map.tables.keys().find(|table| transforms.of(table).is_some()) {
                return Err(ConfigProblem::Unsupported {
                    key,
                    what: format!("a home map for {table}, which channel {} transforms", channel.name),
                    fix: "remove the table from the map, or remove its transform".to_owned(),
                });
            }
            if let Some(table) = map.tables.keys().find(|table| !tables.chooses(table)) {
                return Err(ConfigProblem::Clash {
                    key,
                    other: format!("channels.{}.tables", channel.name),
                    what: format!("the map has the table {table}, but the channel does not replicate it"),
                    fix: "add the table to the channel, or remove it from the map".to_owned(),
                });
            }
            let (site, from) = (&self.instances[&direction.from].site, direction.from.clone());
            if let Some(other) =
                map.instances.insert(site.clone(), from.clone()).filter(|other| *other != from)
            {
                return Err(ConfigProblem::Unsupported {
                    key: format!("homes.{}.channel", map.name),
                    what: format!("a home map whose tables are written at both {other} and {from}"),
                    fix: "put these instances into different sites".to_owned(),
                });
            }
            map.directions.push(DirectionName {
                channel: channel.name.clone(),
                from,
                to: direction.to.clone(),
            });
        }
        map.decider = channel.decider.as_ref().map(|instance| self.instances[instance].site.clone());
        Ok(())
    }

    /// The rule `home` needs a map, and the deciding instance must be one that stores it.
    fn check_home_rule(&self, channel: &Channel) -> Result<(), ConfigProblem> {
        if channel.ruling.as_ref().is_none_or(|ruling| ruling.kind != RuleKind::Home) {
            return Ok(());
        }
        let group: BTreeSet<&String> = self.group(channel).into_iter().map(|one| &one.name).collect();
        let maps: Vec<&HomeOptions> =
            self.homes.values().filter(|map| group.contains(&map.channel)).collect();
        if maps.is_empty() {
            return Err(ConfigProblem::Unsupported {
                key: format!("channels.{}.conflict", channel.name),
                what: "the rule \"home\" without a home map".to_owned(),
                fix: format!("add a section [homes.NAME] with channel = \"{}\"", channel.name),
            });
        }
        let decides =
            |map: &HomeOptions| map.instances.values().any(|one| Some(one) == channel.decider.as_ref());
        match maps.into_iter().find(|map| !decides(map)) {
            None => Ok(()),
            Some(map) => Err(ConfigProblem::Clash {
                key: format!("channels.{}.decides", channel.name),
                other: format!("homes.{}.tables", map.name),
                what: "the deciding site does not have the tables of the map".to_owned(),
                fix: format!("set decides to one of these sites: {}", known(map.instances.keys())),
            }),
        }
    }

    /// The stored homes are those of buckets, so they would be wrong under another rule.
    pub(super) fn check_bucket_rules(&self, new: &Deployment) -> Result<(), ConfigProblem> {
        let is_changed =
            |map: &&HomeOptions| self.homes.get(&map.name).is_some_and(|old| old.rule != map.rule);
        new.homes.values().find(is_changed).map_or(Ok(()), |map| {
            Err(ConfigProblem::Transition {
                cause: format!(
                    "the keys by, buckets, bounds and values of homes.{} cannot change, because keys would get \
                     other homes without a move",
                    map.name
                ),
                fix: "replace the map with one that has a new name".to_owned(),
            })
        })
    }
}

fn check_overlap(new: &HomeOptions, other: &HomeOptions) -> Result<(), ConfigProblem> {
    let meet = new.instances.iter().any(|(site, instance)| other.instances.get(site) == Some(instance));
    match new.tables.keys().find(|table| meet && other.tables.contains_key(*table)) {
        None => Ok(()),
        Some(table) => Err(ConfigProblem::Clash {
            key: format!("homes.{}.tables", new.name),
            other: format!("homes.{}.tables", other.name),
            what: format!("both maps have the table {table}, so its rows could have two homes"),
            fix: "keep the table in only one map".to_owned(),
        }),
    }
}
