//! Tests that a conflict rule chooses the same row while the sites' tables differ and the sites send each
//! other compensating writes.
//!
//! Far beyond the usual seeds, a run with three sites may end differently, within the limits that
//! `docs/reference/conflicts.md` names. Seeds 113667 and 115444 do so if no site leaves room for compensating
//! writes.

use rand::rngs::StdRng;
use rand::seq::{IndexedMutRandom, IndexedRandom, SliceRandom};
use rand::{Rng, SeedableRng};
use weft_core::transport::filter::resolver::{PureRule, Ruling};
use weft_core::transport::filter::verdict::Verdict;

use crate::mesh::table::{Row, TABLE};
use crate::mesh::world::{World, tell};

const FIRST: Row = Row { id: 0, p: 0, q: 0, a: 1, b: 1, n: 0 };

/// One row in a mesh, whose first site decides.
struct Story {
    random: StdRng,
    world: World,
    rule: PureRule,
    /// The sites, as `site_priority` names them.
    by_rank: Vec<usize>,
    /// Each write gives `n` a greater value, or each a smaller one.
    step: i64,
    n: i64,
    has_deleted: bool,
}

impl Story {
    fn new(seed: u64, sites: usize) -> Story {
        let mut random = StdRng::seed_from_u64(seed);
        let (mut ids, mut by_rank) = (Vec::from_iter(1..=sites as u32), Vec::from_iter(0..sites));
        ids.shuffle(&mut random);
        by_rank.shuffle(&mut random);
        let mut world = World::with_ids(&TABLE.version, &ids, &[FIRST]);
        for (at, site) in world.sites.iter_mut().enumerate() {
            site.go_by_rule(at == 0);
            site.stored.kept.here = random.random_range(0..8);
            world.skew_s[at] = random.random_ratio(1, 6).into();
        }
        let ranks = by_rank.iter().map(|site| world.sites[*site].id).zip(0..).collect();
        let rule = if random.random() { PureRule::SitePriority(ranks) } else { PureRule::Column("n".into()) };
        let columns = Vec::from_iter(world.sites.iter().map(|site| site.stored.kept.here));
        tell(|| format!("--- ids {ids:?}, columns {columns:?}, {rule:?}"));
        Story { random, world, rule, by_rank, step: 1, n: 1_000, has_deleted: false }
    }

    /// A transaction that leaves a row which nobody has written before, or none.
    fn write(&mut self, site: usize) -> Option<Row> {
        let mut row = self.world.row(site, FIRST.id);
        let mut events = Vec::new();
        while events.is_empty() || self.random.random_ratio(1, 6) {
            self.n += self.step;
            events.push((row, Some(Row { n: self.n, ..FIRST })));
            row = Some(Row { n: self.n, ..FIRST });
        }
        // Of two deletes only the later has its rank.
        if !self.has_deleted && self.world.row(site, FIRST.id).is_some() && self.random.random_ratio(1, 10) {
            events.push((row.take(), None));
            self.has_deleted = true;
        }
        self.world.write(site, &events);
        self.world.pass_ms(*[0, 0, 0, 20, 1_200].choose(&mut self.random).expect("some"));
        row
    }

    /// Takes a random step: a change arrives, the resolver runs, or a table is altered.
    fn go_on(&mut self) {
        match self.random.random_range(0..40) {
            0 => self.world.sites.choose_mut(&mut self.random).expect("some").fail_over(),
            1 => self.world.docket().lose_patience(),
            2 => self.world.sites.choose_mut(&mut self.random).expect("some").stored.kept.here ^= 1,
            3..9 => self.world.decide_case(&self.rule, FIRST),
            _ => {
                let line = *self.world.lines().choose(&mut self.random).expect("some");
                self.world.take(line, *[1, 1, 1, 3].choose(&mut self.random).expect("some"));
            }
        }
    }

    /// The row that all sites have in the end. One link may lag behind the others.
    fn settle(&mut self) -> Option<Row> {
        self.world.cut = self.world.lines().choose(&mut self.random).copied().into_iter().collect();
        (0..self.random.random_range(0..40)).for_each(|_| self.go_on());
        self.world.cut.clear();
        (0..60).for_each(|_| self.go_on());
        for _ in 0..10 {
            self.world.drain();
            self.world.decide_case(&self.rule, FIRST);
        }
        assert!(!self.world.docket().has_open(), "a conflict waits, and nothing is under way");
        self.has_deleted = false;
        self.world.end_equal().first().copied()
    }

    /// Whether a compensating write has beaten a later row at the deciding site, and that conflict is still
    /// open. A write at that site now wins.
    fn is_set_back(&mut self) -> bool {
        self.world.docket().entries.iter().any(|entry| {
            let has_won = entry.verdict == Verdict::IncomingWon && entry.ruling == Ruling::Open;
            has_won && entry.incoming.version < entry.local.version
        })
    }

