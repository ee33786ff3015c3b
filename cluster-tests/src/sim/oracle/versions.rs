//! Checks row versions. The versions of a key must only increase, each must be assigned once at its origin,
//! and every site must end with the greatest.

use std::collections::{BTreeMap, BTreeSet};

use weft_core::common::instance::InstanceId;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::Scn;
use weft_core::common::transaction::{RowKind, RowStamp, Transaction};
use weft_core::common::version::Version;

use super::lost_writes::RecordOracle;
use super::{Failure, Violation};
use crate::sim::coverage::{Situation, saw, saw_if};
use crate::sim::database::{Database, LoggedTransaction};
use crate::sim::ports::copy::first_rows;
use crate::sim::row::{self, LINKED, ModelRowId, Row, TableId};
use crate::sim::setup::{Scene, Setup};
use crate::sim::time::{BEGINNING, is_ahead};
use crate::sim::topology::ModelInstanceId;

/// A batch is decided and committed within so many heartbeats of its target.
const BATCH_HEARTBEATS: u32 = 10;

/// Looks at all that is captured of one group of instances.
#[derive(Debug, Default)]
pub struct VersionOracle {
    /// The first site merges.
    merges: bool,
    /// Servers change rows without logging that, so the versions do not say what a row is.
    is_linked: bool,
    /// Whether capture may resume after the server or the ledger has lost captured changes.
    may_resync: bool,
    /// What each key stands for.
    places: BTreeMap<KeyHash, ModelRowId>,
    /// The newest version of each key in each site's binlog, and where it was.
    newest: BTreeMap<(usize, ModelRowId), (Version, Scn)>,
    /// The same with keys that rows moved from, and those that got a version without an event.
    known: BTreeMap<(usize, ModelRowId), Version>,
    /// Versions that local changes were given.
    minted: BTreeSet<(ModelRowId, Version)>,
    /// Those that were given by a clock that was ahead, and by changes of what it had written.
    ahead: BTreeSet<(ModelRowId, Version)>,
    /// Sites whose clock was ahead, with how many heartbeats were right since.
    ahead_sites: BTreeMap<usize, u32>,
    /// Where the greatest version of each key puts it.
    expected: BTreeMap<ModelRowId, (Version, Option<Row>)>,
    records: RecordOracle,
}

impl VersionOracle {
    pub fn new(setup: &Setup) -> VersionOracle {
        let ids = setup.ids * setup.eras * setup.shape.sites() as u16;
        let places =
            (0..LINKED.end).flat_map(|table| (1..=ids).map(move |id| (row::key(table, id), (table, id))));
        let first = (setup.scene == Scene::Copy).then(|| first_rows(setup).changes()).into_iter().flatten();
        let expected = first.map(|(place, row)| (place, (Version::copied(InstanceId(0)), row))).collect();
        let may_resync = setup.scene == Scene::Gap;
        VersionOracle {
            expected,
            may_resync,
            merges: setup.merges,
            is_linked: setup.is_linked(),
            places: places.collect(),
            ..VersionOracle::default()
        }
    }

    /// For the journal: `kind table.id time@origin` of each row.
    pub fn brief(&self, frames: &[Transaction]) -> String {
        let row = |row: &RowStamp| {
            let Some((table, id)) = self.places.get(&row.key) else { return "request".to_owned() };
            let version = row.version;
            format!("{:?} {table}.{id} {}@{}", row.kind, version.time.since(BEGINNING), version.origin.0)
        };
        let rows = frames.iter().filter_map(Transaction::rows).flat_map(|rows| &rows.rows);
        rows.map(row).collect::<Vec<_>>().join(", ")
    }

