//! A model of sites under last-write-wins, with a reader that moves between them. Reports, routes and translations are the
//! real ones. Directions apply out of order, and stall for long. Each failure prints its seed.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::report::{ProgressReport, SourceProgress, from_rows, to_rows};
use super::route::{FailoverRoute, ReceivedUpTo, ScnTranslation};
use crate::common::instance::InstanceId;
use crate::common::scn::Scn;
use crate::common::time::Micros;
use crate::transport::channel::routes::Routes;

const NAMES: [&str; 4] = ["a", "b", "c", "d"];
/// A pair, a chain, a mesh, a mesh with a tail, and a longer chain.
const TOPOLOGIES: [&[(usize, usize)]; 5] = [
    &[(0, 1)],
    &[(0, 1), (1, 2)],
    &[(0, 1), (1, 2), (0, 2)],
    &[(0, 1), (1, 2), (0, 2), (2, 3)],
    &[(0, 1), (1, 2), (2, 3)],
];
const KEYS: usize = 40;

/// An insert, update or delete. The greater one wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ModelChange {
    time: u64,
    origin: usize,
    key: usize,
}

#[derive(Clone)]
enum ModelEntry {
    /// A change that lost is relayed, but has no line.
    Change(ModelChange, bool),
    Heartbeat(Micros, Vec<ProgressReport>),
}

type ModelTable = BTreeMap<usize, ModelChange>;

#[derive(Default)]
struct ModelSite {
    /// The entry at index `n` has the SCN `n + 1`.
    log: Vec<ModelEntry>,
    table: ModelTable,
    has: BTreeSet<ModelChange>,
}

#[derive(Default)]
struct ModelDirection {
    received: usize,
    /// Indexes that were received and are not applied yet.
    open: Vec<usize>,
    heard: Vec<ProgressReport>,
    is_stalled: bool,
}

struct ModelReader {
    site: usize,
    read: usize,
    table: ModelTable,
    /// What it has read at its present site, with the SCNs.
    lines: Vec<(Scn, ModelChange)>,
}

struct ModelWorld {
    random: StdRng,
    now: u64,
    sites: Vec<ModelSite>,
    directions: BTreeMap<(usize, usize), ModelDirection>,
    routes: Routes<usize>,
    reader: ModelReader,
}

fn scn(entries: usize) -> Scn {
    Scn::of_transaction(1, 1, entries as u64)
}

fn id(site: usize) -> InstanceId {
    InstanceId::of(NAMES[site])
}

impl ModelSite {
    fn apply(&mut self, change: ModelChange) {
        let wins = self.table.get(&change.key).is_none_or(|known| *known < change);
        if wins {
            self.table.insert(change.key, change);
        }
        self.has.insert(change);
        self.log.push(ModelEntry::Change(change, wins));
    }

    fn reports(&self) -> impl Iterator<Item = &[ProgressReport]> {
        self.log.iter().rev().filter_map(|entry| match entry {
            ModelEntry::Heartbeat(_, reports) => Some(reports.as_slice()),
            ModelEntry::Change(..) => None,
        })
    }

    fn translate(&self, mut translation: ScnTranslation) -> Option<Scn> {
        while translation.result().is_none() {
            let found = self.reports().filter_map(|reports| translation.fits(reports)).find(|found| found.1);
            translation.take(found.map(|found| found.0)).ok()?;
        }
        translation.result()
    }
}

impl ModelWorld {
    fn new(seed: u64) -> ModelWorld {
        let links = TOPOLOGIES[seed as usize % TOPOLOGIES.len()];
        let pairs = || links.iter().flat_map(|&(a, b)| [(a, b), (b, a)]);
        let count = pairs().map(|(from, _)| from + 1).max().expect("it has links");
        ModelWorld {
            random: StdRng::seed_from_u64(seed),
            now: 1,
            sites: (0..count).map(|_| ModelSite::default()).collect(),
            directions: pairs().map(|pair| (pair, ModelDirection::default())).collect(),
            routes: Routes::new(pairs()),
            reader: ModelReader { site: 0, read: 0, table: ModelTable::new(), lines: Vec::new() },
        }
    }

