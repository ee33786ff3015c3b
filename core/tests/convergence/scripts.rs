//! Tests a script of `ALTER` statements among sites that replicate DDL. People run each statement at any of
//! the sites that have reached it, and Weft replicates it to the others. Every site must run every statement
//! once, and nothing may wait for an operator.
//!
//! The schema histories, the pairing of statements and the routes are real. There are no rows.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{Rng, SeedableRng};
use weft_core::capture::binlog::classify::{Statement, classify};
use weft_core::capture::ddl::history::{Precedent, TableHistory};
use weft_core::capture::ddl::origin::StatementId;
use weft_core::capture::ddl::settlement::Settlement;
use weft_core::capture::ddl::statement::{Locking, SchemaChange};
use weft_core::common::catalog::{CatalogEntry, CatalogId, CatalogItem};
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableName;
use weft_core::transport::channel::routes::Routes;

use super::seeds;

/// Words come again, so that a statement may be paired with the wrong one.
const STEPS: [&str; 3] = ["ADD x INT", "DROP x", "ADD INDEX (v)"];
const SCRIPT_STEPS: usize = 4;

/// From, to.
type Direction = (InstanceId, InstanceId);

struct World {
    script: Vec<&'static str>,
    routes: Routes<InstanceId>,
    binlogs: BTreeMap<InstanceId, Vec<CatalogEntry>>,
    /// What became of each statement of the source so far.
    records: BTreeMap<Direction, Vec<(StatementId, Settlement)>>,
    story: Vec<String>,
}

fn change(text: &str) -> SchemaChange {
    let Statement::Ddl(ddl) = classify("shop", text) else { panic!("{text} alters no table") };
    SchemaChange::read(ddl)
}

fn text_of(entry: &CatalogEntry) -> &str {
    let CatalogItem::Ddl { statement, .. } = &entry.what else { panic!("there are statements alone") };
    statement
}

impl World {
    /// A tree of so many sites, with any more channels up to a mesh. None: a configuration with these would be refused.
    fn new(dice: &mut StdRng, sites: u32) -> Option<World> {
        let (more, mut directions) = (dice.random_range(0.0..=1.0), Vec::new());
        let mut names: Vec<InstanceId> = (1..=sites).map(InstanceId).collect();
        names.shuffle(dice);
        for (at, site) in names.iter().enumerate().skip(1) {
            let parent = dice.random_range(0..at);
            for other in (0..at).filter(|other| *other == parent || dice.random_bool(more)) {
                directions.extend([(*site, names[other]), (names[other], *site)]);
            }
        }
        let world = World {
            script: (0..SCRIPT_STEPS).filter_map(|_| STEPS.choose(dice).copied()).collect(),
            routes: Routes::new(directions.iter().copied()),
            binlogs: names.into_iter().map(|site| (site, Vec::new())).collect(),
            story: vec![format!(
                "{:?}",
                Vec::from_iter(directions.iter().step_by(2).map(|(a, b)| (a.0, b.0)))
            )],
            records: directions.into_iter().map(|direction| (direction, Vec::new())).collect(),
        };
        world.routes.ring().is_none().then_some(world)
    }

    fn run(&mut self, site: InstanceId, statement: String) {
        self.story.push(format!("{} runs {statement}", site.0));
        let binlog = self.binlogs.entry(site).or_default();
        let number = binlog.len() as u32 + 1;
        binlog.push(CatalogEntry {
            id: CatalogId(number),
            began: Scn::of_transaction(1, 1, number.into()),
            what: CatalogItem::Ddl { schema: "shop".to_owned(), statement },
        });
    }