    /// A transaction of an instance's binlog was captured for the first time.
    ///
    /// # Errors
    /// What does not hold.
    pub fn captured(
        &mut self,
        at: ModelInstanceId,
        logged: &LoggedTransaction,
        frames: &[Transaction],
    ) -> Result<(), Failure> {
        if logged.is_heartbeat() {
            if is_ahead(logged.time) {
                self.ahead_sites.insert(at.site, 0);
            } else if let Some(right) = self.ahead_sites.get_mut(&at.site) {
                *right += 1;
            }
        }
        saw_if(frames.len() > 1, Situation::LargeTransaction);
        if self.is_linked {
            return self.check_rise(at.site, logged, frames);
        }
        self.check_bases(at, frames)?;
        let changes = logged.changes();
        let rows = frames.iter().filter_map(Transaction::rows).flat_map(|rows| &rows.rows);
        for row in rows.filter(|_| !logged.foreign) {
            for place in row.keys().map(|key| self.places[&key]) {
                self.records.written(place, row.version, self.known.get(&(at.site, place)).copied());
                if let Some((_, None)) = changes.iter().rfind(|(changed, _)| *changed == place) {
                    self.records.absent(place, row.version);
                }
            }
        }
        for frame in frames {
            let Some(rows) = frame.rows() else { continue };
            self.check_clock(at.site, logged, frame, frames)?;
            // The others are of columns.
            let of_rows: Vec<_> =
                rows.silent.iter().filter(|silent| self.places.contains_key(&silent.key)).collect();
            for silent in of_rows.iter().filter(|silent| silent.version.removed) {
                self.expect(self.places[&silent.key], silent.version, None);
            }
            let stamped = rows.rows.iter().flat_map(|row| row.keys().map(|key| (key, row.version)));
            for (key, version) in stamped.chain(of_rows.iter().map(|silent| (silent.key, silent.version))) {
                let known = self.known.entry((at.site, self.places[&key])).or_insert(version);
                *known = version.max(*known);
                if version.removed {
                    self.records.absent(self.places[&key], version);
                }
            }
            for row in &rows.rows {
                let place = self.places[&row.key];
                let has_event = changes.iter().any(|(changed, _)| *changed == place);
                saw_if(
                    row.base.is_none() && self.newest.contains_key(&(at.site, place)),
                    Situation::ForgottenKeyChanged,
                );
                saw_if(row.kind != RowKind::Evict && !has_event, Situation::Carried);
                self.row(at, logged, frame, row, has_event)?;
            }
        }
        Ok(())
    }

    /// Of linked tables: no transaction leaves a row with a lower version than it had.
    fn check_rise(
        &mut self,
        site: usize,
        logged: &LoggedTransaction,
        frames: &[Transaction],
    ) -> Result<(), Failure> {
        let rows = frames.iter().filter_map(Transaction::rows).flat_map(|rows| &rows.rows);
        let mut last: BTreeMap<ModelRowId, Version> = BTreeMap::new();
        for (place, version) in rows.filter_map(|row| Some((*self.places.get(&row.key)?, row.version))) {
            last.entry(place).and_modify(|last| *last = version.max(*last)).or_insert(version);
        }
        let changes = logged.changes();
        for (place, version) in last {
            let known = self.known.entry((site, place)).or_insert(version);
            if version < *known && changes.iter().any(|(changed, _)| *changed == place) {
                let what =
                    format!("site {site}: {place:?} fell from {known:?} to {version:?} at {:?}", logged.end);
                return Err(Failure::new(Violation::VersionFell, what));
            }
            *known = version.max(*known);
        }
        Ok(())
    }

    /// A row that is its own base is neither a repeat nor a conflict to whoever takes it. So the first of a key in a
    /// transaction is that only where the site had the version before, or gave it: to what it merged.
    fn check_bases(&self, at: ModelInstanceId, frames: &[Transaction]) -> Result<(), Failure> {
        let mut changed = BTreeSet::new();
        for row in frames.iter().filter_map(Transaction::rows).flat_map(|rows| &rows.rows) {
            let (place, version) = (self.places[&row.key], row.version);
            let is_new = self.known.get(&(at.site, place)) < Some(&version) && version.origin != at.id();
            if is_new && row.base == Some(version) && !changed.contains(&row.key) {
                let what = format!("site {}: {place:?} at {} has {version:?}", at.site, frames[0].header.scn);
                return Err(Failure::new(Violation::OwnBase, what));
            }
            changed.extend(row.keys());
        }
        Ok(())
    }

