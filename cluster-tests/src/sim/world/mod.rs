//! The main loop of a simulation run. First, applications write and faults occur while the oracles watch.
//! Then the faults stop, and the sites must become equal.

mod configuration;
mod convergence;
mod ddl;
mod faults;
mod inject;
mod journal;
mod observe;
mod operator;
mod orphans;
mod outputs;
mod repair;
mod rules;
mod site;
mod writer;

use std::cell::Cell;
use std::fmt;
use std::panic;
use std::sync::{Arc, Once, mpsc};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use weft_actors::ports::FrameRef;
use weft_actors::testing::buffer::BufferTap;

use super::coverage::Coverage;
use super::mutation::Mutation;
use super::net::Net;
use super::node::{NodeProcess, NodeSetup, log};
use super::oracle::versions::VersionOracle;
use super::oracle::{Failure, Violation};
use super::randomness::with_seed;
use super::services::Services;
use super::setup::{RunOptions, Scene, Setup};
use super::time::{self, now_ms};
use super::topology::{Shape, Topology};
use faults::Faults;
use journal::RunJournal;
use operator::Operator;
use site::{ModelSite, SiteStage};

/// What need not be done at every tick is done every so many milliseconds: a multiple of every tick.
const LOOK_EVERY_MS: u64 = 100;

/// What a run came to.
#[derive(Debug, Clone)]
pub struct RunSummary {
    seed: u64,
    scene: Scene,
    shape: Shape,
    /// Of the journal: the same whenever the seed is run.
    digest: u64,
    faults: u64,
    /// In all binlogs.
    transactions: usize,
    /// From the last fault until all was at rest.
    settled_ms: u64,
    end: RunEnd,
    coverage: Coverage,
}

#[derive(Debug, Clone, Copy)]
enum RunEnd {
    Equal,
    /// Replication has rightly stopped and waits for an operator.
    Stopped,
    /// See [`Violation::AtLimit`].
    AtLimit,
}

/// Two lines: the coverage, and the rest.
impl fmt::Display for RunSummary {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RunSummary { seed, scene, shape, digest, faults, transactions, settled_ms, end, coverage } = self;
        let end = match end {
            RunEnd::Equal => "equal",
            RunEnd::Stopped => "stopped as it must",
            RunEnd::AtLimit => "not judged behind a limit",
        };
        write!(
            out,
            "{coverage}\nseed {seed}: {scene:?} {shape:?}, {faults} faults, {transactions} transactions, {end} after \
             {settled_ms} ms, digest {digest:016x}"
        )
    }
}

struct World {
    setup: Arc<Setup>,
    rng: StdRng,
    net: Net,
    sites: Vec<ModelSite>,
    /// The newest configuration.
    agreed: Topology,
    /// What a row was last set to: no two writes set the same.
    values: u64,
    /// By group.
    versions: Vec<VersionOracle>,
    /// Both ends of what the event buffers report to.
    tap: BufferTap,
    appended: mpsc::Receiver<(usize, Vec<FrameRef>)>,
    journal: RunJournal,
    /// While one is at work.
    operator: Option<Operator>,
    /// A one-way target has missed changes.
    has_stale_tables: bool,
    services: Arc<Services>,
}

thread_local! {
    static PANICKED: Cell<bool> = const { Cell::new(false) };
}

/// Runs a seed; `verbose` prints what happens. Only the first run of a process is the same as any other first one.
///
/// # Errors
/// The last lines of the journal, and in the very last one what did not hold.
pub fn run(seed: u64, options: RunOptions, verbose: bool) -> Result<RunSummary, String> {
    watch_for_panics();
    if verbose {
        log::print();
    }
    with_seed(seed, move || {
        let mut world = World::new(seed, options, verbose);
        world.run(seed).map_err(|Failure { broken, what }| {
            let tail = if verbose { String::new() } else { world.journal.tail() };
            format!("{tail}{:?}\nsim {}: {broken:?}: {what}", world.setup, options.arguments(seed).join(" "))
        })
    })
}

