//! Moves one bucket between three sites that share no consensus group.
//!
//! Replication lags, a site is cut off, operators start moves at several sites at once, applications commit late, and
//! some writes are misrouted. Every write touches the same row. `WEFT_SEED=17` runs one schedule.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use weft_core::cluster::home::{
    BucketMove, BucketRule, BucketSet, BucketState, HomeClaim, MapChange, MoveStep, SharedMap, SiteMap,
    rule_for,
};
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::transport::filter::resolver::PureRule;

const SITES: [&str; 3] = ["a", "b", "c"];

/// The rules of the design. The model can leave one out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Safeguard {
    /// Every site stores the claim and closes the bucket before its position is taken.
    Confirm,
    /// The new home waits for positions, not for a fixed time.
    Barrier,
    /// It waits for every site, not only for the old home.
    AllSites,
    /// Applications lock the bucket's row while they write.
    Guard,
    /// The conflict resolver fetches the writers' maps before it decides.
    Refresh,
    /// The new home waits until open conflicts are decided.
    Settle,
}

#[derive(Debug, Clone, PartialEq)]
struct Write {
    site: usize,
    /// Its position in the site's log.
    number: usize,
    /// How much of each site's log had been applied at its site.
    seen: [usize; 3],
    /// `None` if the write was misrouted.
    claim: Option<HomeClaim>,
}

type Conflict = (Write, Write);

struct Mover {
    site: usize,
    old_home: usize,
    steps: BucketMove,
    confirmed: BTreeSet<usize>,
    /// By source: the positions of the current barrier.
    positions: BTreeMap<usize, usize>,
    awaited: Option<Vec<Conflict>>,
    ticks: u32,
}

enum Task {
    Transaction { site: usize, ticks: u32 },
    Move(Box<Mover>),
    Decide { conflict: Box<Conflict>, ticks: u32 },
}

struct World {
    random: StdRng,
    may_force: bool,
    omitted: Option<Safeguard>,
    decider: usize,
    maps: [SiteMap; 3],
    logs: [Vec<Write>; 3],
    /// By target, then by source.
    applied: [[usize; 3]; 3],
    speed: [[f64; 3]; 3],
    isolated: Option<usize>,
    /// The open transactions that hold the bucket's row.
    guards: [u32; 3],
    conflicts: Vec<Conflict>,
    /// The winner and the loser.
    rulings: Vec<Conflict>,
    tasks: Vec<Task>,
    /// A forced move puts the writes under earlier claims at risk.
    protected_from: HomeClaim,
    moves: u32,
    violations: BTreeSet<&'static str>,
}

fn the_bucket() -> BucketSet {
    BucketSet::from_iter([0])
}

fn index_of(site: &str) -> usize {
    SITES.iter().position(|name| *name == site).expect("a site of the model")
}

fn links() -> impl Iterator<Item = (usize, usize)> {
    (0..3).flat_map(|from| (0..3).map(move |to| (from, to))).filter(|(from, to)| from != to)
}

impl World {
    fn new(seed: u64, may_force: bool, omitted: Option<Safeguard>) -> World {
        let mut random = StdRng::seed_from_u64(seed);
        let shared = SharedMap::new(BucketRule::Modulo(1), &BTreeMap::from([("a".to_owned(), the_bucket())]));
        World {
            may_force,
            omitted,
            decider: random.random_range(0..3),
            maps: SITES.map(|site| SiteMap::new(site, shared.clone(), Scn::ZERO)),
            logs: Default::default(),
            applied: [[0; 3]; 3],
            speed: SITES.map(|_| SITES.map(|_| [0.05, 0.3, 1.0][random.random_range(0..3usize)])),
            isolated: None,
            guards: [0; 3],
            conflicts: Vec::new(),
            rulings: Vec::new(),
            tasks: Vec::new(),
            protected_from: HomeClaim::default(),
            moves: 0,
            violations: BTreeSet::new(),
            random,
        }
    }

    fn follows(&self, safeguard: Safeguard) -> bool {
        self.omitted != Some(safeguard)
    }