    /// Whether the direction had a statement, and is done with it.
    fn deliver(&mut self, (from, to): Direction) -> bool {
        let records = &self.records[&(from, to)];
        let Some(entry) = self.binlogs[&from].get(records.len()) else { return false };
        let (change, tables) = (change(text_of(entry)), [TableName::new("shop", "t")]);
        let id = change.signature().unwrap_or(StatementId { origin: from, scn: entry.began });
        let accounted: BTreeSet<StatementId> =
            records.iter().flat_map(|(id, how)| [Some(*id), how.twin()]).flatten().collect();
        let precedent = TableHistory::of(&self.binlogs[&to], (to, Scn::ZERO), &tables)
            .precedent((id, &change), &accounted);
        let how = if id.origin == to {
            Some(Settlement::Echo(None))
        } else if self.routes.before(id.origin, to) != Some(from) {
            let into = self.records.iter().filter(|((_, target), _)| *target == to);
            let settled = into.flat_map(|(_, records)| records).filter(|(other, _)| *other == id);
            match settled.map(|(_, how)| how.twin()).max() {
                Some(twin) => Some(Settlement::Echo(twin)),
                None => Settlement::of_early_echo(&precedent),
            }
        } else if precedent == Precedent::None {
            self.run(to, change.text(id, &tables, Locking::Never));
            Some(Settlement::Ran)
        } else {
            Settlement::by_history(&precedent)
        };
        let Some(how) = how else { return false };
        self.story.push(format!("{} has {id} from {}: {how:?}", to.0, from.0));
        self.records.entry((from, to)).or_default().push((id, how));
        true
    }

    fn run_by_hand(&mut self, site: InstanceId) {
        self.run(site, format!("ALTER TABLE t {}", self.script[self.binlogs[&site].len()]));
    }

    fn drain(&mut self) {
        let directions = Vec::from_iter(self.records.keys().copied());
        while directions.iter().any(|direction| self.deliver(*direction)) {}
    }

    /// Some site has run the whole script, and all has arrived that can.
    fn played(seed: u64, sites: u32) -> Option<World> {
        let mut dice = StdRng::seed_from_u64(seed);
        let mut world = World::new(&mut dice, sites)?;
        let sites = Vec::from_iter(world.binlogs.keys().copied());
        let directions = Vec::from_iter(world.records.keys().copied());
        let by_hand = dice.random_range(0.02..0.5);
        while world.binlogs.values().all(|binlog| binlog.len() < SCRIPT_STEPS) {
            if dice.random_bool(by_hand) {
                world.run_by_hand(sites[dice.random_range(0..sites.len())]);
            } else {
                world.deliver(directions[dice.random_range(0..directions.len())]);
            }
        }
        world.drain();
        Some(world)
    }

    fn check(&self) -> Result<(), String> {
        for ((from, to), records) in &self.records {
            if let Some(entry) = self.binlogs[from].get(records.len()) {
                return Err(format!("{} holds {} from {}", to.0, text_of(entry), from.0));
            }
        }
        for (site, binlog) in &self.binlogs {
            let step_of = |entry| STEPS.into_iter().find(|step| text_of(entry).ends_with(step));
            let ran = Vec::from_iter(binlog.iter().filter_map(step_of));
            if ran != self.script {
                return Err(format!("{} has run {ran:?} of {:?}", site.0, self.script));
            }
        }
        Ok(())
    }
}

#[test]
fn a_script_runs_once_at_every_site_at_whichever_people_run_its_steps() {
    for (seed, sites) in seeds().into_iter().flat_map(|seed| (2..=5).map(move |sites| (seed, sites))) {
        let Some(world) = World::played(seed, sites) else { continue };
        if let Err(wrong) = world.check() {
            panic!("WEFT_SEED={seed}, {sites} sites: {wrong}\n{}", world.story.join("\n"));
        }
    }
}

/// Among six, each of two sites on the ways may have run the statement that the other is to pass on: then echoes alone come.
#[test]
fn a_site_that_gets_only_echoes_of_a_step_goes_on_once_a_person_runs_it_there() {
    let mut world = World::played(4287, 6).expect("its channels are allowed");
    let held = world.check().expect_err("this seed has such ways");
    assert!(held.starts_with("3 holds /* weft"), "{held}");
    world.run_by_hand(InstanceId(3));
    world.drain();
    assert_eq!(world.check(), Ok(()));
}