/// A task that panics ends, and nobody may notice but who reads the log.
fn watch_for_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let usual = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            PANICKED.set(true);
            usual(info);
        }));
    });
}

impl World {
    fn new(seed: u64, options: RunOptions, verbose: bool) -> World {
        let mut rng = StdRng::seed_from_u64(seed);
        let setup = Arc::new(Setup::draw(&mut rng, options));
        let is_chain = setup.shape == Shape::Changing && rng.random_bool(0.5);
        let agreed = if is_chain { Shape::Chain } else { setup.shape }.topology();
        let (tap, appended) = mpsc::channel();
        let sites =
            (0..setup.shape.sites()).map(|site| ModelSite::new(site, &setup, &agreed, &tap, &mut rng));
        World {
            sites: sites.collect(),
            net: Net::new(rng.random(), setup.delays_ms()),
            versions: (0..setup.groups).map(|_| VersionOracle::new(&setup)).collect(),
            journal: RunJournal::new(verbose),
            values: 0,
            operator: None,
            has_stale_tables: false,
            services: Arc::default(),
            setup,
            rng,
            agreed,
            tap,
            appended,
        }
    }

    fn run(&mut self, seed: u64) -> Result<RunSummary, Failure> {
        self.journal.note(format!("{:?}", self.setup));
        let mut faults = Faults::new(&self.setup, &mut self.rng);
        let (end, settled_ms) = match self.play(&mut faults) {
            Err(Failure { broken: Violation::AtLimit, .. }) => (RunEnd::AtLimit, 0),
            played => played?,
        };
        let instances = self.sites.iter().flat_map(|site| &site.instances);
        Ok(RunSummary {
            seed,
            scene: self.setup.scene,
            shape: self.setup.shape,
            digest: self.journal.digest(),
            faults: faults.count,
            transactions: instances.map(|one| one.instance.server().database.binlog.len()).sum(),
            settled_ms,
            end,
            coverage: Coverage::of_this_run(),
        })
    }

    /// How it ends, and how many milliseconds after the last fault all was at rest.
    fn play(&mut self, faults: &mut Faults) -> Result<(RunEnd, u64), Failure> {
        self.load_until(self.setup.load_ms, faults)?;
        let settled_ms = self.settle()?;
        if self.setup.is_linked() {
            self.settle_orphans()?;
        }
        if self.setup.ddl.is_some() {
            self.check_ddl()?;
        }
        if let Some(rule) = &self.setup.rule {
            self.check_rule(rule)?;
        }
        let end = match self.compare()? {
            true if self.setup.scene == Scene::Gap => self.resync(faults).map(|()| RunEnd::Equal)?,
            true => RunEnd::Stopped,
            false if self.setup.service == Some(Scene::Repair) => self.damage_and_repair(faults)?,
            false => RunEnd::Equal,
        };
        match self.setup.service {
            Some(Scene::Feeds) => self.check_feeds()?,
            Some(Scene::Archive) => self.check_archives()?,
            _ => {}
        }
        Ok((end, settled_ms))
    }

    /// Applications write and things fail, until so many milliseconds after the run began.
    fn load_until(&mut self, end_ms: u64, faults: &mut Faults) -> Result<(), Failure> {
        self.sites.iter_mut().for_each(|site| site.begin_load(&self.setup));
        while now_ms() < end_ms {
            self.inject_at_gap_ends(faults);
            if self.setup.scene == Scene::Overtaken {
                self.inject_at_new_epochs(faults);
            }
            while let Some(event) = faults.next(&self.setup, &self.sites, &mut self.rng) {
                self.inject_fault(&event)?;
            }
            for site in &mut self.sites {
                site.write(&self.setup, &mut self.values, &mut self.rng);
            }
            self.tick()?;
        }
        self.journal.note("nothing fails any more");
        self.sites.iter_mut().for_each(ModelSite::end_load);
        faults.end().iter().try_for_each(|event| self.inject_fault(event))
    }

