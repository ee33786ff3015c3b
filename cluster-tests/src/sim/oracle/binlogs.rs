//! Checks the binlogs of the model databases. No change may be applied twice or return to its origin, and
//! transactions must arrive whole and in order.

use std::collections::{BTreeMap, BTreeSet};

use weft_core::transport::delivery::Consistency;

use super::{Failure, Violation};
use crate::sim::database::{BinlogEvent, Database, LoggedTransaction};
use crate::sim::instance::Instance;
use crate::sim::row::{ModelRowId, REPEATABLE_VALUES_FROM, Row};
use crate::sim::setup::Setup;
use crate::sim::time::now_ms;

/// Looks at one instance's binlog as it grows.
#[derive(Default)]
pub struct BinlogOracle {
    /// Transactions that were looked at.
    seen: usize,
    /// The transaction that has each value.
    values: BTreeMap<u64, usize>,
    /// When it last grew by more than a heartbeat, and when by rows.
    pub written_ms: u64,
    pub changed_ms: u64,
}

impl BinlogOracle {
    /// The server has its first `kept` transactions left: the others may come again.
    pub fn loses(&mut self, kept: usize) {
        self.seen = self.seen.min(kept);
        self.values.retain(|_, at| *at < kept);
    }

    /// Gives what was logged since.
    ///
    /// # Errors
    /// A change came twice, or came back, or was decided by the ledger of another server.
    pub fn look(&mut self, setup: &Setup, instance: &Instance) -> Result<Vec<String>, Failure> {
        let (name, server) = (&instance.name, instance.server());
        if let Some(other) = server.decided_by {
            return Err(Failure::new(
                Violation::StaleLedger,
                format!("{name} was written by a ledger of server {other}"),
            ));
        }
        let (binlog, mut news) = (&server.database.binlog, Vec::new());
        let seen = std::mem::replace(&mut self.seen, binlog.len());
        for (logged, at) in binlog[seen..].iter().zip(seen..).filter(|(logged, _)| !logged.is_heartbeat()) {
            for value in values(logged).filter(|_| !setup.may_repeat_values()) {
                if let Some(first) = self.values.insert(value, at) {
                    let how = if binlog[first].foreign { "twice" } else { "back" };
                    return Err(Failure::new(Violation::Repeated, format!("{value} came {how} to {name}")));
                }
            }
            let rows: Vec<String> = logged.changes().into_iter().map(brief).collect();
            self.written_ms = now_ms();
            if !rows.is_empty() {
                self.changed_ms = now_ms();
            }
            let (kind, end) = (if logged.foreign { "applied" } else { "wrote" }, logged.end);
            news.push(format!("{name} {kind} at {}:{} {}", end.log_index, end.log_pos, rows.join(" ")));
        }
        Ok(news)
    }
}

/// `table.id=value/unique`.
fn brief(((table, id), row): (ModelRowId, Option<Row>)) -> String {
    match row {
        Some(row) => format!("{table}.{id}={}/{}", row.value, row.unique),
        None => format!("{table}.{id}=none"),
    }
}

/// What rows were set to, where no other change sets the same.
fn values(logged: &LoggedTransaction) -> impl Iterator<Item = u64> {
    logged
        .changes()
        .into_iter()
        .filter_map(|(_, row)| Some(row?.value))
        .filter(|value| *value < REPEATABLE_VALUES_FROM)
}

/// Everything is quiet. Where no change can lose a conflict, the binlogs of these sites show each other's.
///
/// # Errors
/// What does not hold.
pub fn settled(setup: &Setup, databases: &[(usize, &Database)]) -> Result<(), Failure> {
    match databases {
        // Targets log rows that their sources have not.
        _ if setup.is_linked() => Ok(()),
        [(_, source), (_, target)] if setup.is_one_way() => one_way(setup, source, target),
        _ if setup.merges && databases.len() == setup.shape.sites() => sums(databases),
        _ if setup.apart => databases.iter().try_for_each(|(site, _)| whole(setup, databases, *site)),
        _ => Ok(()),
    }
}

