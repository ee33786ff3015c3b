//! Keys over a prefix, and keys in a collation that only the server knows.
//!
//! The sites of a mesh write rows that clash in such keys, and a one-way target follows the first site. In the end all
//! have the same rows. Each row is as its newest write left it, and is missing only if it clashed with a newer row.

mod site;
mod table;

use std::collections::BTreeMap;
use std::rc::Rc;

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{Rng, SeedableRng};
use weft_core::capture::buffer::row_filter::RowFilter;
use weft_core::common::instance::InstanceId;
use weft_core::common::tables::TableFilter;
use weft_core::common::time::Micros;
use weft_core::common::version::Version;
use weft_core::transport::channel::groups::join;
use weft_core::transport::delivery::Unit;
use weft_core::transport::filter::decide::ConflictRule;

use crate::mesh::world::{Line, parts, tell, unit};
use site::TextSite;
use table::{KEY_KINDS, KeyKind, TextRow, TextTable};

/// What a transaction of an application left of one row.
struct RowWritten {
    version: Version,
    identity: String,
    row: Option<TextRow>,
}

struct KeyStory {
    random: StdRng,
    table: Rc<TextTable>,
    /// The last one is the one-way target.
    sites: Vec<TextSite>,
    /// Frames that each line has brought.
    taken: BTreeMap<Line, usize>,
    /// A transaction of more rows is large.
    part_rows: usize,
    now: Micros,
    counter: i64,
    written: Vec<RowWritten>,
}

impl KeyStory {
    fn new(seed: u64, writers: usize, kinds: [KeyKind; 2]) -> KeyStory {
        let (table, now) = (Rc::new(TextTable::new(kinds)), Micros::from_secs(1_700_000_000));
        let site = |at: usize| {
            let rule = if at < writers { ConflictRule::LastWriteWins } else { ConflictRule::None };
            TextSite::new(InstanceId(at as u32 + 1), rule, table.clone(), now)
        };
        let sites = (0..=writers).map(site).collect();
        let mesh = (0..writers).flat_map(|from| (0..writers).map(move |to| (from, to)));
        let lines = mesh.filter(|(from, to)| from != to).chain([(0, writers)]);
        let mut random = StdRng::seed_from_u64(seed);
        let part_rows = if random.random_ratio(1, 3) { 2 } else { usize::MAX };
        let taken = lines.map(|line| (line, 0)).collect();
        KeyStory { random, table, sites, taken, part_rows, now, counter: 0, written: Vec::new() }
    }

    fn writers(&self) -> usize {
        self.sites.len() - 1
    }

    /// One of few texts, which differ in case, within the prefix, or after it.
    fn text(&mut self) -> String {
        let start = ["ax", "Ax", "bx", "BX", "cx", "cX", "dx", "Dx"].choose(&mut self.random).expect("some");
        format!("{start}{}", if self.random.random() { "" } else { "1" })
    }

    fn write(&mut self, site: usize) {
        let mut left: BTreeMap<String, Option<TextRow>> = BTreeMap::new();
        for _ in 0..self.random.random_range(1..5) {
            let at = self.random.random_range(0..5_usize);
            let before = self.sites[site].stored.rows.get(at).cloned();
            self.counter += 1;
            let mut row = TextRow { texts: [self.text(), self.text()], n: self.counter };
            for (text, old) in row.texts.iter_mut().zip(before.iter().flat_map(|before| &before.texts)) {
                if self.random.random() {
                    text.clone_from(old);
                }
            }
            let after = (before.is_none() || self.random.random_ratio(2, 3)).then_some(row);
            if self.sites[site].stored.put(before.is_some().then_some(at), after.clone()) {
                left.extend(before.map(|row| (self.table.identity(&row), None)));
                left.extend(after.map(|row| (self.table.identity(&row), Some(row))));
            }
        }
        if !left.is_empty() {
            let version = self.sites[site].commit(self.now);
            tell(|| format!("{site} writes {left:?} at {}", version.time.0));
            self.written.extend(left.into_iter().map(|(identity, row)| RowWritten {
                version,
                identity,
                row,
            }));
        }
        self.now = self.now.plus(1_000_000 * self.random.random_range(0..2_u64));
    }

