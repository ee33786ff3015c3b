//! Derives the parameters of a simulation run from its seed and scene: the sites and channels, the load, and
//! the faults.

mod ddl_and_rules;

use std::time::Duration;

use clap::ValueEnum;
use rand::Rng;
use rand::rngs::StdRng;
use weft_core::transport::delivery::Consistency;
use weft_core::transport::filter::resolver::Rule;

use self::ddl_and_rules::{BASE_SCENES, DdlSetup};
use super::mutation::Mutation;
use super::schema::ModelKey;
use super::topology::Shape;

/// What a run is about. Each makes some situations likely; the seed mixes in others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Scene {
    /// Up to five nodes a site: they are killed, frozen, cut off and replaced.
    Cluster,
    /// Three nodes a site: who serves is frozen, or cut off from the other two.
    TakeOver,
    /// The same with leases that last too long: only the fences at the databases stand between two owners.
    TwoOwners,
    /// Three nodes a site: one that lags continues at a promoted replica, and is gone before the others have its history.
    Overtaken,
    /// One node a site, as in all that follow: nodes, databases and connections die.
    Crashes,
    /// All sites write the same few rows as fast as they can, and little fails.
    Conflicts,
    /// Clocks are days ahead for a moment.
    Clocks,
    /// Databases lose their last commits, and replicas are promoted.
    Failover,
    /// Sites are cut off for longer than the event buffers reach back.
    Refill,
    /// Ledgers forget keys, and sites are cut off for longer than the conflict window.
    Window,
    /// Binlogs are purged before they are read, or lose their end, and an operator resynchronizes the sites.
    Gap,
    /// The last site begins empty, and is filled while the others write.
    Copy,
    /// The first site merges, in one of the other scenes. The values of the plain table are sums.
    Merge,
    /// The tables have foreign keys whose cascades are not logged, in one of the other scenes. It runs only if it is asked for.
    ForeignKeys,
    /// Tables are altered and held while applications write. It runs only if it is asked for.
    Ddl,
    /// The first site decides conflicts by a column, by site priority or by a webhook. It runs only if it is asked for.
    Rules,
    /// A site's rows are damaged and repaired, after one of the other scenes. It runs only if it is asked for.
    Repair,
    /// Each instance has a feed with a sink, in one of the other scenes. It runs only if it is asked for.
    Feeds,
    /// The nodes archive their binlogs, in one of the other scenes. It runs only if it is asked for.
    Archive,
    /// The sites share only a faulty message broker, in one of the other scenes. It runs only if it is asked for.
    Broker,
}

impl Scene {
    fn has_one_node(self) -> bool {
        !matches!(self, Scene::Cluster | Scene::TakeOver | Scene::TwoOwners | Scene::Overtaken)
    }

    fn runs_only_on_request(self) -> bool {
        matches!(self, Scene::ForeignKeys | Scene::Ddl | Scene::Rules | Scene::Broker)
            || !self.service_bases().is_empty()
    }

    /// If the scene is one of the [services](super::services), the scenes that may provide its nodes and faults.
    fn service_bases(self) -> &'static [Scene] {
        match self {
            Scene::Repair => &[Scene::Conflicts, Scene::Crashes, Scene::Crashes, Scene::TakeOver],
            Scene::Feeds => {
                &[Scene::Crashes, Scene::Failover, Scene::Refill, Scene::TakeOver, Scene::Cluster]
            }
            Scene::Archive => &[Scene::Crashes, Scene::Failover, Scene::Failover, Scene::Cluster],
            _ => &[],
        }
    }

    /// The shapes that a seed chooses from.
    fn shapes(self) -> &'static [Shape] {
        use Shape::*;
        match self {
            Scene::Cluster => &[Single, Single, OneWay, Pair, Pair, Chain],
            Scene::TakeOver | Scene::TwoOwners | Scene::Overtaken => &[OneWay, Pair, Pair, Mesh, Chain],
            // Who joins does not know the versions of what it begins with: its clock must have passed them.
            Scene::Clocks => &[Pair, Pair, Mesh, Chain, LongChain, Star, Tail],
            Scene::Conflicts | Scene::Window => &[Pair, Mesh, Chain, LongChain, Star, Tail, Changing],
            Scene::Merge | Scene::Rules => &[Pair, Mesh],
            Scene::Gap | Scene::ForeignKeys | Scene::Ddl | Scene::Broker => {
                &[OneWay, Pair, Pair, Mesh, Chain]
            }
            Scene::Repair | Scene::Feeds | Scene::Archive => &[Pair, Pair, Mesh, Chain],
            Scene::Copy => &[OneWay, OneWay, Pair, Chain],
            Scene::Crashes | Scene::Failover | Scene::Refill => {
                &[OneWay, Pair, Pair, Mesh, Chain, LongChain, Star, Tail, Changing]
            }
        }
    }
}