    fn write(&mut self, origin: usize) {
        let key = self.random.random_range(0..KEYS);
        let floor = self.sites[origin].table.get(&key).map_or(0, |known| known.time + 1);
        let time = (self.now + self.random.random_range(0..30_u64)).max(floor);
        self.sites[origin].apply(ModelChange { time, origin, key });
    }

    fn heartbeat(&mut self, site: usize) {
        let inbound = || self.directions.iter().filter(|((_, to), _)| *to == site);
        let sources = inbound().map(|(&(from, _), direction)| {
            let applied = direction.open.iter().copied().min().unwrap_or(direction.received);
            let time = self.sites[from].log[..applied].iter().rev().find_map(|entry| match entry {
                ModelEntry::Heartbeat(time, _) => Some(*time),
                ModelEntry::Change(..) => None,
            });
            let (applied, received) = (scn(applied), scn(direction.received));
            SourceProgress { source: id(from), applied, received, time: time.unwrap_or(Micros::ZERO) }
        });
        let entries = self.sites[site].log.len();
        let (instance, captured) = (id(site), scn(entries));
        let own = ProgressReport { instance, at: Scn::ZERO, captured, sources: sources.collect() };
        let rows = to_rows(&own, inbound().flat_map(|(_, direction)| &direction.heard));
        let reports = from_rows(&rows, scn(entries + 1)).expect("they were just written");
        self.sites[site].log.push(ModelEntry::Heartbeat(Micros(self.now), reports));
    }

    /// Receives up to `count` entries, and applies up to as many in any order.
    fn replicate(&mut self, (from, to): (usize, usize), count: usize) {
        let direction = self.directions.get_mut(&(from, to)).expect("it is a direction");
        for entry in self.sites[from].log[direction.received..].iter().take(count) {
            match entry {
                ModelEntry::Heartbeat(_, reports) => direction.heard.clone_from(reports),
                ModelEntry::Change(change, _) if self.routes.before(change.origin, to) == Some(from) => {
                    direction.open.push(direction.received);
                }
                ModelEntry::Change(..) => {}
            }
            direction.received += 1;
        }
        for _ in 0..(count / 2).min(direction.open.len()) {
            let index = direction.open.swap_remove(self.random.random_range(0..direction.open.len()));
            if let ModelEntry::Change(change, _) = self.sites[from].log[index] {
                self.sites[to].apply(change);
            }
        }
    }

    fn read(&mut self, count: usize) {
        let reader = &mut self.reader;
        for entry in self.sites[reader.site].log[reader.read..].iter().take(count) {
            reader.read += 1;
            if let ModelEntry::Change(change, true) = entry {
                reader.table.insert(change.key, *change);
                reader.lines.push((scn(reader.read), *change));
            }
        }
    }

    fn step(&mut self) {
        self.now += 1;
        let site = self.random.random_range(0..self.sites.len());
        let index = self.random.random_range(0..self.directions.len());
        let pair = *self.directions.keys().nth(index).expect("it is in range");
        let count = self.random.random_range(1..12_usize);
        match self.random.random_range(0..40_u32) {
            0..8 => self.write(site),
            8..14 => self.heartbeat(site),
            14..32 if !self.directions[&pair].is_stalled => self.replicate(pair, count),
            32 => self.directions.get_mut(&pair).expect("it is a direction").is_stalled = count < 5,
            33.. => self.read(count),
            _ => {}
        }
    }

    /// Replicates everything that does not need the lost site.
    fn settle(&mut self, lost: Option<usize>) {
        let is_alive = |pair: &(usize, usize)| Some(pair.0) != lost && Some(pair.1) != lost;
        let pairs: Vec<_> = self.directions.keys().copied().filter(is_alive).collect();
        for _ in 0..NAMES.len() {
            pairs.iter().for_each(|pair| self.replicate(*pair, usize::MAX));
        }
    }