    fn one_of(&mut self, ticks: [u32; 3]) -> u32 {
        ticks[self.random.random_range(0..3usize)]
    }

    fn state(&self, site: usize) -> &BucketState {
        self.maps[site].shared.state(0).expect("the map has one bucket")
    }

    /// The claim under which applications may write at the site.
    fn writes_under(&self, site: usize) -> Option<HomeClaim> {
        let generation = self.state(site).opened.get(SITES[site]).copied();
        let generation = generation.filter(|_| self.maps[site].writable.contains(0))?;
        Some(HomeClaim { generation, site: SITES[site].to_owned() })
    }

    fn connected(&self, a: usize, b: usize) -> bool {
        a == b || self.isolated.is_none_or(|site| site != a && site != b)
    }

    fn change(&mut self, site: usize, change: &MapChange) {
        self.maps[site].apply(change, Scn::of_transaction(1, 1, self.logs[site].len() as u64));
    }

    fn exchange(&mut self, a: usize, b: usize) -> bool {
        if self.connected(a, b) {
            self.change(b, &MapChange::Merge(self.maps[a].shared.clone()));
            self.change(a, &MapChange::Merge(self.maps[b].shared.clone()));
        }
        self.connected(a, b)
    }

    fn start_move(&mut self, site: usize, without: Option<usize>) {
        let before = self.state(site).claim.clone();
        let without = without.map(|dead| (SITES[dead].to_owned(), None)).into_iter().collect();
        self.change(site, &MapChange::Claim { buckets: the_bucket(), without });
        let claim = self.state(site).claim.clone();
        if claim == before {
            return;
        }
        let settles =
            [Safeguard::Barrier, Safeguard::AllSites, Safeguard::Settle].map(|one| self.follows(one));
        let decider = (settles == [true; 3]).then_some(SITES[self.decider]);
        let sites = SITES.map(str::to_owned).into();
        self.tasks.push(Task::Move(Box::new(Mover {
            site,
            old_home: index_of(&before.site),
            steps: BucketMove::new(&self.maps[site].shared, claim, sites, decider),
            confirmed: BTreeSet::new(),
            positions: BTreeMap::new(),
            awaited: None,
            ticks: 0,
        })));
    }

    /// Returns true when the move has ended.
    fn drive(&mut self, mover: &mut Mover) -> bool {
        while let Some(step) = mover.steps.step() {
            let sites: Vec<usize> = mover.steps.sites.iter().map(|site| index_of(site)).collect();
            let is_done = match step {
                MoveStep::Confirm => !self.follows(Safeguard::Confirm) || self.confirm(mover, &sites),
                MoveStep::Barrier if !self.follows(Safeguard::Barrier) => {
                    mover.ticks += 1;
                    mover.ticks > 20
                }
                MoveStep::Barrier if !self.follows(Safeguard::AllSites) => {
                    let (old_home, new_home) = (mover.old_home, mover.site);
                    self.barrier(mover, &[old_home], &[new_home])
                }
                MoveStep::Barrier => self.barrier(mover, &sites, &sites),
                MoveStep::Settle => {
                    let awaited = mover.awaited.get_or_insert_with(|| self.conflicts.clone());
                    !awaited.iter().any(|conflict| self.conflicts.contains(conflict))
                }
                MoveStep::Open => {
                    self.open(mover);
                    true
                }
            };
            if !is_done {
                return false;
            }
            mover.positions.clear();
            mover.steps.advance();
        }
        true
    }

    fn confirm(&mut self, mover: &mut Mover, sites: &[usize]) -> bool {
        for &other in sites {
            if !mover.confirmed.contains(&other) && self.exchange(mover.site, other) {
                let (own, theirs) = (&self.maps[mover.site], &self.maps[other]);
                let confirms = mover.steps.is_confirmed_by(&own.shared, &theirs.shared, &theirs.writable);
                mover.confirmed.extend(confirms.then_some(other));
            }
        }
        mover.confirmed.len() == sites.len()
    }

