//! A randomized model test of switchovers between three instances, of which one accepts writes at first.
//! Operators start and abort switchovers at random, nodes die between any two actions, and orders are lost,
//! repeated and delayed.

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::{act, carry_out, writable};
use crate::cluster::switchover::driver::{FenceSeal, StepReport, SwitchoverDriver, SwitchoverStep};
use crate::cluster::switchover::order::{ServerAction, SwitchoverOrder, decide};
use crate::cluster::switchover::record::{
    InstanceWrites, ReadOnlyMode, Switchover, SwitchoverId, SwitchoverPhase, UnprovenSource, WriteAccess,
};

const NAMES: [&str; 3] = ["sh.main", "bj.main", "gz.main"];

fn index_of(name: &str) -> usize {
    NAMES.iter().position(|known| *known == name).expect("an instance of the model")
}

struct ModelSite {
    state: InstanceWrites,
    driver: SwitchoverDriver,
    /// By origin: how many of its acknowledged writes this site has.
    has: [u64; 3],
    /// A prepared transaction, which can commit despite `read_only`.
    is_prepared: bool,
}

struct SwitchoverWorld {
    seed: u64,
    dice: StdRng,
    sites: Vec<ModelSite>,
    /// Orders that will arrive, or arrive again, at any later time.
    late: Vec<(usize, SwitchoverOrder)>,
    now_ms: u64,
    has_faults: bool,
    /// Whether operators use force, so that two sites may be writable for a while.
    forces: bool,
    opened: u32,
}

impl SwitchoverWorld {
    fn new(seed: u64, forces: bool) -> SwitchoverWorld {
        let site = |index: usize| {
            let mut state = writable();
            if index > 0 {
                let id = SwitchoverId(1);
                let close = SwitchoverOrder::Close { id, to: NAMES[0].to_owned(), force: false };
                carry_out(&mut state, &close).expect("nothing is in the way");
            }
            ModelSite { state, driver: SwitchoverDriver::default(), has: [0; 3], is_prepared: false }
        };
        SwitchoverWorld {
            seed,
            dice: StdRng::seed_from_u64(seed),
            sites: (0..3).map(site).collect(),
            late: Vec::new(),
            now_ms: 10,
            has_faults: true,
            forces,
            opened: 0,
        }
    }

    fn fault(&mut self, chance: f64) -> bool {
        self.has_faults && self.dice.random_bool(chance)
    }

    fn writable_sites(&self) -> usize {
        self.sites.iter().filter(|site| site.state.read_only == ReadOnlyMode::Off).count()
    }

    fn has_everything(&self, at: usize) -> bool {
        (0..3).all(|origin| self.sites[at].has[origin] == self.sites[origin].has[origin])
    }

    fn catch_up(&mut self, at: usize, origin: usize) {
        self.sites[at].has[origin] = self.sites[origin].has[origin];
    }

    /// Carries out the order, unless the node dies first.
    fn deliver(&mut self, at: usize, order: &SwitchoverOrder) -> StepReport {
        for _ in 0..8 {
            if self.fault(0.05) {
                return StepReport::Waits("the node died".to_owned());
            }
            let state = &self.sites[at].state;
            let action = match decide(state, order) {
                Ok(Some(action)) => action,
                Ok(None) if matches!(order, SwitchoverOrder::Close { .. }) => {
                    let fence = state.standing_fence().expect("the order was carried out");
                    return StepReport::Sealed(FenceSeal { serial: fence.serial, bypassed_at: None });
                }
                Ok(None) => return StepReport::Passed,
                Err(refusal) => return StepReport::Refused(refusal),
            };
            if action == ServerAction::SetReadOnly(false) && matches!(order, SwitchoverOrder::Open(_)) {
                self.opened += 1;
                let is_complete = self.has_everything(at)
                    && (0..3).all(|other| other == at || !self.sites[other].is_prepared);
                assert!(self.forces || is_complete, "seed {}: {} lacks writes", self.seed, NAMES[at]);
            }
            act(&mut self.sites[at].state, action);
            assert!(self.forces || self.writable_sites() <= 1, "seed {}: two sites are writable", self.seed);
        }
        panic!("seed {}: {order:?} does not end", self.seed);
    }

    fn send(&mut self, at: usize, order: &SwitchoverOrder) -> StepReport {
        if self.fault(0.2) {
            self.late.push((at, order.clone()));
        }
        if self.fault(0.05) {
            return StepReport::Waits("the request was lost".to_owned());
        }
        let report = self.deliver(at, order);
        if self.fault(0.05) { StepReport::Waits("the reply was lost".to_owned()) } else { report }
    }

