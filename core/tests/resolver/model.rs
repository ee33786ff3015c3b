//! A model of sites that share one row, of which the first decides conflicts. Each step is drawn from a seed:
//! a write, a delivery between two sites, a run of the resolver, a reply from the webhook, or a crash of the
//! deciding node.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::time::Micros;
use weft_core::common::version::Version;
use weft_core::transport::filter::decide::{Action, ConflictRule, decide};
use weft_core::transport::filter::resolver::{
    CaseDecision, ConflictCase, ConflictingRow, Contest, Entry, PureRule, Resolution, Row, Rule, Ruling,
    RulingReason, WebhookReplies, WebhookReply, Winner, decide_case, made_upon, opens, overwritten_by,
};

#[derive(Debug, Clone, Copy)]
pub enum Rules {
    Column,
    SitePriority,
    Webhook,
}

impl Rules {
    fn rule(self, by_rank: &[usize]) -> Rule {
        let ranks = by_rank.iter().map(|site| id(*site)).zip(0..).collect();
        match self {
            Rules::Column => Rule::Pure(PureRule::Column("n".to_owned())),
            Rules::SitePriority => Rule::Pure(PureRule::SitePriority(ranks)),
            Rules::Webhook => Rule::Webhook { fallback: PureRule::Column("n".to_owned()) },
        }
    }
}

fn id(site: usize) -> InstanceId {
    InstanceId(site as u32)
}

#[derive(Debug, Clone, PartialEq)]
struct Change {
    version: Version,
    base: Option<Version>,
    row: Option<Row>,
}

#[derive(Debug, Default)]
struct Site {
    newest: Option<Version>,
    row: Option<Row>,
    /// Of its application.
    last_write: Option<Option<Row>>,
}

struct World {
    random: StdRng,
    /// What a failure reports.
    name: String,
    rule: Rule,
    /// The sites, as `site_priority` names them.
    by_rank: Vec<usize>,
    /// The record has an incoming row in other words than the deciding server prints it in: a FLOAT's digits, a column more.
    is_printed_otherwise: bool,
    sites: Vec<Site>,
    /// By sender and receiver.
    queues: BTreeMap<(usize, usize), VecDeque<Change>>,
    /// The deciding site's log.
    entries: Vec<Entry>,
    answers: WebhookReplies,
    asked: Option<Contest>,
    clock: u64,
    verdicts: usize,
    last_verdict: Option<Version>,
    /// Each verdict, and the change whose row it wrote.
    written_again: BTreeMap<Version, Version>,
    overwritten: Vec<Version>,
    /// Entries, and how many changes of their base had come behind it by then.
    closed: BTreeSet<(u64, usize)>,
}

/// What only the record of an incoming row has.
const DIGITS: &str = "digits";

/// Runs one world to its end, and returns the number of resolver writes.
pub fn run(seed: u64, sites: usize, rules: Rules) -> usize {
    let mut world = World::new(seed, sites, rules);
    for _ in 0..world.random.random_range(4..60) {
        world.step();
    }
    world.settle();
    let stays = &world.sites[0].row;
    let last_writes: Vec<_> = world.sites.iter().filter_map(|site| site.last_write.as_ref()).collect();
    assert!(
        last_writes.is_empty() || last_writes.contains(&stays),
        "{}: {stays:?} stays of {last_writes:?}",
        world.name
    );
    world.verdicts
}

/// Runs one whose sites are cut off from each other several times, so that it is known which row is to stay. Rows come again, as
/// the states of an order do.
pub fn run_apart(seed: u64, sites: usize, rules: Rules) -> usize {
    let mut world = World::new(seed, sites, rules);
    for _ in 0..4 {
        let last_writes = world.write_apart();
        world.settle();
        let stays = &world.sites[0].row;
        let is_right = match rules {
            Rules::SitePriority => last_writes.first().is_none_or(|first| first == stays),
            // Which site's row stays depends on when each change is resolved, because their values may
            // decrease.
            Rules::Column | Rules::Webhook => last_writes.is_empty() || last_writes.contains(stays),
        };
        assert!(is_right, "{}: {stays:?} stays of {last_writes:?}", world.name);
    }
    world.verdicts
}

/// Runs a world in which each writer has seen the previous write. Nothing is concurrent, in whatever order it
/// reaches the deciding site. Returns the number of conflicts that are recorded there.
pub fn run_in_turn(seed: u64, sites: usize, rules: Rules) -> usize {
    let mut world = World::new(seed, sites, rules);
    let mut last = None;
    for _ in 0..world.random.random_range(4..60) {
        let site = world.random.random_range(0..sites);
        match world.random.random_range(0..10) {
            0..4 if world.has_whole(site, last) => {
                let row = world.any_row();
                world.commit(site, row);
                last = world.sites[site].newest;
            }
            0..8 => world.deliver(),
            _ => {
                let patient = world.random.random_ratio(1, 4);
                world.answer();
                world.decide_case(patient);
            }
        }
    }
    world.settle();
    assert_eq!(world.sites[0].newest, last, "{}", world.name);
    world.entries.len()
}