/// What is asked of a run; the seed chooses the rest.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub struct RunOptions {
    /// What the run is about; as the seed has it if not given.
    #[arg(long, value_enum)]
    pub scene: Option<Scene>,
    /// Which sites have a channel with each other; as the seed has it if not given.
    #[arg(long, value_enum)]
    pub shape: Option<Shape>,
    /// Has a model lie, to see that an oracle notices.
    #[arg(long, value_enum)]
    pub mutation: Option<Mutation>,
}

impl RunOptions {
    /// As the program `sim` is given them, with the seed.
    pub fn arguments(self, seed: u64) -> Vec<String> {
        fn flag(name: &str, value: Option<impl ValueEnum>) -> Option<String> {
            Some(format!("--{name}={}", value?.to_possible_value()?.get_name()))
        }
        let flags = [flag("scene", self.scene), flag("shape", self.shape), flag("mutation", self.mutation)];
        [format!("--seed={seed}")].into_iter().chain(flags.into_iter().flatten()).collect()
    }
}

/// The scenes in which rows may be merged, or may have foreign keys.
const MIXED_IN: [Scene; 8] = [
    Scene::Conflicts,
    Scene::Conflicts,
    Scene::Crashes,
    Scene::Crashes,
    Scene::TakeOver,
    Scene::Failover,
    Scene::Refill,
    Scene::Window,
];

/// The product's own: no run lasts for so long.
const USUAL_WINDOW: Duration = Duration::from_secs(7 * 86_400);

/// The parameters of a run.
#[derive(Debug, Clone)]
pub(super) struct Setup {
    pub scene: Scene,
    pub shape: Shape,
    pub mutation: Option<Mutation>,
    pub merges: bool,
    /// The nodes of different sites connect through a message broker.
    pub is_brokered: bool,
    /// If there are any, applications write only the linked tables.
    pub foreign_keys: Vec<ModelKey>,
    /// Now and then they delete a row with `foreign_key_checks = 0`.
    pub skips_checks: bool,
    /// Some if the channels replicate DDL.
    pub ddl: Option<DdlSetup>,
    /// Some if conflicts are decided by another rule than last-write-wins.
    pub rule: Option<Rule>,
    /// `Repair`, `Feeds` or `Archive`, if the nodes run that beside replication.
    pub service: Option<Scene>,
    /// The number of nodes at each site.
    pub nodes: usize,
    /// Instances of each site. Those of one number replicate to each other.
    pub groups: usize,
    /// How long a node runs before the next one does. Statements and writers slow down in proportion, so a
    /// long run has the same races as a short one, and costs no more.
    pub tick_ms: u64,
    /// When faults begin: before that there is nothing that could fail.
    pub calm_ms: u64,
    /// When load and faults end.
    pub load_ms: u64,
    pub consistency: Consistency,
    pub shards: u16,
    pub batch_rows: usize,
    pub window_units: usize,
    pub above_watermark: u64,
    /// A transaction above this size is split into parts. A row takes about a hundred bytes.
    pub spill_bytes: usize,
    /// Most ticks before a dump brings a commit: longer than some statements take, so that ledgers are late.
    pub dump_ticks: u64,
    /// The flow-control window of a pull.
    pub credit_bytes: u64,
    pub conflict_window: Duration,
    /// How long event buffers hold a frame; None: for ever.
    pub buffer_ms: Option<u64>,
    /// Ids and unique values that writers choose from at one time.
    pub ids: u16,
    pub unique_values: u16,
    /// The number of id ranges through which writers cycle. A row that is left alone keeps the evidence of a
    /// bug, which the next write would hide.
    pub eras: u16,
    /// The number of writers at each instance.
    pub writers: usize,
    /// Most ticks between two transactions of a writer.
    pub pause_ticks: u64,
    /// Rows are now and then set to a value that they may have already.
    pub sets_again: bool,
    /// Sites write to different rows: no conflicts.
    pub apart: bool,
    /// The maximum delay between two sites. The longer it is, the more changes cross each other.
    pub distance_ms: u64,
    /// Most that a clock is ahead of the earliest one.
    pub skew_ms: u64,
    /// The average time between faults.
    pub fault_every_ms: u64,
    /// Whether only a few kinds of faults occur, and often. Each then hits the recovery from the previous
    /// one, which is rare in a mix of all kinds.
    pub is_storm: bool,
    /// Chance that a session breaks at a statement.
    pub lose_connection: f64,
    /// Replicas are promoted, and crashes may lose commits.
    pub fails_over: bool,
    /// A primary goes together with the node that captures it. Its replica has everything.
    pub loses_racks: bool,
}