    /// Of the last rows of sites that have not seen each other's.
    fn chosen(&self, last: &[(usize, Option<Row>)]) -> Option<Row> {
        let rank = |site| self.by_rank.iter().position(|other| *other == site);
        match self.rule {
            PureRule::Column(_) => last.iter().filter_map(|(_, row)| *row).max_by_key(|row| row.n),
            _ => last.iter().min_by_key(|(site, _)| rank(*site)).expect("one has written").1,
        }
    }
}

/// Each has several resolver writes to the row, or one that is later than a change still in transit.
const RARE_SEEDS: [u64; 6] = [3_916, 7_797, 16_833, 33_545, 88_165, 107_334];

fn holds(plot: fn(&mut Story)) {
    let (mut seeds, mut conflicts, mut failed) = (crate::seeds_of(1_000), 0, Vec::new());
    if seeds.len() > 1 {
        seeds.extend(RARE_SEEDS);
    }
    for (sites, leaves_room) in [(2, false), (2, true), (3, false), (3, true)] {
        for &seed in &seeds {
            let told = std::panic::catch_unwind(|| {
                let mut story = Story::new(seed, sites);
                story.world.sites.iter_mut().for_each(|site| site.leaves_room = leaves_room);
                plot(&mut story);
                story.world.docket().entries.len()
            });
            match told {
                Ok(count) => conflicts += count,
                Err(_) => failed.push(format!("WEFT_SEED={seed}, {sites} sites, room: {leaves_room}")),
            }
        }
    }
    assert!(failed.is_empty(), "{failed:#?}");
    assert!(seeds.len() == 1 || conflicts > seeds.len(), "only {conflicts} conflicts show nothing");
}

#[test]
fn of_sites_that_wrote_apart_the_row_stays_that_the_rule_wants() {
    holds(|story| {
        for _ in 0..3 {
            // A delete has no value, so which of its site's rows lose with it would depend on when the
            // resolver runs.
            story.has_deleted = matches!(story.rule, PureRule::Column(_));
            let mut last = Vec::new();
            for _ in 0..story.random.random_range(1..6) {
                let site = story.random.random_range(0..story.by_rank.len());
                last.retain(|(other, _)| *other != site);
                last.push((site, story.write(site)));
            }
            assert_eq!(story.settle(), story.chosen(&last));
        }
    });
}

/// The other site writes on top of compensating writes for its own rows, which represent no write of their
/// sites.
#[test]
fn a_write_that_nobody_has_seen_is_not_overwritten_by_way_of_an_answer() {
    holds(|story| {
        let (unseen, other) = (story.by_rank[0], story.by_rank[1]);
        story.step = -1;
        story.has_deleted = true;
        story.world.cut = story.world.lines().into_iter().filter(|(from, _)| *from == unseen).collect();
        let wanted = story.write(unseen);
        // It has the first site's compensating writes, but not that site's own write, which is older.
        story.world.pass_ms(2_000);
        story.write(other);
        story.world.cut.remove(&(unseen, other));
        for _ in 0..story.random.random_range(0..40) {
            let is_overwritten =
                story.world.row(other, FIRST.id) == wanted || other == 0 && story.is_set_back();
            if story.random.random_ratio(1, 8) && !is_overwritten {
                story.write(other);
            }
            story.go_on();
        }
        assert_eq!(story.settle(), wanted);
    });
}

#[test]
fn no_rule_and_no_answer_undoes_a_write_that_has_seen_all_before_it() {
    holds(|story| {
        story.step = -1;
        let mut last = Some(FIRST);
        for _ in 0..story.random.random_range(4..60) {
            let site = story.random.random_range(0..story.by_rank.len());
            if story.random.random_ratio(1, 3) && story.world.row(site, FIRST.id) == last {
                last = story.write(site);
            }
            story.go_on();
        }
        assert_eq!(story.settle(), last);
    });
}

/// All within one second, and with no rule to put anything back.
#[test]
fn a_site_that_knows_of_answers_writes_above_all_answers_to_what_it_overwrites() {
    for (sites, seed) in
        (3..=5).flat_map(|sites| crate::seeds_of(300).into_iter().map(move |seed| (sites, seed)))
    {
        let Story { mut random, mut world, .. } = Story::new(seed, sites);
        // More than three sites must alter in the same order.
        for site in world.sites.iter_mut().filter(|_| sites > 3) {
            site.stored.kept.here = (1 << site.stored.kept.here.count_ones()) - 1;
        }
        let mut last = FIRST;
        let mut write = |world: &mut World, site| {
            if world.row(site, FIRST.id) == Some(last) {
                let before = last;
                last.n += 1;
                world.write(site, &[(Some(before), Some(last))]);
            }
        };
        for site in 0..sites {
            write(&mut world, site);
            world.drain();
        }
        for _ in 0..100 {
            let line = *world.lines().choose(&mut random).expect("some");
            if random.random_ratio(1, 4) { write(&mut world, line.0) } else { world.take(line, 1) }
        }
        assert_eq!(world.end_equal(), [last], "WEFT_SEED={seed}, {sites} sites");
    }
}