    fn drive(&mut self, at: usize) {
        let Some(switchover) = self.sites[at].state.record.incoming.clone() else { return };
        let Some(step) = self.sites[at].driver.step(&switchover, self.now_ms) else { return };
        let old = index_of(&switchover.from);
        let report = match &step {
            SwitchoverStep::AtOld(order) => self.send(old, order),
            SwitchoverStep::AtNew(order) => self.send(at, order),
            SwitchoverStep::Drain if self.sites[old].is_prepared => StepReport::Waits("XA".to_owned()),
            SwitchoverStep::Drain => StepReport::Passed,
            SwitchoverStep::Prove if self.fault(0.2) => StepReport::Waits("lag".to_owned()),
            SwitchoverStep::Prove => {
                (0..3).for_each(|origin| self.catch_up(at, origin));
                StepReport::Passed
            }
            SwitchoverStep::Assess { is_closed } => {
                let (instance, channel) = (switchover.from.clone(), switchover.channel.clone());
                let unproven = UnprovenSource { instance, channel, scn: None, time_ms: None };
                StepReport::Assessed(Vec::from_iter((!is_closed).then_some(unproven)))
            }
        };
        self.sites[at].driver.report(&switchover, &step, report);
    }

    /// Operators do not look at what is running, nor at which site accepts writes.
    fn begin(&mut self, to: usize) {
        let from = (to + self.dice.random_range(1..3_usize)) % 3;
        let force = self.forces && self.dice.random_bool(0.3);
        let id = SwitchoverId::after([from, to].map(|at| &self.sites[at].state.record), self.now_ms);
        let new = Switchover::new(id, "orders", (NAMES[from], NAMES[to]), force, self.now_ms, 150);
        self.send(to, &SwitchoverOrder::Begin(Box::new(new)));
    }

    fn tick(&mut self) {
        self.now_ms += 1;
        let at = self.dice.random_range(0..3_usize);
        let is_open = self.sites[at].state.read_only == ReadOnlyMode::Off;
        match self.dice.random_range(0..100_u32) {
            0..55 => self.drive(at),
            55..62 => {
                self.deliver(at, &SwitchoverOrder::Maintain);
            }
            62..70 if self.sites[at].is_prepared => {
                self.sites[at].is_prepared = false;
                self.sites[at].has[at] += 1;
            }
            70..75 if !self.late.is_empty() => {
                let index = self.dice.random_range(0..self.late.len());
                let (at, order) = self.late.swap_remove(index);
                self.deliver(at, &order);
            }
            _ if !self.has_faults => {}
            75..85 if is_open => self.sites[at].has[at] += 1,
            85..88 if is_open => self.sites[at].is_prepared = true,
            88..92 => {
                let origin = self.dice.random_range(0..3_usize);
                self.catch_up(at, origin);
            }
            92..97 => self.begin(at),
            97..99 => self.sites[at].driver = SwitchoverDriver::default(),
            99 => {
                if let Some(id) = self.sites[at].state.record.running().map(|running| running.id) {
                    self.send(at, &SwitchoverOrder::Abort(id));
                }
            }
            _ => {}
        }
    }

    /// Runs with faults and operators, and then without them.
    fn run(&mut self) {
        (0..1_000).for_each(|_| self.tick());
        self.has_faults = false;
        while let Some((at, order)) = self.late.pop() {
            self.deliver(at, &order);
        }
        (0..1_000).for_each(|_| self.tick());
        for site in &self.sites {
            let record = &site.state.record;
            let is_pending = record.incoming.as_ref().is_some_and(|incoming| incoming.fence_pending);
            assert!(record.running().is_none() && !is_pending, "seed {}: {record:?}", self.seed);
            assert_ne!(site.state.access(), WriteAccess::ReadOnly, "seed {}: {record:?}", self.seed);
        }
    }
}

fn seeds() -> std::ops::Range<u64> {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    number("WEFT_SEED").map_or(0..number("WEFT_SEEDS").unwrap_or(500), |seed| seed..seed + 1)
}

#[test]
fn without_force_at_most_one_site_is_writable_and_it_has_every_acknowledged_write() {
    let mut opened = 0;
    for seed in seeds() {
        let mut world = SwitchoverWorld::new(seed, false);
        world.run();
        assert_eq!(world.writable_sites(), 1, "seed {seed}");
        opened += u64::from(world.opened);
    }
    assert!(opened >= (seeds().end - seeds().start) / 2, "only {opened} switchovers opened a site");
}

#[test]
fn forced_switchovers_finish_too_and_never_leave_a_server_read_only_without_its_record() {
    seeds().for_each(|seed| SwitchoverWorld::new(seed, true).run());
}

#[test]
fn a_forced_switchover_names_the_dead_site_and_fences_it_when_it_returns() {
    let mut world = SwitchoverWorld::new(0, true);
    world.has_faults = false;
    let new = Switchover::new(SwitchoverId(10), "orders", (NAMES[0], NAMES[1]), true, world.now_ms, 0);
    world.send(1, &SwitchoverOrder::Begin(Box::new(new)));
    // Its deadline has passed: it assesses the risk, stores that, opens the site and stores that.
    (0..4).for_each(|_| world.drive(1));
    let forced = world.sites[1].state.record.incoming.clone().expect("it was stored");
    assert_eq!((forced.phase, forced.old_site_fenced), (SwitchoverPhase::Done, false));
    assert_eq!((forced.at_risk[0].instance.as_str(), world.writable_sites()), (NAMES[0], 2));
    (0..2).for_each(|_| world.drive(1));
    assert!(world.sites[1].state.record.is_at_rest() && world.sites[0].state.standing_fence().is_some());
}
