//! The simulator's topologies: which sites have a channel with each other, and which routes changes take. It
//! mirrors the rules of `weft::config`.

use std::collections::BTreeSet;

use weft_core::capture::buffer::row_filter::RowFilter;
use weft_core::common::instance::InstanceId;
use weft_core::common::tables::TableFilter;
use weft_core::transport::channel::rings::rings;
use weft_core::transport::channel::routes::Routes;

/// Names of the sites, by their numbers.
pub(super) const SITES: [&str; 4] = ["a", "b", "c", "d"];

/// Which sites have a channel with each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Shape {
    /// One site, without a channel.
    Single,
    /// Two, of which the second takes no writes.
    OneWay,
    /// Two.
    Pair,
    /// Three, each with each.
    Mesh,
    /// Three, each with the next one.
    Chain,
    /// Four, each with the next one.
    LongChain,
    /// Four, all with the first one.
    Star,
    /// A mesh, and a fourth site that has a channel with one of it.
    Tail,
    /// A mesh or a chain; a fourth site joins, and sites leave.
    Changing,
}

impl Shape {
    pub(super) fn sites(self) -> usize {
        match self {
            Shape::Single => 1,
            Shape::OneWay | Shape::Pair => 2,
            Shape::Mesh | Shape::Chain => 3,
            Shape::LongChain | Shape::Star | Shape::Tail | Shape::Changing => 4,
        }
    }

    /// Whether some sites meet by way of others.
    pub(super) fn has_relays(self) -> bool {
        self == Shape::Chain || self.sites() == 4
    }

    /// As a run begins.
    pub(super) fn topology(self) -> Topology {
        let channels: &[(usize, usize)] = match self {
            Shape::Single => &[],
            Shape::OneWay => return Topology::new([(0, 1)]),
            Shape::Pair => &[(0, 1)],
            Shape::Mesh | Shape::Changing => &[(0, 1), (1, 2), (0, 2)],
            Shape::Chain => &[(0, 1), (1, 2)],
            Shape::LongChain => &[(0, 1), (1, 2), (2, 3)],
            Shape::Star => &[(0, 1), (0, 2), (0, 3)],
            Shape::Tail => &[(0, 1), (1, 2), (0, 2), (2, 3)],
        };
        Topology::new(channels.iter().flat_map(|(a, b)| [(*a, *b), (*b, *a)]))
    }
}

/// Identifies an instance by its site and group. The instances of one group replicate to each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ModelInstanceId {
    pub site: usize,
    pub group: usize,
}

impl ModelInstanceId {
    pub fn id(self) -> InstanceId {
        InstanceId((self.group * SITES.len() + self.site + 1) as u32)
    }

    /// The inverse of [`ModelInstanceId::id`].
    pub fn of(id: usize) -> ModelInstanceId {
        ModelInstanceId { site: (id - 1) % SITES.len(), group: (id - 1) / SITES.len() }
    }

    /// The one of the same group at another site.
    pub fn at(self, site: usize) -> ModelInstanceId {
        ModelInstanceId { site, ..self }
    }

    /// Full name.
    pub fn name(self) -> String {
        format!("{}.db{}", SITES[self.site], self.group)
    }

    /// Name of its channel with another site.
    pub fn channel(self, other: usize) -> String {
        format!("{}{}{}", SITES[self.site.min(other)], SITES[self.site.max(other)], self.group)
    }

    /// Name of the direction from another site into it.
    pub fn direction(self, from: usize) -> String {
        format!("{}:{}>{}", self.channel(from), self.at(from).name(), self.name())
    }
}

/// The tables of every channel.
pub(super) fn tables() -> TableFilter {
    TableFilter::new(["shop.*"])
}

/// The channels of a configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Topology {
    /// Directions, as (source, target).
    directions: BTreeSet<(usize, usize)>,
    /// Which way the changes of each site go.
    routes: Routes<usize>,
}

impl Topology {
    pub fn new(directions: impl IntoIterator<Item = (usize, usize)>) -> Topology {
        let directions: BTreeSet<(usize, usize)> = directions.into_iter().collect();
        Topology { routes: Routes::new(directions.iter().copied()), directions }
    }

    /// The same with a channel between these two, or without the one that is there.
    pub fn changed(&self, a: usize, b: usize) -> Topology {
        Topology::new(self.directions.symmetric_difference(&BTreeSet::from([(a, b), (b, a)])).copied())
    }

    /// Whether the channel between these two may begin or end while the others go on: it must not lie on a ring with
    /// them. Mirrors `weft::config::transition`.
    pub fn may_change(&self, a: usize, b: usize) -> bool {
        let others =
            self.directions.iter().filter(|(from, to)| from < to && (*from, *to) != (a.min(b), a.max(b)));
        let links: Vec<(usize, usize)> = [(a, b)].into_iter().chain(others.copied()).collect();
        let sets = rings(&links);
        sets[1..].iter().all(|set| *set != sets[0])
    }

    /// The sites that this one takes changes from.
    pub fn sources(&self, site: usize) -> impl Iterator<Item = usize> {
        self.directions.iter().filter(move |(_, target)| *target == site).map(|(source, _)| *source)
    }

    /// The sites that read this one.
    pub fn targets(&self, site: usize) -> impl Iterator<Item = usize> {
        self.directions.iter().filter(move |(source, _)| *source == site).map(|(_, target)| *target)
    }

    /// How many sites have a channel.
    pub fn sites(&self) -> usize {
        self.directions.iter().map(|(source, _)| source).collect::<BTreeSet<_>>().len()
    }

    /// Whether the site has a channel.
    pub fn has(&self, site: usize) -> bool {
        self.directions.iter().any(|(source, target)| [*source, *target].contains(&site))
    }

    /// Whether the site passes on what others changed.
    pub fn passes_on(&self, site: usize) -> bool {
        self.routes.passes_on(site)
    }

    /// The neighbours of `source` whose changes it passes on to `target`.
    pub fn behind(&self, source: usize, target: usize) -> BTreeSet<usize> {
        self.routes.behind(source, target)
    }

    /// What goes from one site to another: not what reaches it from its origin by another way.
    pub fn filter(&self, source: usize, target: ModelInstanceId) -> RowFilter {
        let elsewhere = self.routes.elsewhere(source, target.site);
        let direct = elsewhere.map(|origin| (target.at(origin).id(), tables())).collect();
        RowFilter { tables: tables(), target: target.id(), direct }
    }
}