    /// A clock that was ahead counts for what it wrote, and once it is right, up to the next heartbeat.
    fn check_clock(
        &mut self,
        site: usize,
        logged: &LoggedTransaction,
        frame: &Transaction,
        whole: &[Transaction],
    ) -> Result<(), Failure> {
        let Some(rows) = frame.rows() else { return Ok(()) };
        // All local rows of a transaction have one time.
        let all = whole.iter().filter_map(Transaction::rows).flat_map(|rows| &rows.rows);
        let bases = all.flat_map(|row| [row.base, row.moved.as_ref().and_then(|moved| moved.base)]);
        let follows = bases.flatten().any(|base| is_ahead(base.time));
        let right = self.ahead_sites.get(&site);
        let was_ahead = is_ahead(logged.time) || right == Some(&0);
        // A batch that evicts may have been decided before.
        let evicts_since = right.is_some_and(|right| *right <= BATCH_HEARTBEATS);
        for row in rows.rows.iter().filter(|row| is_ahead(row.version.time)) {
            let of = |removed| (self.places[&row.key], Version { removed, ..row.version });
            let is_known = self.ahead.contains(&of(false)) || self.ahead.contains(&of(true));
            let is_explained = was_ahead || follows || is_known || (row.version.removed && evicts_since);
            if !is_explained {
                let what =
                    format!("site {site}: {:?} at {} is {:?}", of(false).0, frame.header.scn, row.version);
                return Err(Failure::new(Violation::FromTheFuture, what));
            }
            self.ahead.insert(of(row.version.removed));
            self.ahead.extend(row.old_key().map(|old| (self.places[&old], row.version)));
        }
        Ok(())
    }

    fn row(
        &mut self,
        at: ModelInstanceId,
        logged: &LoggedTransaction,
        frame: &Transaction,
        row: &RowStamp,
        has_event: bool,
    ) -> Result<(), Failure> {
        let site = at.site;
        let (place, scn) = (self.places[&row.key], frame.header.scn.transaction());
        if self.may_resync && self.newest.get(&(site, place)).is_some_and(|(_, at)| at.epoch < scn.epoch) {
            self.newest.remove(&(site, place));
        }
        let newest = self.newest.entry((site, place)).or_insert((row.version, scn));
        let equal_is_fine = newest.1 == scn;
        // Two evictions of a row that is not there lock each other not out: they leave the row where
        // it is, and the greater version counts.
        if has_event && (row.version < newest.0 || (row.version == newest.0 && !equal_is_fine)) {
            let (before, at) = newest;
            let what = format!(
                "site {site}: {place:?} fell from {before:?} (at {at}) to {:?} at {scn}",
                row.version
            );
            return Err(Failure::new(Violation::VersionFell, what));
        }
        if row.version >= newest.0 {
            *newest = (row.version, scn);
        }
        if row.version.removed {
            saw(Situation::Evicted);
            self.expect(place, row.version, None);
            return Ok(());
        }
        let is_merged = self.merges && site == 0 && logged.foreign && row.version.origin == at.id();
        saw_if(is_merged, if has_event { Situation::Merged } else { Situation::SaidAgain });
        if logged.foreign && !is_merged {
            let known = self.minted.contains(&(place, row.version));
            let what =
                || format!("site {site} took the foreign row {place:?} at {scn} for a change of its own");
            return match known {
                true => Ok(()),
                false => Err(Failure::new(Violation::ForeignTakenForLocal, what())),
            };
        }
        if row.version.origin != at.id() {
            let what = format!("site {site}: the local change of {place:?} at {scn} is {:?}", row.version);
            return Err(Failure::new(Violation::ForeignTakenForLocal, what));
        }
        saw_if(row.version.time != logged.written(), Situation::StampRaised);
        let after = (row.after.len > 0).then(|| Row::read(frame.bytes(row.after)).1);
        self.minted.insert((place, row.version));
        self.expect(place, row.version, after);
        if let Some(old) = row.old_key().map(|old| self.places[&old]) {
            self.minted.insert((old, row.version));
            self.expect(old, row.version, None);
        }
        Ok(())
    }

