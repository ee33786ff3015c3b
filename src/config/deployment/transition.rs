//! Decides whether a new configuration may replace the running one while changes are still in flight.
//!
//! A new channel replicates only what is written after it starts. If its instances already exchange changes
//! through other channels, those channels stop relaying them at that moment, and changes still in flight
//! would never arrive. Also, if a new site receives a table from two sites at once, a row that one of them
//! has just deleted could come back from the other.
//!
//! Channels that form a ring must therefore start together, and none of them may end while the others
//! continue. A channel with `start = "copy"` may start at any time, because it compares all sites and uses
//! row versions to find what each has missed.

use std::collections::BTreeMap;

use weft_core::common::tables::TableFilter;
use weft_core::transport::channel::rings::rings;

use super::Deployment;
use crate::config::channel::Channel;
use crate::config::error::ConfigProblem;
use crate::config::filter_index::FilterIndex;
use crate::config::overlap::{common, may_share, without};

/// What the new configuration does to some tables of a channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PartChange {
    Continues,
    Begins,
    Ends,
}

/// The tables of a channel that start, end or continue together.
#[derive(Debug, Clone, Copy)]
struct ChannelPart<'a> {
    channel: &'a Channel,
    fate: PartChange,
}

/// Channel parts, indexed by the names of their tables at the channel's first instance.
type Parts<'a> = FilterIndex<ChannelPart<'a>>;

type Channels = BTreeMap<String, Channel>;

impl Deployment {
    /// Rejects `new` as the successor of this running configuration if row changes could be lost in the
    /// transition.
    ///
    /// # Errors
    /// A channel starts or ends where it must not. The error says why, and what to do instead.
    pub fn check_transition(&self, new: &Deployment) -> Result<(), ConfigProblem> {
        self.check_bucket_rules(new)?;
        self.check_global_transition(new)?;
        check_merging(&self.channels, &new.channels)?;
        check(&self.channels, &new.channels)
    }

    /// Whether a direction of the channel has this instance as its source.
    pub fn reads(&self, channel: &str, source: &str) -> bool {
        let channel = self.channels.get(channel);
        channel.is_some_and(|channel| channel.directions.iter().any(|direction| direction.from == source))
    }

    /// Refuses the channels for which `begins` holds, if they must not begin while the others run.
    ///
    /// # Errors
    /// As [`Deployment::check_transition`].
    pub fn check_beginnings(&self, begins: impl Fn(&Channel) -> bool) -> Result<(), ConfigProblem> {
        let runs = self.channels.iter().filter(|(_, channel)| !begins(channel));
        check(&runs.map(|(name, channel)| (name.clone(), channel.clone())).collect(), &self.channels)
    }
}

/// Rejects a change of the merging instance. The new one would merge rows in flight a second time, and count
/// their increments twice.
fn check_merging(old: &Channels, new: &Channels) -> Result<(), ConfigProblem> {
    let decider = |channel: &Channel| channel.sums().and(channel.decider.clone());
    for (name, channel) in new {
        if let (Some(before), Some(now)) = (old.get(name).and_then(decider), decider(channel))
            && before != now
        {
            let what = format!(
                "the deciding instance of channels.{name} cannot change from {before} to {now} in one \
                     step, because merged rows that are still being replicated would be merged twice"
            );
            let instead = format!(
                "set decides to the site of {before}. Or stop the applications' writes, wait until the \
                     lag is 0, and apply conflict = \"last-write-wins\" as an intermediate step"
            );
            return Err(ConfigProblem::transition(&what, &instead));
        }
    }
    Ok(())
}

fn check(old: &Channels, new: &Channels) -> Result<(), ConfigProblem> {
    let parts = parts(old, new);
    let changed = parts.all().filter(|(part, _)| {
        part.fate == PartChange::Ends || part.fate == PartChange::Begins && !part.channel.copies
    });
    changed.filter_map(|(part, tables)| transition_problem(&parts, part, tables)).next().map_or(Ok(()), Err)
}

fn parts<'a>(old: &'a Channels, new: &'a Channels) -> Parts<'a> {
    let mut parts = Parts::default();
    let tables = |channel: &Channel| channel.tables_at(&channel.directions[0].from);
    let same = |one: &&Channel, other: &Channel| ends(one) == ends(other);
    for channel in new.values() {
        let now = tables(channel);
        let Some(before) = old.get(&channel.name).filter(|before| same(before, channel)).map(tables) else {
            parts.add(ChannelPart { channel, fate: PartChange::Begins }, now);
            continue;
        };
        let begin = without(&now, &before).into_iter().map(|more| (PartChange::Begins, more));
        let end = without(&before, &now).into_iter().map(|less| (PartChange::Ends, less));
        let goes_on = [(PartChange::Continues, common(&before, &now))];
        begin
            .chain(end)
            .chain(goes_on)
            .for_each(|(fate, tables)| parts.add(ChannelPart { channel, fate }, tables));
    }
    for channel in old.values() {
        if !new.get(&channel.name).is_some_and(|now| same(&now, channel)) {
            parts.add(ChannelPart { channel, fate: PartChange::Ends }, tables(channel));
        }
    }
    parts
}