    /// Moves the reader. False: it was refused.
    fn fail_over(&mut self, new: usize, seed: u64) -> bool {
        let names: Vec<_> = self.directions.keys().map(|&(from, to)| (NAMES[from], NAMES[to])).collect();
        let route = FailoverRoute::new(&names, NAMES[self.reader.site], NAMES[new]).expect("no ring");
        let (read, site) = (scn(self.reader.read), &self.sites[new]);
        let Some(start) = site.translate(route.forward(read)) else { return false };
        let [relayed, all] =
            route.backward(scn(site.log.len()), read).map(|back| site.translate(back).unwrap_or(Scn::ZERO));
        let own = site.reports().next().map(|reports| &reports[0]);
        let told = route.unreceived(read, ReceivedUpTo { relayed, all }, own, Micros(self.now));
        for (at, change) in self.reader.lines.drain(..).filter(|(_, change)| !site.has.contains(change)) {
            let is_told = told.iter().any(|told| told.origin == id(change.origin) && told.after < at);
            assert!(is_told, "seed {seed}: the reader is not told of {change:?} at {at}, only of {told:?}");
        }
        (self.reader.site, self.reader.read) = (new, start.log_pos as usize);
        for entry in &site.log[..self.reader.read] {
            if let ModelEntry::Change(change, true) = entry {
                let known = self.reader.table.get(&change.key);
                assert!(known >= Some(change), "seed {seed}: the reader misses {change:?}");
            }
        }
        true
    }

    fn other_site(&mut self) -> usize {
        (self.reader.site + self.random.random_range(1..self.sites.len())) % self.sites.len()
    }

    /// Lets every site hear of every other one.
    fn exchange_heartbeats(&mut self) {
        for _ in 0..2 * NAMES.len() {
            self.now += 1;
            (0..self.sites.len()).for_each(|site| self.heartbeat(site));
            self.settle(None);
        }
    }
}

#[test]
fn a_reader_that_moves_between_sites_misses_nothing_and_is_told_what_a_site_lacks() {
    let mut compared = 0;
    for seed in 0..240 {
        let mut world = ModelWorld::new(seed);
        world.exchange_heartbeats();
        world.read(usize::MAX);
        for step in 1..=500 {
            world.step();
            if step % 125 == 60 {
                let new = world.other_site();
                world.fail_over(new, seed);
            }
        }
        let (lost, new) = (world.reader.site, world.other_site());
        if !world.fail_over(new, seed) {
            continue;
        }
        world.settle(Some(lost));
        world.read(usize::MAX);
        let site = &world.sites[new];
        for key in 0..KEYS {
            let row = world.reader.table.get(&key);
            if row.is_none_or(|change| site.has.contains(change)) {
                assert_eq!(row, site.table.get(&key), "seed {seed}");
            }
        }
        compared += 1;
    }
    // A reader that has moved several times may be back before the first report.
    assert!(compared > 120, "only {compared} readers were accepted");
}

#[test]
fn a_reader_of_sites_that_are_up_to_date_repeats_no_change_and_is_told_of_none() {
    for seed in 0..24 {
        let mut world = ModelWorld::new(seed);
        (0..200).for_each(|_| world.step());
        world.settle(None);
        world.exchange_heartbeats();
        world.read(usize::MAX);
        let (read, new, asked) = (scn(world.reader.read), world.other_site(), Micros(world.now));
        world.exchange_heartbeats();
        let names: Vec<_> = world.directions.keys().map(|&(from, to)| (NAMES[from], NAMES[to])).collect();
        let route = FailoverRoute::new(&names, NAMES[0], NAMES[new]).expect("no ring");
        let site = &world.sites[new];
        let [relayed, all] =
            route.backward(scn(site.log.len()), read).map(|back| site.translate(back).expect("it is known"));
        assert_eq!(route.unreceived(read, ReceivedUpTo { relayed, all }, None, asked), [], "seed {seed}");
        assert!(world.fail_over(new, seed), "seed {seed}");
        world.read(usize::MAX);
        assert_eq!(world.reader.lines, [], "seed {seed}");
    }
}