pub(super) fn one_of<T: Copy>(rng: &mut StdRng, values: &[T]) -> T {
    values[rng.random_range(0..values.len())]
}

impl Setup {
    pub fn draw(rng: &mut StdRng, options: RunOptions) -> Setup {
        let fits = |scene: &Scene| {
            !scene.runs_only_on_request() && options.shape.is_none_or(|shape| scene.shapes().contains(&shape))
        };
        let scenes: Vec<Scene> = Scene::value_variants().iter().copied().filter(fits).collect();
        let scene = options.scene.unwrap_or_else(|| one_of(rng, &scenes));
        let shape = options.shape.unwrap_or_else(|| one_of(rng, scene.shapes()));
        let (merges, is_linked) = (scene == Scene::Merge, scene == Scene::ForeignKeys);
        let is_brokered = scene == Scene::Broker;
        let scene = if merges || is_linked || is_brokered { one_of(rng, &MIXED_IN) } else { scene };
        let scene =
            if matches!(scene, Scene::Ddl | Scene::Rules) { one_of(rng, &BASE_SCENES) } else { scene };
        let service = Some(scene).filter(|scene| !scene.service_bases().is_empty());
        let scene = service.map_or(scene, |service| one_of(rng, service.service_bases()));
        // The repair scene needs ids that no site writes.
        let may_be_apart = shape != Shape::OneWay && !merges && !is_linked && service != Some(Scene::Repair);
        let apart = may_be_apart && rng.random_bool(0.15);
        let is_storm = rng.random_bool(0.33);
        let mut setup = Setup {
            scene,
            shape,
            mutation: options.mutation,
            merges,
            is_brokered,
            foreign_keys: if is_linked { ModelKey::draw_all(rng) } else { Vec::new() },
            skips_checks: is_linked && rng.random_bool(0.3),
            ddl: None,
            rule: None,
            service,
            nodes: 1,
            groups: 1,
            tick_ms: 5,
            calm_ms: if scene.has_one_node() { 1_000 } else { 3_000 },
            load_ms: rng.random_range(5_000..11_000),
            consistency: one_of(rng, &[Consistency::Ordered, Consistency::Transaction, Consistency::Row]),
            shards: rng.random_range(1..4),
            batch_rows: one_of(rng, &[1, 4, 12, 20]),
            window_units: rng.random_range(1..12),
            above_watermark: rng.random_range(1..30),
            spill_bytes: one_of(rng, &[350, 1 << 20]),
            credit_bytes: one_of(rng, &[1 << 10, 64 << 10]),
            conflict_window: USUAL_WINDOW,
            buffer_ms: rng.random_bool(0.3).then(|| rng.random_range(3_000..8_000)),
            ids: rng.random_range(3..9),
            unique_values: rng.random_range(2..6),
            eras: one_of(rng, &[1, 10, 10, 10]),
            dump_ticks: one_of(rng, &[6, 16, 40]),
            writers: rng.random_range(1..4),
            pause_ticks: one_of(rng, &[25, 60, 150]),
            sets_again: shape.has_relays() && !apart && rng.random_bool(0.7),
            apart,
            distance_ms: one_of(rng, &[24, 24, 200]),
            skew_ms: one_of(rng, &[0, 900, 5_000]),
            fault_every_ms: one_of(rng, if is_storm { &[100, 200, 400] } else { &[400, 1_000, 3_000] }),
            is_storm,
            lose_connection: one_of(rng, &[0.0, 0.002, 0.01]),
            fails_over: scene.has_one_node()
                && !matches!(scene, Scene::Crashes | Scene::Conflicts)
                && rng.random_bool(0.3),
            loses_racks: false,
        };
        if merges && setup.consistency == Consistency::Row {
            setup.consistency = Consistency::Transaction;
        }
        setup.fit_scene(rng);
        // A follower is behind at any time, which no fault can be told to spare.
        let has_followers = matches!(scene, Scene::Cluster | Scene::TakeOver) && setup.nodes > 2;
        setup.loses_racks |=
            setup.fails_over || has_followers && !setup.may_apply_again() && rng.random_bool(0.4);
        setup.add_ddl_or_rule(options.scene, rng);
        setup
    }

