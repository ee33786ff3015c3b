//! A mesh of model sites, of which the first merges or decides conflicts. Links can fail, and clocks differ.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use weft_core::apply::applier::step::ConflictRecord;
use weft_core::capture::buffer::row_filter::RowFilter;
use weft_core::capture::buffer::select::{Selection, select_unless};
use weft_core::capture::ledger::LedgerView;
use weft_core::common::catalog::TableVersion;
use weft_core::common::instance::InstanceId;
use weft_core::common::tables::TableFilter;
use weft_core::common::time::Micros;
use weft_core::common::transaction::{Body, Part, RowStamp, Transaction};
use weft_core::common::version::Version;
use weft_core::transport::delivery::{Delivery, Unit};
use weft_core::transport::filter::resolver::PureRule;

use super::docket::PendingConflicts;
use super::site::{Site, WINDOW_US};
use super::table::{Event, FORMAT, Row, TABLE};

/// A link from one site to another.
pub type Line = (usize, usize);

/// A transaction of an application.
#[derive(Debug)]
pub struct Written {
    pub site: usize,
    /// Its place among the frames of its site; and how many of each site had come there, itself included.
    pub frame: usize,
    pub seen: Vec<usize>,
    pub version: Version,
    pub events: Vec<Event>,
}

pub struct World {
    pub sites: Vec<Site>,
    pub first: Vec<Row>,
    now_ms: u64,
    pub skew_s: Vec<u64>,
    /// Frames that each line has brought.
    taken: BTreeMap<Line, usize>,
    pub cut: BTreeSet<Line>,
    /// A transaction of more rows is large.
    pub part_rows: usize,
    /// What applications did.
    pub written: Vec<Written>,
}

impl World {
    pub fn new(sites: usize, first: &[Row]) -> World {
        World::of(&TABLE.version, sites, first)
    }

    pub fn of(table: &Arc<TableVersion>, sites: usize, first: &[Row]) -> World {
        World::with_ids(table, &Vec::from_iter(1..=sites as u32), first)
    }

    /// The ids of the sites order their versions of one time.
    pub fn with_ids(table: &Arc<TableVersion>, ids: &[u32], first: &[Row]) -> World {
        let sites = ids.len();
        let lines = (0..sites).flat_map(|from| (0..sites).map(move |to| (from, to)));
        let mut world = World {
            sites: (0..sites).map(|site| Site::new(InstanceId(ids[site]), site == 0, table, first)).collect(),
            first: first.to_vec(),
            now_ms: 1_700_000_000_000,
            skew_s: vec![0; sites],
            taken: lines.filter(|(from, to)| from != to).map(|line| (line, 0)).collect(),
            cut: BTreeSet::new(),
            part_rows: usize::MAX,
            written: Vec::new(),
        };
        world.beat();
        world.drain();
        world
    }

    pub fn lines(&self) -> Vec<Line> {
        self.taken.keys().copied().collect()
    }

    pub fn pass_ms(&mut self, time: u64) {
        self.now_ms += time;
    }

    /// As coarse as MariaDB's.
    fn clock(&self, site: usize) -> Micros {
        Micros::from_secs(self.now_ms / 1_000 + self.skew_s[site])
    }

    pub fn row(&self, site: usize, id: i64) -> Option<Row> {
        self.sites[site].stored.rows.get(&id).copied()
    }

    /// The conflict log of the site that merges.
    pub fn conflicts(&self) -> &[ConflictRecord] {
        &self.sites[0].stored.conflicts
    }

    /// A transaction of an application.
    pub fn write(&mut self, site: usize, events: &[Event]) {
        let (clock, frames) = (self.clock(site), self.sites[site].frames.len());
        events.iter().for_each(|event| self.sites[site].stored.put(*event));
        let version = self.sites[site].commit(clock);
        tell(|| format!("{site} writes {events:?} at {}", version.time.0));
        let seen =
            (0..self.sites.len()).map(|from| self.taken.get(&(from, site)).copied().unwrap_or(frames + 1));
        self.written.push(Written {
            site,
            frame: frames,
            seen: seen.collect(),
            version,
            events: events.to_vec(),
        });
    }

