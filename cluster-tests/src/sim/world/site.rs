//! A simulated site: its machines, its instances with their applications, and the oracles that watch each
//! instance.

use rand::Rng;
use rand::rngs::StdRng;
use weft_actors::node::instance_worker::InstanceWorker;
use weft_actors::testing::buffer::BufferTap;
use weft_core::common::time::Micros;

use super::writer::SimWriter;
use crate::sim::instance::Instance;
use crate::sim::node::NodeProcess;
use crate::sim::node::disk::Disk;
use crate::sim::oracle::binlogs::BinlogOracle;
use crate::sim::oracle::frames::FrameOracle;
use crate::sim::oracle::serving::ServingOracle;
use crate::sim::oracle::stops::{StopOracle, halted};
use crate::sim::ports::copy::first_rows;
use crate::sim::setup::{Scene, Setup, one_of};
use crate::sim::time::{MachineClock, now_ms};
use crate::sim::topology::{ModelInstanceId, SITES, Shape, Topology};

pub struct ModelSite {
    pub stage: SiteStage,
    /// The configuration that its nodes start with.
    pub topology: Topology,
    pub machines: Vec<NodeMachine>,
    /// By group.
    pub instances: Vec<WatchedInstance>,
}

/// How far a site has got in joining or leaving the deployment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SiteStage {
    /// It has nothing of them yet.
    New,
    /// A dump of its neighbour is loaded, until so many milliseconds after the run began.
    Loads(u64),
    /// Its nodes run. Its applications wait for the channels to begin: what they wrote before would stay here.
    Starts,
    Runs,
    /// Its applications are gone. It goes too once its neighbour has all that they wrote.
    Leaves,
    Gone,
}

impl SiteStage {
    pub fn has_nodes(self) -> bool {
        matches!(self, SiteStage::Starts | SiteStage::Runs | SiteStage::Leaves)
    }
}

pub struct NodeMachine {
    pub name: String,
    pub clock: MachineClock,
    pub disk: Disk,
    pub process: Option<NodeProcess>,
    /// A process is started whenever there is none.
    pub is_on: bool,
    /// Since when its process is stopped, in milliseconds.
    pub frozen_at: Option<u64>,
}

impl NodeMachine {
    /// Its process, if that runs.
    pub fn awake(&self) -> Option<&NodeProcess> {
        if self.frozen_at.is_none() { self.process.as_ref() } else { None }
    }

    pub fn end_process(&mut self) {
        (self.process, self.frozen_at) = (None, None);
        self.disk.instances.iter().for_each(|files| files.buffer.close());
    }
}

pub struct WatchedInstance {
    pub instance: Instance,
    writers: Vec<SimWriter>,
    pub serving: ServingOracle,
    pub frames: FrameOracle,
    pub binlog: BinlogOracle,
    pub stops: StopOracle,
    /// Horizon and entries of its ledger at the last look.
    pub ledger: (Micros, usize),
    /// How often capture had restarted after a gap, at the last check.
    pub gap_ends: usize,
    /// The epoch that its history was in; None: it had not begun.
    pub epoch: Option<u32>,
}

impl ModelSite {
    pub fn new(
        site: usize,
        setup: &Setup,
        topology: &Topology,
        tap: &BufferTap,
        rng: &mut StdRng,
    ) -> ModelSite {
        let machines = (1..=setup.nodes).map(|number| NodeMachine {
            name: format!("{}-{number}", SITES[site]),
            clock: MachineClock::new(rng.random_range(0..=setup.skew_ms)),
            disk: Disk::new(site, setup.groups, tap),
            process: None,
            is_on: true,
            frozen_at: None,
        });
        let machines = machines.collect();
        let instances = (0..setup.groups).map(|group| {
            let clock = MachineClock::new(rng.random_range(0..=setup.skew_ms));
            let instance = Instance::new(ModelInstanceId { site, group }, clock, one_of(rng, &[0, 40]));
            if setup.scene == Scene::Copy && !setup.is_filled(site) {
                instance.server().database.load(&[first_rows(setup)]);
            }
            WatchedInstance {
                instance,
                writers: Vec::new(),
                serving: ServingOracle::default(),
                frames: FrameOracle::default(),
                binlog: BinlogOracle::default(),
                stops: StopOracle::default(),
                ledger: (Micros::ZERO, 0),
                gap_ends: 0,
                epoch: None,
            }
        });
        let joins_later = setup.shape == Shape::Changing && !topology.has(site);
        let stage = if joins_later { SiteStage::New } else { SiteStage::Starts };
        ModelSite { stage, topology: topology.clone(), machines, instances: instances.collect() }
    }

    /// Whether the history of its instances has begun, and their channels.
    pub fn has_begun(&self, setup: &Setup) -> bool {
        self.instances.iter().all(|WatchedInstance { instance, .. }| {
            let (place, server) = (instance.place, instance.server());
            let has_start = |target| server.starts.contains_key(&place.channel(target));
            !setup.is_source(place.site)
                || server.capture.is_some() && self.topology.targets(place.site).all(has_start)
        })
    }

    /// Applications come, and sessions may break.
    pub fn begin_load(&mut self, setup: &Setup) {
        for WatchedInstance { instance, writers, .. } in &mut self.instances {
            instance.server().lose_connection = setup.lose_connection;
            let count = if setup.is_source(instance.place.site) { setup.writers } else { 0 };
            writers.resize_with(count, SimWriter::default);
        }
    }

    /// The applications whose turn it is run a statement.
    pub fn write(&mut self, setup: &Setup, values: &mut u64, rng: &mut StdRng) {
        if self.stage != SiteStage::Runs {
            return;
        }
        let now_ms = now_ms();
        for WatchedInstance { instance, writers, .. } in &mut self.instances {
            if setup.is_filled(instance.place.site) && !instance.server().is_filled() {
                continue;
            }
            for writer in writers {
                if writer.due_ms <= now_ms {
                    writer.step(instance, setup, values, rng);
                }
            }
        }
    }

    /// Applications go without what they have not committed, and sessions break no more.
    pub fn end_load(&mut self) {
        for WatchedInstance { instance, writers, .. } in &mut self.instances {
            let mut server = instance.server();
            server.lose_connection = 0.0;
            writers.drain(..).for_each(|mut writer| writer.end(&mut server.database));
        }
    }

    /// Who serves the instance now.
    pub fn serving(&self, group: usize) -> Option<(&NodeMachine, &InstanceWorker)> {
        let machine = &self.machines[self.instances[group].serving.node()?];
        Some((machine, machine.awake()?.workers().get(group)?))
    }

    /// For a copy that asks the site for chunks.
    pub fn show_capturer(&self) {
        let capturer = self.serving(0).and_then(|(_, worker)| Some(worker.captured.as_ref()?.args.clone()));
        self.instances[0].instance.server().capturer = capturer;
    }

    /// Its capture stands still until a person comes.
    pub fn is_halted(&self) -> bool {
        (0..self.instances.len())
            .filter_map(|group| self.serving(group))
            .any(|(_, worker)| halted(worker).is_some())
    }
}