impl World {
    fn new(seed: u64, sites: usize, rules: Rules) -> World {
        let mut random = StdRng::seed_from_u64(seed);
        let mut by_rank: Vec<usize> = (0..sites).collect();
        by_rank.shuffle(&mut random);
        World {
            is_printed_otherwise: random.random(),
            random,
            name: format!("WEFT_SEED={seed}, {sites} sites, {rules:?}"),
            rule: rules.rule(&by_rank),
            by_rank,
            sites: (0..sites).map(|_| Site::default()).collect(),
            queues: BTreeMap::new(),
            entries: Vec::new(),
            answers: WebhookReplies::new(),
            asked: None,
            clock: 100,
            verdicts: 0,
            last_verdict: None,
            written_again: BTreeMap::new(),
            overwritten: Vec::new(),
            closed: BTreeSet::new(),
        }
    }

    /// Every delivery and every hearing that is left; a model that continues for ever fails here.
    fn settle(&mut self) {
        for round in 0.. {
            assert!(round < 1_000, "{}: it does not come to an end", self.name);
            let quiet = self.queues.values().all(VecDeque::is_empty);
            if quiet && self.entries.iter().all(|entry| entry.ruling != Ruling::Open) {
                break;
            }
            self.deliver();
            if self.random.random() {
                self.answer();
                self.decide_case(quiet);
            }
        }
        let first = &self.sites[0];
        for site in &self.sites {
            assert_eq!((site.newest, &site.row), (first.newest, &first.row), "{}", self.name);
        }
        assert!(self.verdicts <= self.entries.len(), "{}: {} verdicts", self.name, self.verdicts);
    }

    /// Writes at some sites, never a row that another one writes too; the last of each that did, by their rank.
    fn write_apart(&mut self) -> Vec<Option<Row>> {
        let row = |n: u8| Some(Row::from([("n".to_owned(), Some(n.to_string()))]));
        let mut rows: Vec<Option<Row>> = (0..5).map(row).chain([None]).collect();
        rows.retain(|row| *row != self.sites[0].row);
        rows.shuffle(&mut self.random);
        let mut last = BTreeMap::new();
        for row in rows.into_iter().take(self.random.random_range(2..=5)) {
            let rank = self.random.random_range(0..self.sites.len());
            self.commit(self.by_rank[rank], row.clone());
            last.insert(rank, row);
        }
        last.into_values().collect()
    }

    fn step(&mut self) {
        match self.random.random_range(0..10) {
            0..4 => {
                let site = self.random.random_range(0..self.sites.len());
                let row = self.any_row();
                self.sites[site].last_write = Some(row.clone());
                self.commit(site, row);
            }
            4..8 => self.deliver(),
            8 => {
                let patient = self.random.random_ratio(1, 4);
                self.answer();
                self.decide_case(patient);
            }
            // What the node had in memory is gone.
            _ => {
                self.answers.clear();
                self.asked = None;
            }
        }
    }

    fn any_row(&mut self) -> Option<Row> {
        let value = self.random.random_range(0..9).to_string();
        let row = Row::from([("n".to_owned(), Some(value)), ("u".to_owned(), Some(self.clock.to_string()))]);
        self.random.random_ratio(5, 6).then_some(row)
    }

    /// Whether the site's row is the last of this version's transaction.
    fn has_whole(&self, site: usize, version: Option<Version>) -> bool {
        let mut coming = self.queues.iter().filter(|((_, to), _)| *to == site).flat_map(|(_, queue)| queue);
        self.sites[site].newest == version && coming.all(|change| Some(change.version) != version)
    }

    /// An application's transaction that leaves this row, at times by way of others that nobody else writes.
    fn commit(&mut self, site: usize, row: Option<Row>) {
        let mut rows = Vec::new();
        while self.random.random_ratio(1, 4) {
            let n = self.random.random_range(0..9);
            let on_the_way = format!("{}, {site}, {}", self.clock, rows.len());
            rows.push(Some(Row::from([
                ("n".to_owned(), Some(n.to_string())),
                ("u".to_owned(), Some(on_the_way)),
            ])));
        }
        rows.push(row);
        self.write(site, rows);
    }

    /// The changes of a local transaction, stamped as the replicator does. They travel one by one, as with `consistency = "row"`.
    fn write(&mut self, site: usize, rows: Vec<Option<Row>>) {
        // Clocks that are apart, and that stand still at times.
        self.clock += self.random.random_range(0..3);
        let now = self.clock + 3 * site as u64;
        let base = self.sites[site].newest;
        let time = base.map_or(now, |base| now.max(base.time.0 + 1));
        let version = Version::new(Micros(time), id(site));
        for row in rows {
            let change = Change { version, base: self.sites[site].newest.replace(version), row };
            self.sites[site].row.clone_from(&change.row);
            for other in (0..self.sites.len()).filter(|other| *other != site) {
                self.queues.entry((site, other)).or_default().push_back(change.clone());
            }
        }
    }