    /// The next frames of a line arrive, as one batch where none is large.
    pub fn take(&mut self, line @ (from, to): Line, count: usize) {
        if self.cut.contains(&line) {
            return;
        }
        let all = TableFilter::new(["shop.*"]);
        let others = self.sites.iter().filter(|site| site.id != self.sites[from].id);
        let direct = others.map(|site| (site.id, all.clone())).collect();
        let filter = RowFilter { tables: all, target: self.sites[to].id, direct };
        let frames = &self.sites[from].frames[self.taken[&line]..];
        let frames = &frames[..count.min(frames.len())];
        self.taken.insert(line, self.taken[&line] + frames.len());
        let table = &self.sites[from].stored.table;
        let mut units: Vec<Unit> = Vec::new();
        for frame in frames {
            let sequence = units.last().map_or(0, |unit| unit.sequence + 1);
            units.extend(
                parts(frame, &filter, self.part_rows).into_iter().map(|part| unit(part, table, sequence)),
            );
        }
        for units in units.chunk_by(|a, b| a.sequence == b.sequence || a.part().or(b.part()).is_none()) {
            let (source, clock) = (self.sites[from].id, self.clock(to));
            let count = units.len();
            self.sites[to].stored.kept.at_source = self.sites[from].stored.kept.here;
            self.sites[to].apply(source, units.to_vec(), clock);
            let Site { stored, ledger, .. } = &self.sites[to];
            let rows = || Vec::from_iter(stored.rows.values().map(|row| (row, ledger.newest(&row.key()))));
            tell(|| format!("  {count} from {from} to {to}: {:?}", rows()));
        }
    }

    pub fn docket(&mut self) -> &mut PendingConflicts {
        self.sites[0].stored.docket.as_mut().expect("the first site decides by a rule")
    }

    /// Makes the first site resolve the conflicts of the row with this key.
    pub fn decide_case(&mut self, rule: &PureRule, of: Row) {
        let clock = self.clock(0);
        self.sites[0].decide_case(rule, of, clock);
    }

    /// Everything arrives that no cut holds back.
    pub fn drain(&mut self) {
        for _ in 0..1_000 {
            let waits =
                |line: &Line| !self.cut.contains(line) && self.taken[line] < self.sites[line.0].frames.len();
            let waiting: Vec<Line> = self.lines().into_iter().filter(waits).collect();
            if waiting.is_empty() {
                return;
            }
            waiting.into_iter().for_each(|line| self.take(line, 1));
        }
        panic!("the sites answer each other for ever");
    }

    fn beat(&mut self) {
        for site in 0..self.sites.len() {
            let clock = self.clock(site);
            self.sites[site].heartbeat(clock);
        }
    }

    /// Much time passes, and ledgers forget what they may.
    pub fn age_s(&mut self, time: u64) {
        self.drain();
        tell(|| format!("{time} s pass, cut: {:?}", self.cut));
        self.pass_ms(1_000 * time);
        self.beat();
        self.drain();
        for site in 0..self.sites.len() {
            let inbound = self.taken.iter().filter(|((_, to), _)| *to == site);
            let passed =
                inbound.map(|((from, _), taken)| self.sites[*from].frames[taken - 1].header.commit_time);
            let passed = passed.fold(self.clock(site), Micros::min);
            self.sites[site].ledger.note_passed(passed, WINDOW_US);
            while self.sites[site].ledger.sweep().is_some() {}
        }
    }

    /// Restores all links and delivers everything. Returns the rows that all sites then have.
    pub fn end_equal(&mut self) -> Vec<Row> {
        self.cut.clear();
        self.drain();
        let rows = &self.sites[0].stored.rows;
        self.sites.iter().for_each(|site| assert_eq!(site.stored.rows, *rows, "the sites differ"));
        rows.values().copied().collect()
    }

    /// The same where rows are merged: only the first site has their conflicts.
    pub fn settle(&mut self) -> Vec<Row> {
        let rows = self.end_equal();
        let mut elsewhere = self.sites[1..].iter().flat_map(|site| &site.stored.conflicts);
        assert!(elsewhere.all(|one| one.verdict.as_str().ends_with("evicted")), "one site has them");
        rows
    }
}

/// A seed that is run alone tells its story.
pub fn tell(line: impl FnOnce() -> String) {
    if std::env::var_os("WEFT_SEED").is_some() {
        println!("{}", line());
    }
}

/// What the filter wants of a frame, in parts of so many rows at most.
pub fn parts(frame: &Transaction, filter: &RowFilter, rows_max: usize) -> Vec<Transaction> {
    let select = |rows: &[RowStamp]| match select_unless(frame, filter, |row| !rows.contains(row)) {
        Selection::All => Some(frame.clone()),
        Selection::Some(some) => Some(*some),
        Selection::None => None,
    };
    let mut parts: Vec<Transaction> =
        frame.rows().iter().flat_map(|rows| rows.rows.chunks(rows_max)).filter_map(select).collect();
    let count = parts.len() as u32;
    for (part, index) in parts.iter_mut().zip(0..).filter(|_| count > 1) {
        if let Body::Rows(rows) = &mut part.header.body {
            rows.part = Some(Part { index, last: index + 1 == count });
        }
    }
    parts
}

pub fn unit(transaction: Transaction, table: &Arc<TableVersion>, sequence: u64) -> Unit {
    let (scn, rows) = (transaction.header.scn, transaction.rows().map_or(0, |rows| rows.rows.len() as u32));
    let (tables, format) = ([table.clone()].into(), FORMAT.canonical().into());
    Unit::new(
        Arc::new(Delivery { transaction, tables, format, refused: None, merged: false }),
        0..rows,
        scn,
        sequence,
    )
}
