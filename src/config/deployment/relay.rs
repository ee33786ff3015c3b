//! Finds and validates relaying in the topology. An instance relays changes when it forwards them between two
//! other instances that have no channel with each other.

use std::collections::BTreeSet;

use weft_core::capture::ddl::DdlPolicy;
use weft_core::transport::channel::routes::Routes;

use super::Deployment;
use crate::config::channel::{Channel, Direction};
use crate::config::error::ConfigProblem;
use crate::config::overlap::shared_glob;

impl Deployment {
    /// Returns the routes of changes between the instances that share the channel's tables. `None` if the
    /// routes differ by table, in which case every change travels over a direct channel from its origin.
    pub(super) fn routes(&self, channel: &Channel) -> Option<Routes<&str>> {
        let group = self.group(channel);
        let alike = channel.is_two_way() && group.iter().all(|other| same_tables(channel, other));
        alike.then(|| routes_of(&group))
    }

    /// Returns whether the instance (full name) relays changes of the channel's tables.
    pub fn passes_on(&self, channel: &Channel, instance: &str) -> bool {
        self.routes(channel).is_some_and(|routes| routes.passes_on(instance))
    }

    /// Returns the upstream directions: those into the source of `direction` whose changes are relayed onward
    /// in `direction`.
    pub fn behind<'a>(
        &'a self,
        channel: &'a Channel,
        direction: &'a Direction,
    ) -> Vec<(&'a Channel, &'a Direction)> {
        let Some(routes) = self.routes(channel) else { return Vec::new() };
        let behind: BTreeSet<&str> = routes.behind(&direction.from, &direction.to);
        let group = self.group(channel).into_iter();
        let directions = group.flat_map(|channel| channel.directions.iter().map(move |one| (channel, one)));
        directions.filter(|(_, one)| one.to == direction.from && behind.contains(one.from.as_str())).collect()
    }

    /// Returns the channel's group, sorted by name: itself and the two-way channels that are connected to it
    /// through shared tables and instances.
    pub fn group(&self, channel: &Channel) -> Vec<&Channel> {
        self.groups[&channel.name].iter().map(|name| &self.channels[name]).collect()
    }
}

fn routes_of<'a>(group: &[&'a Channel]) -> Routes<&'a str> {
    let directions = group.iter().flat_map(|channel| &channel.directions);
    Routes::new(directions.map(|direction| (direction.from.as_str(), direction.to.as_str())))
}

fn same_tables(a: &Channel, b: &Channel) -> bool {
    let whole = |channel: &Channel| {
        channel.directions.iter().all(|direction| channel.transforms(direction).is_empty())
    };
    let (of_a, of_b) = (a.tables_at(&a.directions[0].from), b.tables_at(&b.directions[0].from));
    whole(a) && whole(b) && of_a.globs == of_b.globs
}

/// Checks that relaying is supported wherever the topology requires it.
pub(super) fn check(deployment: &Deployment) -> Result<(), ConfigProblem> {
    check_copies(deployment)?;
    for channel in deployment.channels.values().filter(|channel| channel.is_two_way()) {
        let group = deployment.group(channel);
        let replicates = |one: &Channel| one.ddl == DdlPolicy::Replicate;
        if let Some(other) = group.iter().find(|other| replicates(channel) && !replicates(other)) {
            return Err(ConfigProblem::Clash {
                key: format!("channels.{}.ddl", channel.name),
                other: format!("channels.{}.ddl", other.name),
                what:
                    "the channels share tables, so a schema change would reach only some of their instances"
                        .to_owned(),
                fix: "set ddl = \"replicate\" in both channels, or in neither".to_owned(),
            });
        }
        if let Some(other) = group.iter().find(|other| channel.stored_objects && !other.stored_objects) {
            return Err(ConfigProblem::Clash {
                key: format!("channels.{}.stored_objects", channel.name),
                other: format!("channels.{}.stored_objects", other.name),
                what:
                    "the channels share tables, so a stored object would reach only some of their instances"
                        .to_owned(),
                fix: "set stored_objects = true in both channels, or in neither".to_owned(),
            });
        }
        let routes = routes_of(&group);
        let mut instances = group.iter().flat_map(|channel| channel.instances());
        let Some(relay) = instances.find(|instance| routes.passes_on(instance)) else { continue };
        let refuse = |key: String, what: &str, fix: String| {
            let what = format!("{what} in a topology where {relay} relays changes between other instances");
            Err(ConfigProblem::Unsupported { key, what, fix })
        };
        let mesh = "add a channel between every two of the instances";
        let key = |field: &str| format!("channels.{}.{field}", channel.name);
        if channel.ruling.is_some() {
            let fix = format!("{mesh}, or remove this key");
            return refuse(key("conflict"), "a conflict rule other than last-write-wins", fix);
        }
        if !channel.transforms(&channel.directions[0]).is_empty() {
            return refuse(key("transform"), "transforms", format!("{mesh}, or remove the transforms"));
        }
        if let Some(other) = group.iter().find(|other| !same_tables(channel, other)) {
            let what = format!("sharing only some of the tables with channels.{}", other.name);
            return refuse(
                key("tables"),
                &what,
                format!("{mesh}, or write the same tables in both channels"),
            );
        }
        if let Some((from, to)) = routes.ring() {
            let fix = "add channels across the ring, or remove one of its channels".to_owned();
            let what = format!("a ring of directions that wait for each other, such as {from} to {to},");
            return refuse(key("between"), &what, fix);
        }
    }
    Ok(())
}

/// A one-way channel cannot relay changes that two-way channels bring to its source. Its target must
/// therefore have a direct channel from every instance that writes those tables.
fn check_copies(deployment: &Deployment) -> Result<(), ConfigProblem> {
    for (copying, onward) in deployment.directions().filter(|(channel, _)| !channel.is_two_way()) {
        let (taken, given) = (copying.tables_at(&onward.from), copying.tables_at(&onward.to));
        let two_way = deployment.sharing(&onward.from, &taken).filter(|channel| channel.is_two_way());
        let brought = two_way.flat_map(|channel| channel.directions.iter().map(move |one| (channel, one)));
        for (channel, into) in brought.filter(|(_, into)| into.to == onward.from && into.from != onward.to) {
            let brought = channel.tables_at(&into.to);
            let Some(glob) = shared_glob(&brought, &taken) else { continue };
            let leads_there =
                |direction: &Direction| (&direction.from, &direction.to) == (&into.from, &onward.to);
            let is_straight = |other: &Channel| {
                other.directions.iter().any(leads_there)
                    && shared_glob(&other.tables_at(&onward.to), &given).is_some()
            };
            if !deployment.sharing(&onward.to, &given).any(is_straight) {
                return Err(ConfigProblem::Unsupported {
                    key: format!("channels.{}.tables", copying.name),
                    what: format!(
                        "relaying the changes to {glob} from {} through {} to {} over a one-way channel",
                        into.from, into.to, onward.to
                    ),
                    fix: format!("use between in channels.{}", copying.name),
                });
            }
        }
    }
    Ok(())
}