    /// Lets so many milliseconds pass without load or faults.
    fn pass(&mut self, ms: u64) -> Result<(), Failure> {
        let until_ms = now_ms() + ms;
        while now_ms() < until_ms {
            self.tick()?;
        }
        Ok(())
    }

    fn tick(&mut self) -> Result<(), Failure> {
        time::pass(self.setup.tick_ms);
        self.net.pass(self.setup.tick_ms);
        for site in 0..self.sites.len() {
            for node in 0..self.setup.nodes {
                self.run_node(site, node);
            }
            if self.setup.is_filled(site + 1) {
                self.sites[site].show_capturer();
            }
        }
        if PANICKED.get() {
            return Err(Failure::new(Violation::Panicked, "a task of a node"));
        }
        self.watch_frames()?;
        let looks = now_ms().is_multiple_of(LOOK_EVERY_MS);
        if looks || self.setup.nodes > 1 {
            self.watch_serving()?;
        }
        if looks {
            self.watch_instances()?;
            self.age();
            self.operate();
            if self.setup.ddl.is_some() {
                self.look_after_ddl()?;
            }
            if self.setup.rule.is_some() {
                self.contest_a_row(LOOK_EVERY_MS);
            }
            if self.has_stale_tables {
                self.signal_stale_tables();
            }
            if self.setup.shape == Shape::Changing {
                self.configure();
            }
        }
        Ok(())
    }

    fn run_node(&mut self, site: usize, node: usize) {
        let ModelSite { machines, stage, .. } = &mut self.sites[site];
        let machine = &mut machines[node];
        match &mut machine.process {
            Some(_) if machine.frozen_at.is_some() => {}
            Some(process) => {
                log::speaks(&machine.name);
                process.host.run(Duration::from_millis(self.setup.tick_ms));
                if process.has_left() {
                    machine.end_process();
                }
            }
            None if machine.is_on && stage.has_nodes() => self.start_node(site, node),
            None => {}
        }
    }

    fn start_node(&mut self, site: usize, node: usize) {
        let everyone =
            self.sites.iter().flat_map(|site| &site.machines).map(|one| one.name.clone()).collect();
        let all_instances =
            self.sites.iter().flat_map(|site| &site.instances).map(|one| one.instance.clone()).collect();
        let fills_from =
            self.setup.is_filled(site).then(|| self.sites[site - 1].instances[0].instance.clone());
        let ModelSite { machines, instances, topology, .. } = &mut self.sites[site];
        let machine = &mut machines[node];
        self.net.set_powered_off(&machine.name, false);
        self.journal.note(format!("{} starts", machine.name));
        machine.process = Some(NodeProcess::start(NodeSetup {
            name: machine.name.clone(),
            setup: self.setup.clone(),
            topology: topology.clone(),
            everyone,
            fills_from,
            all_instances,
            instances: instances.iter().map(|one| one.instance.clone()).collect(),
            net: self.net.clone(),
            disk: machine.disk.clone(),
            clock: machine.clock.clone(),
            services: self.services.clone(),
        }));
    }

    /// What disks and servers do by themselves as time passes.
    fn age(&mut self) {
        for site in &mut self.sites {
            for machine in site.machines.iter_mut().filter(|machine| machine.awake().is_some()) {
                if let Some(buffer_ms) = self.setup.buffer_ms {
                    machine.disk.reclaim(buffer_ms);
                }
                if self.setup.has(Mutation::NoRaisedStamps) {
                    machine.disk.forget_stamps();
                }
            }
            for one in &site.instances {
                let mut server = one.instance.server();
                server.end_abandoned();
                match self.rng.random_range(0..100) {
                    0 => server.database.rotate(),
                    1..15 => server.database.purge(),
                    _ => {}
                }
            }
            if site.stage == SiteStage::Starts && site.has_begun(&self.setup) {
                site.stage = SiteStage::Runs;
            }
        }
    }
}