    fn barrier(&self, mover: &mut Mover, sources: &[usize], targets: &[usize]) -> bool {
        let asker = mover.site;
        for &source in sources.iter().filter(|source| self.connected(asker, **source)) {
            mover.positions.entry(source).or_insert(self.logs[source].len());
        }
        let has_arrived = |(source, position): (&usize, &usize)| {
            targets.iter().all(|target| self.applied[*target][*source] >= *position)
        };
        mover.positions.len() == sources.len() && mover.positions.iter().all(has_arrived)
    }

    fn open(&mut self, mover: &Mover) {
        let (site, claim) = (mover.site, &mover.steps.claim);
        self.change(site, &MapChange::Open(claim.clone()));
        if self.writes_under(site).as_ref() != Some(claim) {
            return;
        }
        self.moves += 1;
        if mover.steps.sites.len() < SITES.len() {
            self.protected_from = claim.clone();
            return;
        }
        for other in 0..3 {
            let missing = &self.logs[other][self.applied[site][other]..];
            if missing.iter().any(|write| write.claim.as_ref().is_some_and(|earlier| earlier < claim)) {
                self.violations.insert("opened without a write of an earlier home");
            }
            if self.writes_under(other).is_some_and(|earlier| earlier < *claim) {
                self.violations.insert("an earlier home is still open");
            }
        }
    }

    fn commit(&mut self, site: usize) {
        let (number, seen, claim) = (self.logs[site].len(), self.applied[site], self.writes_under(site));
        self.logs[site].push(Write { site, number, seen, claim });
        self.applied[site][site] += 1;
    }

    fn replicate(&mut self, source: usize, target: usize) {
        let Some(write) = self.logs[source].get(self.applied[target][source]).cloned() else { return };
        if target == self.decider {
            let latest = (0..3).filter_map(|site| self.logs[site][..self.applied[target][site]].last());
            let is_concurrent =
                |rival: &&Write| write.seen[rival.site] <= rival.number && rival.seen[source] <= write.number;
            let rivals: Vec<Write> = latest.filter(is_concurrent).cloned().collect();
            for rival in rivals {
                let (conflict, ticks) = ((write.clone(), rival), self.one_of([0, 3, 30]));
                self.conflicts.push(conflict.clone());
                self.tasks.push(Task::Decide { conflict: Box::new(conflict), ticks });
            }
        }
        self.applied[target][source] += 1;
    }

    /// Returns false while a writer's map cannot be fetched.
    fn decide(&mut self, conflict: &Conflict) -> bool {
        let ((a, b), decider) = (conflict.clone(), self.decider);
        if self.follows(Safeguard::Refresh)
            && !(self.exchange(decider, a.site) && self.exchange(decider, b.site))
        {
            return false;
        }
        let id = |site: usize| InstanceId(site as u32);
        let instances = SITES.iter().map(|site| (site.to_string(), id(index_of(site)))).collect();
        let PureRule::Home(ranks) = rule_for(self.state(decider), &instances) else { panic!("another rule") };
        let rank = |write: &Write| ranks.get(&id(write.site)).copied().unwrap_or(u32::MAX);
        self.rulings.push(if rank(&a) <= rank(&b) { (a, b) } else { (b, a) });
        self.conflicts.retain(|open| open != conflict);
        true
    }

    fn disturb(&mut self) {
        let site: usize = self.random.random_range(0..3);
        if self.random.random_bool(0.4) && self.writes_under(site).is_some() {
            self.guards[site] += 1;
            let ticks = self.one_of([0, 1, 10]);
            self.tasks.push(Task::Transaction { site, ticks });
        }
        if self.random.random_bool(0.03) {
            self.commit(site);
        }
        if self.random.random_bool(0.05) {
            self.start_move(site, None);
        }
        if self.random.random_bool(0.05) {
            self.isolated = self.random.random_bool(0.25).then_some(site);
        }
        let home = index_of(&self.state(site).claim.site);
        if self.may_force && self.isolated == Some(home) && home != site {
            self.may_force = false;
            self.start_move(site, Some(home));
        }
    }