    fn fit_scene(&mut self, rng: &mut StdRng) {
        match self.scene {
            Scene::Cluster => {
                self.nodes =
                    one_of(rng, if self.shape == Shape::Single { &[3, 3, 5, 2] } else { &[3, 3, 2, 1] });
                self.groups = rng.random_range(1..3);
                (self.tick_ms, self.load_ms) = (one_of(rng, &[2, 5, 5, 10]), rng.random_range(8_000..22_000));
                self.pause_ticks *= 2;
            }
            Scene::TakeOver | Scene::TwoOwners => {
                // Of two instances one is served by a node that does not lead, and has only its lease to go by.
                (self.nodes, self.groups) = (3, 2);
                // A first leader waits for a lease before it plans.
                (self.calm_ms, self.load_ms) = (6_000, 19_000);
                (self.tick_ms, self.fault_every_ms) = (10, 1_000);
            }
            Scene::Overtaken => {
                (self.nodes, self.loses_racks) = (3, true);
                (self.tick_ms, self.calm_ms, self.load_ms) = (10, 6_000, rng.random_range(15_000..22_000));
                self.fault_every_ms = self.fault_every_ms.min(1_000);
                // Nodes are away for longer than a small buffer reaches back, and most such runs end in a stop.
                self.buffer_ms = self.buffer_ms.filter(|_| rng.random_bool(0.3));
                if self.may_apply_again() {
                    self.consistency = Consistency::Transaction;
                }
            }
            Scene::Crashes
            | Scene::Merge
            | Scene::ForeignKeys
            | Scene::Ddl
            | Scene::Rules
            | Scene::Broker => {}
            Scene::Repair | Scene::Feeds | Scene::Archive => unreachable!("a service runs in another scene"),
            Scene::Copy => (self.eras, self.apart) = (10, false),
            Scene::Clocks => {
                // A node that starts takes its clock for right until it has stored a horizon, which waits for the floor of each relay.
                self.calm_ms = if self.shape.has_relays() { 9_000 } else { 4_000 };
                self.load_ms += self.calm_ms - 2_000;
            }
            Scene::Conflicts => {
                (self.load_ms, self.fault_every_ms, self.pause_ticks) =
                    (5_000, 3_000, 6 * self.writers as u64);
                (self.ids, self.distance_ms, self.credit_bytes) =
                    (rng.random_range(3..7), one_of(rng, &[200, 500]), 64 << 10);
                (self.apart, self.lose_connection) = (false, 0.0);
            }
            Scene::Failover => self.fails_over = true,
            Scene::Gap => {
                self.nodes = one_of(rng, &[1, 1, 3]);
                // What a server may lose is reckoned by the buffer of a site's only node.
                self.fails_over = self.nodes == 1 && rng.random_bool(0.5);
                (self.calm_ms, self.fault_every_ms) = (if self.nodes == 1 { 1_000 } else { 5_000 }, 700);
                self.load_ms = self.calm_ms + rng.random_range(3_000..6_000);
                self.apart = false;
            }
            Scene::Refill => self.buffer_ms = Some(rng.random_range(300..3_000)),
            Scene::Window => {
                // A horizon rises once a minute.
                (self.tick_ms, self.load_ms) = (25, rng.random_range(78_000..85_000));
                self.conflict_window = Duration::from_secs(rng.random_range(12..20));
                self.fault_every_ms *= 10;
                self.pause_ticks *= 2;
            }
        }
    }

    pub fn has(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    /// Whether a target may get twice what is read again from a promoted server. Where rows go one by one, marks have GTIDs
    /// only up to their watermark, and one way no version tells of the rest.
    pub fn may_apply_again(&self) -> bool {
        self.is_one_way() && self.consistency == Consistency::Row
    }

    /// A value comes to a site again with a merged row, a row that follows its parent, and a row that a rule or a repair
    /// restores.
    pub fn may_repeat_values(&self) -> bool {
        self.merges || self.is_linked() || self.rule.is_some() || self.service == Some(Scene::Repair)
    }

    /// Whether a copy is to fill the site.
    pub fn is_filled(&self, site: usize) -> bool {
        self.scene == Scene::Copy && site + 1 == self.shape.sites()
    }

    pub fn is_linked(&self) -> bool {
        !self.foreign_keys.is_empty()
    }

    pub fn is_one_way(&self) -> bool {
        self.shape == Shape::OneWay
    }

    /// Whether applications write at the site, and its binlogs are read.
    pub fn is_source(&self, site: usize) -> bool {
        !self.is_one_way() || site == 0
    }

    /// Most milliseconds that something is on the way within a site, and between two, while nothing is slow.
    pub fn delays_ms(&self) -> [u64; 2] {
        [self.tick_ms, self.distance_ms]
    }
}