/// The values of the plain table are all that applications added to them, each once.
fn sums(databases: &[(usize, &Database)]) -> Result<(), Failure> {
    let mut added: BTreeMap<u16, u64> = BTreeMap::new();
    let local = databases.iter().flat_map(|(_, database)| &database.binlog).filter(|logged| !logged.foreign);
    for event in local.flat_map(|logged| &logged.events) {
        if let BinlogEvent::Row { table: 0, before, after: Some(after) } = event {
            *added.entry(after.id).or_default() += after.value - before.map_or(0, |before| before.value);
        }
    }
    let held: BTreeMap<u16, u64> = databases[0].1.tables[0].values().map(|row| (row.id, row.value)).collect();
    match held == added {
        true => Ok(()),
        false => {
            Err(Failure::new(Violation::WrongSum, format!("the sums are {held:?}, and {added:?} was added")))
        }
    }
}

/// One way, without a rule: no change is lost, repeated or out of order at its key, and transactions
/// are whole.
fn one_way(setup: &Setup, source: &Database, target: &Database) -> Result<(), Failure> {
    let history = |database: &Database| {
        let mut history: BTreeMap<ModelRowId, Vec<Option<Row>>> = BTreeMap::new();
        for (place, row) in
            database.loaded.iter().chain(&database.binlog).flat_map(LoggedTransaction::changes)
        {
            history.entry(place).or_default().push(row);
        }
        history
    };
    let (at_source, at_target) = (history(source), history(target));
    for (place, rows) in &at_target {
        let mut there = at_source.get(place).map_or(&[][..], Vec::as_slice).iter();
        if let Some(row) = rows.iter().find(|row| !there.any(|source| source == *row)) {
            let what = format!("{place:?}: {row:?} was repeated or came out of order at the target");
            return Err(Failure::new(Violation::Repeated, what));
        }
    }
    // Batches of one unit fold nothing but what one transaction did to one key.
    if setup.batch_rows == 1 {
        for logged in &source.binlog {
            let last: BTreeMap<ModelRowId, Option<Row>> = logged.changes().into_iter().collect();
            for (place, row) in last.iter().filter(|(_, row)| row.is_some()) {
                if !at_target.get(place).is_some_and(|rows| rows.contains(row)) {
                    let what = format!("{place:?}: {row:?} never came to the target");
                    return Err(Failure::new(Violation::Lost, what));
                }
            }
        }
    }
    whole(setup, &[(0, source), (1, target)], 0)
}

/// Every transaction of the site's own is in one transaction at each other site, as far as its rows
/// are there at all (what later transactions of the same batch overwrote is not).
fn whole(setup: &Setup, databases: &[(usize, &Database)], site: usize) -> Result<(), Failure> {
    // Holding one table splits transactions, unless their order must be kept.
    if setup.consistency == Consistency::Row
        || setup.ddl.is_some() && setup.consistency != Consistency::Ordered
    {
        return Ok(());
    }
    let local = databases.iter().find(|(one, _)| *one == site).expect("asked for one of them").1;
    for (other, database) in databases.iter().filter(|(other, _)| *other != site) {
        let mut at: BTreeMap<u64, usize> = BTreeMap::new();
        for (index, logged) in database.binlog.iter().enumerate() {
            for value in values(logged) {
                at.insert(value, index);
            }
        }
        for logged in local.binlog.iter().filter(|logged| !logged.foreign) {
            let places: BTreeSet<usize> =
                values(logged).filter_map(|value| at.get(&value).copied()).collect();
            if places.len() > 1 {
                let what =
                    format!("the transaction of site {site} at {:?} was split at site {other}", logged.end);
                return Err(Failure::new(Violation::Split, what));
            }
        }
    }
    Ok(())
}