    /// Returns true when the task has ended.
    fn run_task(&mut self, task: &mut Task) -> bool {
        match task {
            Task::Transaction { ticks, .. } | Task::Decide { ticks, .. } if *ticks > 0 => {
                *ticks -= 1;
                false
            }
            Task::Transaction { site, .. } => {
                if self.writes_under(*site).is_none() {
                    self.violations.insert("a correctly routed write committed after the close");
                }
                self.commit(*site);
                self.guards[*site] -= 1;
                true
            }
            Task::Decide { conflict, .. } => self.decide(conflict),
            Task::Move(mover) => self.drive(mover),
        }
    }

    fn advance(&mut self) {
        for (source, target) in links() {
            if self.connected(source, target) && self.random.random_bool(self.speed[source][target]) {
                self.replicate(source, target);
                self.replicate(source, target);
            }
            if self.random.random_bool(0.02) {
                self.exchange(source, target);
            }
        }
        for site in 0..3 {
            let is_free = self.guards[site] == 0 || !self.follows(Safeguard::Guard);
            if is_free && self.maps[site].writable.contains(0) && self.random.random_bool(0.5) {
                self.change(site, &MapChange::Close(the_bucket()));
            }
        }
        let mut tasks = std::mem::take(&mut self.tasks);
        while !tasks.is_empty() {
            let mut task = tasks.swap_remove(self.random.random_range(0..tasks.len()));
            if !self.run_task(&mut task) {
                self.tasks.push(task);
            }
        }
    }

    fn is_quiet(&self) -> bool {
        let lengths = self.logs.each_ref().map(Vec::len);
        self.tasks.is_empty()
            && self.applied == [lengths; 3]
            && self.maps.iter().all(|map| map.shared == self.maps[0].shared && map.closing().is_empty())
    }

    fn run(mut self) -> World {
        for _ in 0..150 {
            self.disturb();
            self.advance();
        }
        self.isolated = None;
        for _ in 0..10_000 {
            if self.is_quiet() {
                break;
            }
            self.advance();
        }
        if !self.is_quiet() || (0..3).filter_map(|site| self.writes_under(site)).count() != 1 {
            self.violations.insert("no single open home in the end");
        }
        let is_wrong = |(winner, loser): &Conflict| {
            loser.claim.as_ref() >= Some(&self.protected_from) && winner.claim < loser.claim
        };
        if self.rulings.iter().any(is_wrong) {
            self.violations.insert("the home's write lost a conflict");
        }
        self
    }
}

#[test]
fn planned_and_forced_moves_keep_every_guarantee() {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let seeds = number("WEFT_SEED").map_or(0..number("WEFT_SEEDS").unwrap_or(600), |seed| seed..seed + 1);
    let (schedules, mut moves, mut rulings) = (seeds.end - seeds.start, 0, 0);
    for seed in seeds {
        let world = World::new(seed, seed % 2 == 1, None).run();
        assert!(world.violations.is_empty(), "WEFT_SEED={seed}: {:?}", world.violations);
        moves += u64::from(world.moves);
        rulings += world.rulings.len() as u64;
    }
    assert!(schedules == 1 || moves.min(rulings) >= schedules, "only {moves} moves and {rulings} rulings");
}

#[test]
fn the_oracle_notices_each_omitted_rule() {
    let expected = [
        (Safeguard::Confirm, "an earlier home is still open"),
        (Safeguard::Barrier, "opened without a write of an earlier home"),
        (Safeguard::AllSites, "opened without a write of an earlier home"),
        (Safeguard::Guard, "a correctly routed write committed after the close"),
        (Safeguard::Refresh, "the home's write lost a conflict"),
        (Safeguard::Settle, "the home's write lost a conflict"),
    ];
    for (omitted, violation) in expected {
        let may_force = matches!(omitted, Safeguard::Refresh | Safeguard::Settle);
        let notices = |seed| World::new(seed, may_force, Some(omitted)).run().violations.contains(violation);
        assert!((0..5_000).any(notices), "no schedule needs the rule {omitted:?}");
    }
}