    /// The next frames of a line arrive. Transactions that the scheduler does not keep in order pass each other.
    fn take(&mut self, line @ (from, to): Line) {
        let all = TableFilter::new(["shop.*"]);
        let mesh = &self.sites[..if to < self.writers() { self.writers() } else { 0 }];
        let others = mesh.iter().filter(|site| site.id != self.sites[from].id);
        let direct = others.map(|site| (site.id, all.clone())).collect();
        let filter = RowFilter { tables: all, target: self.sites[to].id, direct };
        let count = *[1, 1, 3, 20].choose(&mut self.random).expect("some");
        let frames = self.sites[from].frames[self.taken[&line]..].iter().take(count);
        self.taken.insert(line, self.taken[&line] + frames.len());
        let mut units: Vec<Unit> = Vec::new();
        for (frame, sequence) in frames.zip(0..) {
            let parts = parts(frame, &filter, self.part_rows);
            units.extend(parts.into_iter().map(|part| unit(part, &self.table.version, sequence)));
        }
        let source = self.sites[from].id;
        for units in units.chunk_by(|a, b| a.sequence == b.sequence || a.part().or(b.part()).is_none()) {
            let mut groups =
                if units[0].part().is_some() { vec![units.to_vec()] } else { join(units.to_vec()) };
            groups.shuffle(&mut self.random);
            groups.into_iter().for_each(|group| self.sites[to].apply(source, group, self.now));
            tell(|| format!("  {} from {from} to {to}: {:?}", units.len(), self.sites[to].stored.rows));
        }
    }

    /// A line that has frames to bring, unless it leads to the site that is `away`.
    fn waiting_line(&mut self, away: Option<usize>) -> Option<Line> {
        let waits = |line: &Line| Some(line.1) != away && self.taken[line] < self.sites[line.0].frames.len();
        let waiting: Vec<Line> = self.taken.keys().copied().filter(waits).collect();
        waiting.choose(&mut self.random).copied()
    }

    fn play(&mut self) {
        let writers = self.writers();
        let away = self.random.random_ratio(1, 2).then_some(writers - 1);
        for _ in 0..60 {
            match self.waiting_line(away).filter(|_| self.random.random_ratio(2, 3)) {
                Some(line) => self.take(line),
                None => {
                    let site = self.random.random_range(0..writers);
                    self.write(site);
                }
            }
        }
        for _ in 0..10_000 {
            let Some(line) = self.waiting_line(None) else { return };
            self.take(line);
        }
        panic!("the sites answer each other for ever");
    }

    /// Returns how many rows are missing because they were evicted.
    fn check(&self) -> usize {
        let rows = &self.sites[0].stored.rows;
        self.sites.iter().for_each(|site| assert_eq!(&site.stored.rows, rows, "at {:?}", site.id));
        let mut by_age = Vec::from_iter(&self.written);
        by_age.sort_by_key(|write| write.version);
        let newest: BTreeMap<&str, &RowWritten> =
            by_age.into_iter().map(|write| (write.identity.as_str(), write)).collect();
        for row in rows {
            assert_eq!(
                newest[self.table.identity(row).as_str()].row.as_ref(),
                Some(row),
                "it is not the newest"
            );
        }
        let mut evicted = 0;
        for write in newest.values() {
            let Some(lost) = write.row.as_ref().filter(|row| !rows.contains(row)) else { continue };
            let beats_it = |other: &RowWritten| {
                other.version >= write.version
                    && other.identity != write.identity
                    && other.row.as_ref().is_some_and(|row| self.table.clash(row, lost))
            };
            assert!(self.written.iter().any(beats_it), "{lost:?} is gone, but it met no newer row");
            evicted += 1;
        }
        evicted
    }
}

#[test]
fn rows_that_clash_in_any_kind_of_key_leave_the_newer_one_at_all_sites() {
    let (seeds, mut splits) = (crate::seeds_of(60), 0);
    for kinds in KEY_KINDS.into_iter().flat_map(|primary| KEY_KINDS.map(|unique| [primary, unique])) {
        let mut evicted = 0;
        for (seed, writers) in seeds.iter().flat_map(|seed| [(*seed, 2), (*seed, 3)]) {
            let told = std::panic::catch_unwind(|| {
                let mut story = KeyStory::new(seed, writers, kinds);
                story.play();
                (story.check(), story.sites.iter().map(|site| site.splits).sum::<usize>())
            });
            let Ok(counts) = told else { panic!("WEFT_SEED={seed}, {writers} sites, {kinds:?}") };
            (evicted, splits) = (evicted + counts.0, splits + counts.1);
        }
        assert!(seeds.len() == 1 || evicted > seeds.len() / 4, "only {evicted} evictions with {kinds:?}");
    }
    assert!(
        seeds.len() == 1 || splits > 0,
        "no two rows of a batch clashed where only the server could tell"
    );
}
