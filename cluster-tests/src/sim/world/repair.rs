//! Damages the rows of one site without logging that, and has them repaired while applications write and faults occur.
//!
//! Applications leave three of the damaged rows alone. Only the repair can change those, so they must end exactly as they
//! were. For all other rows, the sites must become equal, and have what the greatest version says.

use rand::Rng;
use rand::seq::SliceRandom;
use weft_core::apply::applier::step::Isolation;

use super::faults::Faults;
use super::{LOOK_EVERY_MS, RunEnd, World};
use crate::sim::database::{Database, SessionId, StatementFailure};
use crate::sim::oracle::{Failure, Violation};
use crate::sim::row::{Row, TABLES, TableId, WITH_UNIQUE};
use crate::sim::time::now_ms;

/// How long applications write, and faults occur, during the repair.
const LOAD_MS: u64 = 6_000;
/// The longest backlog is applied within this time.
const REPAIR_MAX_MS: u64 = 1_000_000;
/// Binlog times have whole seconds, so rows that are written this far apart get different versions.
const APART_MS: u64 = 1_100;
/// Applications use only smaller unique values.
const QUIET_UNIQUE: u16 = 1_000;

/// Sets the row with this id, or deletes it.
type RowEdit = (TableId, u16, Option<Row>);

impl World {
    /// The sites are equal and at rest when it is called. The first site keeps the correct rows.
    pub(super) fn damage_and_repair(&mut self, faults: &mut Faults) -> Result<RunEnd, Failure> {
        let quiet_rows = self.write_quiet_rows()?;
        let site = self.rng.random_range(1..self.sites.len());
        let damage = self.draw_damage(&quiet_rows);
        self.journal.note(format!("site {site} is damaged: {damage:?}"));
        self.edit(site, &damage, false)?;
        // A server that loses commits is rebuilt from its binlog, which does not have the damage.
        faults.spare_history();
        self.services
            .repaired
            .set(self.sites.iter().map(|site| site.instances[0].instance.clone()).collect());
        self.load_until(now_ms() + LOAD_MS, faults)?;
        if !self.await_clean_repair()? {
            return Ok(RunEnd::Stopped);
        }
        self.services.repaired.set(Vec::new());
        self.settle()?;
        self.check_repair(&quiet_rows).map(|()| RunEnd::Equal)
    }

    fn write_quiet_rows(&mut self) -> Result<Vec<Row>, Failure> {
        let (first_id, mut rows) = (self.setup.ids * self.setup.eras + 1, Vec::new());
        for number in 0..3 {
            self.values += 1;
            let row = Row { id: first_id + number, unique: QUIET_UNIQUE + number, value: self.values };
            self.edit(0, &[(WITH_UNIQUE, row.id, Some(row))], true)?;
            self.pass(APART_MS)?;
            rows.push(row);
        }
        self.settle().map(|_| rows)
    }

    /// The quiet rows exchange their unique values or vanish. Some rows of the applications are set or deleted.
    fn draw_damage(&mut self, quiet_rows: &[Row]) -> Vec<RowEdit> {
        let mut damage: Vec<RowEdit> = quiet_rows.iter().map(|row| (WITH_UNIQUE, row.id, None)).collect();
        let mut uniques: Vec<u16> = quiet_rows.iter().map(|row| row.unique).collect();
        uniques.shuffle(&mut self.rng);
        for (row, unique) in quiet_rows.iter().zip(uniques) {
            damage.push((WITH_UNIQUE, row.id, self.rng.random_bool(0.85).then_some(Row { unique, ..*row })));
        }
        for _ in 0..self.rng.random_range(1..12) {
            self.values += 1;
            let table = self.rng.random_range(0..TABLES);
            let id = self.rng.random_range(1..=self.setup.ids * self.setup.eras);
            let uniques = if table == WITH_UNIQUE { self.setup.unique_values * self.setup.eras } else { 0 };
            let row = Row { id, unique: self.rng.random_range(0..=uniques), value: self.values };
            damage.push((table, id, self.rng.random_bool(0.7).then_some(row)));
        }
        damage
    }

    /// Makes the edits in one transaction at the site's first instance. It waits for the locks of abandoned sessions.
    fn edit(&mut self, site: usize, edits: &[RowEdit], is_logged: bool) -> Result<(), Failure> {
        let instance = self.sites[site].instances[0].instance.clone();
        loop {
            let edited = {
                let (mut server, now) = (instance.server(), instance.now());
                let database = &mut server.database;
                let session = database.connect();
                let edited = database
                    .begin(session, Isolation::ReadCommitted, now)
                    .and_then(|()| edits.iter().try_for_each(|edit| apply(database, session, *edit)))
                    .and_then(|()| {
                        if is_logged {
                            database.commit(session, now)
                        } else {
                            database.commit_unlogged(session)
                        }
                    });
                database.disconnect(session);
                edited
            };
            if edited.is_ok() {
                return Ok(());
            }
            self.pass(LOOK_EVERY_MS)?;
        }
    }

    /// Waits for a repair that starts when no change is in flight, and leaves no difference. Returns false if
    /// replication has stopped for an operator instead.
    fn await_clean_repair(&mut self) -> Result<bool, Failure> {
        let (until_ms, mut rested_ms) = (now_ms() + REPAIR_MAX_MS, None);
        while rested_ms.is_none() || self.services.clean_repair_ms.get() < rested_ms {
            if self.waits_for_operator() {
                return Ok(false);
            } else if now_ms() > until_ms {
                return Err(Failure::new(Violation::NoEnd, "every repair fails, or leaves a difference"));
            } else if rested_ms.is_none() && self.places().all(|place| self.unsettled_at(place).is_none()) {
                rested_ms = Some(now_ms());
            }
            self.pass(LOOK_EVERY_MS)?;
        }
        Ok(true)
    }

    fn check_repair(&self, quiet_rows: &[Row]) -> Result<(), Failure> {
        for (group, versions) in self.versions.iter().enumerate() {
            let servers: Vec<_> =
                self.sites.iter().map(|site| site.instances[group].instance.server()).collect();
            let databases: Vec<(usize, &Database)> =
                servers.iter().map(|server| &server.database).enumerate().collect();
            for (site, database) in databases.iter().filter(|_| group == 0) {
                let rows = &database.tables[usize::from(WITH_UNIQUE)];
                if let Some(row) = quiet_rows.iter().find(|row| rows.get(&row.id) != Some(*row)) {
                    let what = format!("site {site} has {:?} instead of {row:?}", rows.get(&row.id));
                    return Err(Failure::new(Violation::WronglyRepaired, what));
                }
            }
            versions.settled(&databases)?;
        }
        Ok(())
    }
}

/// An edit that would duplicate a unique value is left out.
fn apply(
    database: &mut Database,
    session: SessionId,
    (table, id, row): RowEdit,
) -> Result<(), StatementFailure> {
    let applied = match (database.lock_by_id(session, table, id)?, row) {
        (None, None) => Ok(()),
        (None, Some(row)) => database.insert(session, table, row),
        (Some(_), Some(row)) => database.update(session, table, id, row),
        (Some(_), None) => database.delete(session, table, id),
    };
    if applied == Err(StatementFailure::Duplicate) { Ok(()) } else { applied }
}
