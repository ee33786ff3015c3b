//! Schedules the faults of a simulation run: which node, server, link or clock fails, when, and for how long.

use std::collections::{BTreeMap, BTreeSet};

use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;

use super::site::ModelSite;
use crate::sim::coverage::{Situation, saw};
use crate::sim::setup::{Scene, Setup, one_of};
use crate::sim::time::now_ms;
use crate::sim::topology::ModelInstanceId;

/// From and to, by name of the host.
type Links = Vec<(String, String)>;

/// A fault, or its end.
#[derive(Debug, Clone)]
pub enum FaultEvent {
    /// By site, and number within it.
    Node(usize, usize, NodeEvent),
    Server(ModelInstanceId, ServerEvent),
    Cut(Links),
    Heal(Links),
    /// Most milliseconds on the way, within a site and between two.
    Delays([u64; 2]),
    /// Whether the clocks of a site's nodes are days ahead, and those of its servers.
    Clocks {
        site: usize,
        nodes: bool,
        servers: bool,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeEvent {
    Kill,
    /// The machine loses its power, and its disk what was not synced.
    PowerOff,
    /// The machine is replaced by a new one, with an empty disk.
    Replace,
    /// The process is asked to end.
    Leave,
    Start,
    /// As by SIGSTOP.
    Freeze,
    Thaw,
    /// Its connections to other sites break.
    ResetLinks,
    /// Its event buffers have no room.
    FillDisk,
    FreeDisk,
}

#[derive(Debug, Clone, Copy)]
pub enum ServerEvent {
    /// It dies, and loses at most so many commits.
    Crash(usize),
    Start,
    /// A replica takes its place that lacks at most so many.
    Promote(usize),
    CutDumps,
    /// It drops all its binlogs, while no dump is open.
    PurgeBinlogs,
    /// Most milliseconds that its answers take.
    Slow(u64),
}

/// What is drawn.
#[derive(Debug, Clone, Copy)]
enum FaultKind {
    Kill,
    PowerOff,
    Leave,
    Freeze,
    FillDisk,
    /// Another one serves in its place when it continues with what it has in hand.
    FreezeServing,
    /// The same, while it reaches its database and the other sites.
    IsolateServing,
    ResetLinks,
    SlowLinks,
    Partition,
    /// For longer than small event buffers reach back.
    IsolateSite,
    CrashServer,
    SlowServer,
    CutDumps,
    Promote,
    /// The rack of a primary and of the node that captures it.
    LoseRack,
    PurgeBinlogs,
    ClockJump,
}

/// What may fail in a run, each as often as it is likely.
fn kinds(setup: &Setup) -> Vec<FaultKind> {
    use FaultKind::*;
    let mut kinds = vec![
        Kill,
        PowerOff,
        Leave,
        Freeze,
        FillDisk,
        ResetLinks,
        SlowLinks,
        Partition,
        CrashServer,
        SlowServer,
        CutDumps,
    ];
    match setup.scene {
        Scene::TakeOver | Scene::TwoOwners => kinds = vec![FreezeServing, IsolateServing],
        Scene::Overtaken => kinds.extend([LoseRack; 12]),
        Scene::Cluster => kinds.extend([Kill, FreezeServing, IsolateServing, Partition, Partition]),
        Scene::Copy => kinds.extend([Kill, ResetLinks, Promote, CrashServer]),
        Scene::Crashes => kinds.extend([Kill, PowerOff, ResetLinks, ResetLinks, ResetLinks]),
        Scene::Clocks => kinds.extend([ClockJump; 6]),
        Scene::Failover => kinds.extend([Promote, Promote, Promote, CrashServer, CrashServer, CrashServer]),
        Scene::Refill => kinds.extend([IsolateSite; 10]),
        Scene::Gap if setup.fails_over => kinds.extend([CrashServer; 4]),
        Scene::Gap => kinds.extend([PurgeBinlogs; 4]),
        Scene::Conflicts
        | Scene::Window
        | Scene::Merge
        | Scene::ForeignKeys
        | Scene::Ddl
        | Scene::Rules
        | Scene::Broker => {}
        Scene::Repair | Scene::Feeds | Scene::Archive => unreachable!("a service runs in another scene"),
    }
    if setup.fails_over {
        kinds.extend([Promote; 3]);
    }
    if setup.loses_racks {
        kinds.extend([LoseRack; 2]);
    }
    kinds
}

/// Draws what fails next, and what ends it.
pub struct Faults {
    kinds: Vec<FaultKind>,
    /// Servers may lose their last commits.
    loses_commits: bool,
    /// When the next one is drawn.
    next_ms: u64,
    /// When a site is cut off for longer than the conflict window.
    long_cut_ms: Option<u64>,
    /// By millisecond, and in the order in which they were drawn.
    due: BTreeMap<(u64, u64), FaultEvent>,
    events: u64,
    /// Sites of which a machine was replaced: of a group that loses its past twice, a majority may be without.
    replaced: BTreeSet<usize>,
    /// By site: until when who served there is away. With a second one away, nobody could take over.
    away_until: BTreeMap<usize, u64>,
    /// How many were drawn.
    pub count: u64,
}

impl Faults {
    pub fn new(setup: &Setup, rng: &mut StdRng) -> Faults {
        let cuts_long = setup.scene == Scene::Window && rng.random_bool(0.85);
        let mut kinds = kinds(setup);
        if setup.is_storm {
            kinds.shuffle(rng);
            kinds.truncate(rng.random_range(2..5));
        }
        Faults {
            kinds,
            loses_commits: setup.fails_over,
            next_ms: setup.calm_ms + rng.random_range(0..setup.fault_every_ms),
            long_cut_ms: cuts_long.then(|| rng.random_range(15_000..30_000)),
            due: BTreeMap::new(),
            events: 0,
            replaced: BTreeSet::new(),
            away_until: BTreeMap::new(),
            count: 0,
        }
    }

    /// One more thing that happens now.
    pub fn next(&mut self, setup: &Setup, sites: &[ModelSite], rng: &mut StdRng) -> Option<FaultEvent> {
        let now = now_ms();
        if self.next_ms <= now {
            // Without memory, so that some come right behind each other.
            self.next_ms = now + (-(1.0 - rng.random::<f64>()).ln() * setup.fault_every_ms as f64) as u64;
            self.draw(setup, sites, rng);
        }
        if self.long_cut_ms.take_if(|at| *at <= now).is_some() {
            saw(Situation::LongCut);
            // The end of a chain, or the middle of a star; until the horizons have risen, which they do once a minute.
            let site = one_of(rng, &[0, sites.len() - 1]);
            self.isolate_site(sites, site, rng.random_range(70_000..78_000) - now);
        }
        self.due.first_entry().filter(|first| first.key().0 <= now).map(|first| first.remove())
    }

    /// From now on nothing fails that could leave a gap.
    pub fn spare_history(&mut self) {
        self.kinds.retain(|kind| {
            !matches!(kind, FaultKind::Promote | FaultKind::LoseRack | FaultKind::PurgeBinlogs)
        });
        // A storm may have had no others.
        if self.kinds.is_empty() {
            self.kinds.push(FaultKind::Kill);
        }
        self.loses_commits = false;
    }

    /// A node dies within the next ticks: what it has in hand is too short for a fault that is drawn by the clock.
    pub fn kill_soon(&mut self, setup: &Setup, (site, node): (usize, usize), rng: &mut StdRng) {
        let soon_ms = setup.tick_ms * one_of(rng, &[0, 1, 2, 4, 8, 20, 100]);
        let ends = one_of(rng, &[NodeEvent::Kill, NodeEvent::PowerOff]);
        self.count += 1;
        self.after(soon_ms, FaultEvent::Node(site, node, ends));
        self.after(soon_ms + rng.random_range(50..3_000), FaultEvent::Node(site, node, NodeEvent::Start));
    }

    /// A node that has just begun an epoch reaches the other sites, but no more its own, where all come back.
    pub fn hide_epoch(&mut self, sites: &[ModelSite], (site, node): (usize, usize), rng: &mut StdRng) {
        let (mut others, lasts_ms) = (nodes(&sites[site]), rng.random_range(3_000..6_000));
        self.count += 1;
        self.away_until.insert(site, now_ms() + lasts_ms);
        (0..others.len()).for_each(|any| self.after(0, FaultEvent::Node(site, any, NodeEvent::Start)));
        self.cut(lasts_ms, both_ways(&[others.remove(node)], &others));
        if let Some(soon_ms) = one_of(rng, &[None, Some(0), Some(100), Some(600)]) {
            self.after(soon_ms, FaultEvent::Node(site, node, NodeEvent::Kill));
            self.after(lasts_ms, FaultEvent::Node(site, node, NodeEvent::Start));
        }
    }

    /// All that still ends, at once.
    pub fn end(&mut self) -> Vec<FaultEvent> {
        std::mem::take(&mut self.due).into_values().collect()
    }

    fn after(&mut self, ms: u64, event: FaultEvent) {
        self.events += 1;
        self.due.insert((now_ms() + ms, self.events), event);
    }

    fn during(&mut self, lasts_ms: u64, [begins, ends]: [FaultEvent; 2]) {
        self.after(0, begins);
        self.after(lasts_ms, ends);
    }

    fn cut(&mut self, lasts_ms: u64, links: Links) {
        self.during(lasts_ms, [FaultEvent::Cut(links.clone()), FaultEvent::Heal(links)]);
    }

    fn isolate_site(&mut self, sites: &[ModelSite], site: usize, lasts_ms: u64) {
        let others = (0..sites.len()).filter(|other| *other != site).flat_map(|other| nodes(&sites[other]));
        self.cut(lasts_ms, both_ways(&nodes(&sites[site]), &others.collect::<Vec<_>>()));
        // What a cut only holds back would not be asked for again.
        self.after(0, FaultEvent::Node(site, 0, NodeEvent::ResetLinks));
    }

    /// False: a node of the site is away already.
    fn takes_away(&mut self, site: usize, lasts_ms: u64) -> bool {
        let until = self.away_until.entry(site).or_default();
        let is_free = *until < now_ms();
        if is_free {
            *until = now_ms() + lasts_ms;
        }
        is_free
    }

    fn draw(&mut self, setup: &Setup, sites: &[ModelSite], rng: &mut StdRng) {
        use NodeEvent::{
            FillDisk, FreeDisk, Freeze, Kill, Leave, PowerOff, Replace, ResetLinks, Start, Thaw,
        };
        let running: Vec<usize> = (0..sites.len()).filter(|site| sites[*site].stage.has_nodes()).collect();
        let (site, group) = (one_of(rng, &running), rng.random_range(0..setup.groups));
        let any = rng.random_range(0..setup.nodes);
        let serving = sites[site].instances[group].serving.node().unwrap_or(any);
        let node = |event| FaultEvent::Node(site, any, event);
        let server = |event| FaultEvent::Server(ModelInstanceId { site, group }, event);
        // Short ones and long ones, on both sides of every timeout. A node that is alone has nobody to take over.
        let most_ms =
            one_of(rng, if setup.nodes > 1 { &[100, 700, 2_500, 9_000] } else { &[50, 200, 700, 3_000] });
        let (lasts_ms, seconds_ms) =
            (rng.random_range(most_ms / 4..=most_ms), rng.random_range(2_500..5_000));
        let lost = if self.loses_commits { one_of(rng, &[0, 0, 1, 3, 12]) } else { 0 };
        let kind = one_of(rng, &self.kinds);
        if matches!(kind, FaultKind::FreezeServing | FaultKind::IsolateServing)
            && !self.takes_away(site, seconds_ms)
        {
            return;
        }
        self.count += 1;
        match kind {
            FaultKind::Kill => self.during(lasts_ms, [Kill, Start].map(node)),
            FaultKind::PowerOff => {
                let is_replaced = setup.nodes > 2 && rng.random_bool(0.3) && self.replaced.insert(site);
                self.during(lasts_ms, [if is_replaced { Replace } else { PowerOff }, Start].map(node));
            }
            FaultKind::Leave => self.during(lasts_ms, [Leave, Start].map(node)),
            FaultKind::Freeze => self.during(lasts_ms, [Freeze, Thaw].map(node)),
            FaultKind::FillDisk => self.during(lasts_ms, [FillDisk, FreeDisk].map(node)),
            FaultKind::FreezeServing => {
                self.during(seconds_ms, [Freeze, Thaw].map(|event| FaultEvent::Node(site, serving, event)));
            }
            FaultKind::IsolateServing => {
                let mut others = nodes(&sites[site]);
                self.cut(seconds_ms, both_ways(&[others.remove(serving)], &others));
            }
            FaultKind::ResetLinks => self.after(0, node(ResetLinks)),
            FaultKind::SlowLinks => {
                let slow_ms = [rng.random_range(5..150), rng.random_range(30..600)];
                self.during(lasts_ms, [slow_ms, setup.delays_ms()].map(FaultEvent::Delays));
            }
            FaultKind::Partition => self.cut(lasts_ms, partition(sites, rng)),
            FaultKind::IsolateSite => self.isolate_site(sites, site, seconds_ms),
            FaultKind::CrashServer => {
                self.during(lasts_ms, [ServerEvent::Crash(lost), ServerEvent::Start].map(server))
            }
            FaultKind::SlowServer => {
                self.during(lasts_ms, [rng.random_range(5..400), 0].map(ServerEvent::Slow).map(server))
            }
            FaultKind::CutDumps => self.after(0, server(ServerEvent::CutDumps)),
            FaultKind::PurgeBinlogs => self.after(0, server(ServerEvent::PurgeBinlogs)),
            FaultKind::Promote => {
                self.after(0, server(ServerEvent::Promote(lost)));
                // Or the old server is read on.
                if rng.random_bool(0.3) {
                    self.after(0, server(ServerEvent::CutDumps));
                }
            }
            FaultKind::LoseRack => {
                let (mut warning_ms, mut lasts_ms) = (0, lasts_ms);
                if setup.nodes > 1 {
                    lasts_ms = if setup.scene == Scene::Overtaken { 2 * seconds_ms } else { seconds_ms };
                    if !self.takes_away(site, lasts_ms) {
                        return;
                    }
                    // Its followers fall behind the other sites.
                    warning_ms = one_of(rng, &[0, 100, 600]);
                    let mut others = nodes(&sites[site]);
                    self.cut(warning_ms, both_ways(&[others.remove(serving)], &others));
                }
                self.after(warning_ms, server(ServerEvent::Promote(0)));
                self.after(warning_ms, FaultEvent::Node(site, serving, PowerOff));
                self.after(lasts_ms, FaultEvent::Node(site, serving, Start));
                // Who then has only its marks to tell what it has got.
                let other = one_of(rng, &running);
                if other != site && rng.random_bool(0.7) {
                    let serving = sites[other].instances[group].serving.node().unwrap_or(any);
                    self.after(warning_ms, FaultEvent::Node(other, serving, Kill));
                    self.after(warning_ms + 100, FaultEvent::Node(other, serving, Start));
                }
            }
            FaultKind::ClockJump => {
                let ahead = one_of(rng, &[(true, true), (true, true), (true, false), (false, true)]);
                let clocks = |(nodes, servers)| FaultEvent::Clocks { site, nodes, servers };
                self.during(rng.random_range(500..3_000), [ahead, (false, false)].map(clocks));
            }
        }
    }
}

fn nodes(site: &ModelSite) -> Vec<String> {
    site.machines.iter().map(|machine| machine.name.clone()).collect()
}

fn one_way(from: &[String], to: &[String]) -> Links {
    from.iter().flat_map(|a| to.iter().map(move |b| (a.clone(), b.clone()))).collect()
}

fn both_ways(here: &[String], there: &[String]) -> Links {
    [one_way(here, there), one_way(there, here)].concat()
}

/// Links between two groups of any nodes and servers: one way, or both.
fn partition(sites: &[ModelSite], rng: &mut StdRng) -> Links {
    let servers = sites.iter().flat_map(|site| &site.instances).map(|one| one.instance.name.to_string());
    let mut hosts: Vec<String> = sites.iter().flat_map(nodes).chain(servers).collect();
    hosts.shuffle(rng);
    let (here, there) = hosts.split_at(rng.random_range(1..hosts.len()));
    let there = if rng.random_bool(0.3) { &there[..1] } else { there };
    if rng.random_bool(0.4) { one_way(here, there) } else { both_ways(here, there) }
}