    /// One change from one site to another.
    fn deliver(&mut self) {
        let waiting: Vec<(usize, usize)> =
            self.queues.iter().filter(|(_, queue)| !queue.is_empty()).map(|(link, _)| *link).collect();
        if waiting.is_empty() {
            return;
        }
        let link = waiting[self.random.random_range(0..waiting.len())];
        let Some(change) = self.queues.get_mut(&link).and_then(VecDeque::pop_front) else { return };
        let to = &mut self.sites[link.1];
        let decision =
            decide(ConflictRule::LastWriteWins, change.version, change.base, to.newest, Micros::ZERO);
        if let (Some(base), 0) = (made_upon(change.version, change.base, to.newest), link.1) {
            self.overwritten.extend(overwritten_by(change.version, base));
        }
        if let (Some(verdict), Some(local), 0) = (decision.conflict, to.newest, link.1) {
            let opened = opens(verdict, change.version, Some(local));
            let mut row = change.row.clone();
            if let Some(row) = row.as_mut().filter(|_| self.is_printed_otherwise) {
                row.insert(DIGITS.to_owned(), None);
            }
            self.entries.push(Entry {
                id: self.entries.len() as u64 + 1,
                scn: Scn::ZERO,
                age_us: 0,
                incoming: ConflictingRow { version: change.version, row },
                base: change.base,
                local: ConflictingRow { version: local, row: to.row.clone() },
                verdict,
                ruling: if opened { Ruling::Open } else { Ruling::None },
                stands_for: None,
            });
        }
        if decision.action == Action::Apply {
            (to.newest, to.row) = (Some(change.version), change.row);
        }
    }

    /// The webhook answers, or does not.
    fn answer(&mut self) {
        let Some(contest) = self.asked.take() else { return };
        let answer = match self.random.random_range(0..3) {
            0 => WebhookReply::Nothing,
            1 => WebhookReply::Winner(Winner::Standing),
            _ => WebhookReply::Winner(Winner::Challenger),
        };
        self.answers.insert(contest.entry, (contest.standing.version, answer));
    }

    fn decide_case(&mut self, patience_is_over: bool) {
        if patience_is_over {
            self.entries.iter_mut().for_each(|entry| entry.age_us = u64::MAX);
        }
        let case = ConflictCase {
            entries: self.entries.clone(),
            newest: self.sites[0].newest,
            last_verdict: self.last_verdict,
            verdicts: self.written_again.clone(),
            overwritten: self.overwritten.clone(),
            row: self.sites[0].row.clone(),
        };
        let hearing = decide_case(&case, &self.rule, &self.answers);
        let misses_base = match &hearing {
            CaseDecision::Resolution(ruled) => {
                ruled.closes.iter().any(|close| close.why == RulingReason::BaseMissing)
            }
            other => *other == CaseDecision::Wait,
        };
        let is_under_way = self.queues.iter().any(|((_, to), queue)| *to == 0 && !queue.is_empty());
        assert!(is_under_way || !misses_base, "{}: a change that has come is missed", self.name);
        match hearing {
            CaseDecision::Wait => {}
            CaseDecision::Ask(contest) => self.asked = Some(*contest),
            CaseDecision::Resolution(ruled) => self.rule(&ruled),
        }
    }

    fn rule(&mut self, ruled: &Resolution) {
        if let Some(written) = ruled.write {
            let entry = &self.entries[written as usize - 1];
            let mut row = match entry.verdict {
                weft_core::transport::filter::verdict::Verdict::IncomingWon => entry.local.row.clone(),
                _ => entry.incoming.row.clone(),
            };
            if let Some(row) = &mut row {
                row.remove(DIGITS);
            }
            // A row that is the same leaves no event, and so no version.
            if row != self.sites[0].row {
                self.write(0, vec![row]);
                self.last_verdict = self.sites[0].newest;
                let change = ruled.closes.iter().find_map(|close| close.stands_for);
                self.written_again.extend(self.last_verdict.zip(change));
            }
            self.verdicts += 1;
        }
        for close in &ruled.closes {
            let (before, later) = self.entries.split_at(close.entry as usize);
            let own = &before[before.len() - 1];
            // One that lost stands for its site's earlier ones.
            let is_in_line = |entry: &&Entry| {
                entry.id == own.id
                    || own.incoming.version < own.local.version
                        && entry.incoming.version.origin == own.incoming.version.origin
            };
            let is_base = |other: &&Entry| {
                before.iter().filter(is_in_line).any(|entry| entry.base == Some(other.incoming.version))
            };
            let is_due = self.closed.insert((close.entry, later.iter().filter(is_base).count()));
            assert!(
                is_due,
                "{}: a conflict is closed once, and once more for each change of its base that comes later",
                self.name
            );
            let entry = &mut self.entries[close.entry as usize - 1];
            (entry.ruling, entry.stands_for) = (close.ruling, close.stands_for);
        }
        let open = self.entries.iter().filter(|entry| entry.ruling == Ruling::Open).count();
        assert_eq!(open * ruled.closes.len(), 0, "a hearing closes all that is open");
    }
}