/// The two instances, whichever way the channel names them.
fn ends(channel: &Channel) -> (&str, &str) {
    let first = &channel.directions[0];
    let (a, b) = (first.from.as_str(), first.to.as_str());
    (a.min(b), a.max(b))
}

/// Returns why this part must not start or end, or `None` if it may.
fn transition_problem(
    parts: &Parts<'_>,
    part: &ChannelPart<'_>,
    tables: &TableFilter,
) -> Option<ConfigProblem> {
    // A part that ends is checked only against parts that continue. A part that starts is checked against all
    // others.
    let counts = |other: &ChannelPart<'_>| match part.fate {
        PartChange::Ends => other.fate == PartChange::Continues,
        PartChange::Begins | PartChange::Continues => true,
    };
    let sharing: Vec<(&ChannelPart<'_>, &TableFilter)> = parts
        .candidates(tables)
        .filter(|(other, theirs)| !std::ptr::eq(other, part) && counts(other) && may_share(tables, theirs))
        .map(|(other, theirs)| (other, theirs))
        .collect();
    let on_ring_with = |others: &[(&ChannelPart<'_>, &TableFilter)]| {
        let links: Vec<(&str, &str)> = [ends(part.channel)]
            .into_iter()
            .chain(others.iter().map(|(other, _)| ends(other.channel)))
            .collect();
        let sets = rings(&links);
        let on_ring =
            (1..links.len()).filter(|link| sets[*link] == sets[0] && others[link - 1].0.fate != part.fate);
        on_ring.map(|link| link - 1).collect::<Vec<usize>>()
    };
    // The ring matters only if one table goes all the way round it. Different tables for each pair of
    // channels do not count.
    let other = on_ring_with(&sharing).into_iter().map(|place| sharing[place]).find(|(other, theirs)| {
        let with_both: Vec<_> =
            sharing.iter().copied().filter(|(_, third)| may_share(theirs, third)).collect();
        on_ring_with(&with_both).into_iter().any(|place| std::ptr::eq(with_both[place].0, *other))
    });
    other.map(|(other, _)| problem(part, other))
}

fn problem(part: &ChannelPart<'_>, other: &ChannelPart<'_>) -> ConfigProblem {
    let (name, (a, b), other_name) = (&part.channel.name, ends(part.channel), &other.channel.name);
    let is_parallel = ends(part.channel) == ends(other.channel);
    let (what, instead) = match part.fate {
        PartChange::Ends => (
            format!(
                "channels.{name} cannot stop replicating its tables, because {a} and {b} would still \
                 exchange them through channels.{other_name}"
            ),
            "keep the channel and its tables".to_owned(),
        ),
        _ if is_parallel => (
            format!(
                "channels.{name} cannot start, because channels.{other_name} has been replicating some of \
                 its tables between {a} and {b}"
            ),
            format!("keep these tables in channels.{other_name}, or set start = \"copy\" in channels.{name}"),
        ),
        _ => (
            format!(
                "channels.{name} cannot start, because it would form a ring with channels.{other_name}, \
                 which is already running"
            ),
            format!("set start = \"copy\" in channels.{name}"),
        ),
    };
    ConfigProblem::transition(&what, &instead)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// A deployment with these channels, as `name: a b tables`.
    fn deployment(channels: &[&str]) -> Deployment {
        let mut text = String::from("cluster = \"shop\"\n");
        for (site, port) in ["bj", "gz", "hk", "sh"].into_iter().zip(3301..) {
            text += &format!(
                "[sites.{site}]\ninstances.main.url = \"mysql://weft@127.0.0.1:{port}\"\n\
                 nodes.{site}-1 = {{ peer = \"127.0.0.1:{}\", admin = \"127.0.0.1:{}\", data = \"/{site}\" }}\n",
                port + 100,
                port + 200
            );
        }
        for channel in channels {
            let (name, rest) = channel.split_once(": ").expect("a name");
            let [a, b, tables] = rest.split(' ').collect::<Vec<_>>()[..] else { panic!("{rest}") };
            let tables: Vec<String> = tables.split(',').map(str::to_owned).collect();
            text +=
                &format!("[channels.{name}]\nbetween = [\"{a}.main\", \"{b}.main\"]\ntables = {tables:?}\n");
        }
        Deployment::parse(Path::new("weft.toml"), &text).expect("sound")
    }

    fn refused(old: &[&str], new: &[&str]) -> Option<String> {
        deployment(old).check_transition(&deployment(new)).err().map(|problem| problem.to_string())
    }

    const CHAIN: [&str; 2] = ["one: sh bj shop.*", "two: bj gz shop.*"];
    const MESH: [&str; 3] = [CHAIN[0], CHAIN[1], "direct: sh gz shop.*"];

    /// Changes that were in flight through the middle site would never arrive.
    #[test]
    fn a_direct_channel_does_not_begin_while_changes_go_round() {
        let why = refused(&CHAIN, &MESH).expect("it closes a ring");
        assert!(why.starts_with("channels.direct ") && why.contains("ring with channels.one"), "{why}");
        assert!(refused(&MESH, &CHAIN).is_some_and(|why| why.starts_with("channels.direct cannot stop")));
    }

    /// A row that one site had deleted could come back through an older write of the other.
    #[test]
    fn a_site_joins_others_by_one_channel_and_not_by_two() {
        assert!(refused(&CHAIN[..1], &MESH).is_some());
        assert_eq!(refused(&CHAIN[..1], &CHAIN), None);
        // Two new sites may be connected with each other.
        let both = ["one: sh bj shop.*", "a: bj gz shop.*", "b: bj hk shop.*", "c: gz hk shop.*"];
        assert_eq!(refused(&both[..1], &both), None);
        assert_eq!(refused(&MESH, &MESH[..1]), None, "and leaves them all");
    }

    #[test]
    fn a_channel_that_copies_may_close_a_ring_and_still_not_leave_it() {
        let mut mesh = deployment(&MESH);
        mesh.channels.get_mut("direct").expect("it is there").copies = true;
        assert!(deployment(&CHAIN).check_transition(&mesh).is_ok());
        assert!(mesh.check_transition(&deployment(&CHAIN)).is_err());
    }

    #[test]
    fn channels_that_begin_together_may_be_any() {
        assert_eq!(refused(&[], &MESH), None);
        assert_eq!(refused(&MESH, &MESH), None);
        assert_eq!(refused(&MESH, &[]), None);
    }

    #[test]
    fn what_other_tables_do_is_no_matter() {
        let crm = [&CHAIN[..], &["crm: sh gz crm.*"]].concat();
        assert_eq!(refused(&CHAIN, &crm), None);
        // Here a ring is closed, but no table goes all the way round.
        let parts = ["one: sh bj shop.orders", "two: bj gz shop.users"];
        let all = [&parts[..], &["all: sh gz shop.*"]].concat();
        assert_eq!(refused(&parts, &all), None);
    }

    #[test]
    fn tables_come_to_all_channels_of_a_ring_at_once() {
        let wider = MESH.map(|channel| format!("{channel},crm.*"));
        let wider = wider.each_ref().map(String::as_str);
        assert_eq!(refused(&MESH, &wider), None);
        assert_eq!(refused(&wider, &MESH), None);
        let late = [wider[0], wider[1], MESH[2]];
        assert_eq!(refused(&MESH, &late), None, "so far they go in a chain");
        assert!(refused(&late, &wider).is_some_and(|why| why.starts_with("channels.direct cannot start")));
    }

    #[test]
    fn a_table_does_not_go_over_to_another_channel_while_it_is_written() {
        let [old, new] = [["one: sh bj shop.*"], ["other: sh bj shop.*"]];
        let why = refused(&old, &new).expect("what is on its way in the old one is lost");
        assert!(why.starts_with("channels.other ") && why.contains("tables in channels.one"), "{why}");
        let split = ["one: sh bj shop.*,!shop.orders", "other: sh bj shop.orders"];
        assert!(refused(&old, &split).is_some());
        assert_eq!(refused(&["one: sh bj shop.orders"], &["one: sh bj shop.*"]), None);
        assert_eq!(refused(&["one: sh bj shop.*"], &["one: bj sh shop.*,!shop.orders"]), None);
    }

    #[test]
    fn of_a_file_alone_those_are_refused_that_their_source_does_not_know() {
        let mesh = deployment(&MESH);
        assert!(mesh.check_beginnings(|channel| channel.name == "direct").is_err());
        assert!(mesh.check_beginnings(|_| true).is_ok() && mesh.check_beginnings(|_| false).is_ok());
    }
}