    /// Of one transaction's changes of a key the last one counts.
    fn expect(&mut self, place: ModelRowId, version: Version, row: Option<Row>) {
        let entry = self.expected.entry(place).or_insert((version, row));
        if version >= entry.0 {
            *entry = (version, row);
        }
    }

    /// Everything is quiet: the site knows the greatest version of every key. One that has the right row under an
    /// older version would decide the next conflict wrongly.
    ///
    /// # Errors
    /// It does not.
    pub fn knows_all(&self, site: usize) -> Result<(), Failure> {
        for (place, (greatest, _)) in &self.expected {
            let known = self.known.get(&(site, *place));
            if known != Some(greatest).filter(|greatest| !greatest.is_copied()) {
                return Err(Failure::new(
                    Violation::Lost,
                    format!("site {site} knows {place:?} as {known:?}, not {greatest:?}"),
                ));
            }
        }
        Ok(())
    }

    /// Everything is quiet: each write that lost is recorded at one of these.
    ///
    /// # Errors
    /// One is not.
    pub fn losses_are_on_record(&self, databases: &[&Database]) -> Result<(), Failure> {
        self.records.settled(databases, |place| self.expected.get(&place).map(|(greatest, _)| *greatest))
    }

    /// As [`VersionOracle::settled`], for one key.
    ///
    /// # Errors
    /// A site has something else there.
    pub fn settled_at(&self, databases: &[(usize, &Database)], place: ModelRowId) -> Result<(), Failure> {
        let expected = self.expected.get(&place).and_then(|(_, row)| *row);
        for (site, database) in databases {
            let held = database.tables[usize::from(place.0)].get(&place.1).copied();
            if held != expected {
                let what =
                    format!("site {site} has {held:?} at {place:?}, the greatest version {expected:?}");
                return Err(Failure::new(Violation::Lost, what));
            }
        }
        Ok(())
    }

    /// Everything is quiet: all sites hold the same rows, and each key is where its greatest version
    /// put it.
    ///
    /// # Errors
    /// What does not hold.
    pub fn settled(&self, databases: &[(usize, &Database)]) -> Result<(), Failure> {
        let Some((first_site, first)) = databases.first().map(|(site, database)| (*site, database.rows()))
        else {
            return Ok(());
        };
        for (site, database) in databases {
            let rows = database.rows();
            if rows != first {
                let what = differences(&format!("site {first_site}"), &first, &format!("site {site}"), &rows);
                return Err(Failure::new(Violation::SitesDiffer, what));
            }
        }
        let rows = self.expected.iter();
        let expected: Vec<_> =
            rows.filter_map(|((table, _), (_, row))| row.map(|row| (*table, row))).collect();
        if first != expected && !self.is_linked {
            let what = differences("every site", &first, "the greatest versions", &expected);
            return Err(Failure::new(Violation::Lost, what));
        }
        Ok(())
    }
}

fn differences(a: &str, left: &[(TableId, Row)], b: &str, right: &[(TableId, Row)]) -> String {
    type Rows = [(TableId, Row)];
    let only = |these: &Rows, those: &Rows| {
        these.iter().filter(|row| !those.contains(row)).copied().collect::<Vec<_>>()
    };
    format!("{a} alone has {:?}, {b} alone has {:?}", only(left, right), only(right, left))
}
