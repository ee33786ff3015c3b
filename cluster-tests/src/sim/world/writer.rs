//! A simulated application, which runs random transactions one statement at a time.

use rand::Rng;
use rand::rngs::StdRng;
use weft_core::apply::applier::step::Isolation;
use weft_core::common::time::Micros;

use crate::sim::database::{Database, SessionId, StatementFailure};
use crate::sim::instance::Instance;
use crate::sim::row::{LINKED, REPEATABLE_VALUES_FROM, Row, TableId, WITH_UNIQUE};
use crate::sim::schema::ModelKey;
use crate::sim::setup::Setup;
use crate::sim::time::now_ms;

/// How often a statement may wait before it times out and the transaction is rolled back.
const WAITS_MAX: u32 = 12;

/// Most ticks between two statements of a transaction.
const STATEMENT_TICKS: u64 = 4;

/// Within so many ticks writers have moved on to all other ids and unique values, one after the other.
const ERA_TICKS: u64 = 200;

/// A statement.
#[derive(Debug, Clone, Copy)]
enum SimStatement {
    Insert(TableId, Row),
    /// Sets the value, and the unique value and the id where they are given; inserts a row that is not there.
    Update(TableId, u16, u64, Option<u16>, Option<u16>),
    Delete(TableId, u16),
    /// Adds to the value; inserts a row that is not there.
    Add(TableId, u16, u64),
    /// Deletes the row if it is there, and inserts this one.
    Replace(TableId, Row),
    /// With `foreign_key_checks = 0`.
    DeleteUnchecked(TableId, u16),
}

/// A client with one connection.
#[derive(Debug, Default)]
pub struct SimWriter {
    session: Option<SessionId>,
    /// The statements of the open transaction that are still to come.
    plan: Vec<SimStatement>,
    waited: u32,
    /// When it takes its next step.
    pub due_ms: u64,
}

impl SimWriter {
    /// Begins a transaction, runs its next statement, or commits.
    pub fn step(&mut self, instance: &Instance, setup: &Setup, values: &mut u64, rng: &mut StdRng) {
        let (server, now) = (&mut *instance.server(), instance.now());
        let database = &mut server.database;
        match self.session.filter(|session| database.is_connected(*session)) {
            _ if server.is_down => {}
            Some(session) => self.go_on(database, session, &setup.foreign_keys, now, rng),
            None => self.begin(database, instance.place.site, setup, now, values, rng),
        }
        let ticks_max = if self.session.is_some() { STATEMENT_TICKS } else { setup.pause_ticks };
        self.due_ms = now_ms() + setup.tick_ms * rng.random_range(1..=ticks_max);
    }

    fn go_on(
        &mut self,
        database: &mut Database,
        session: SessionId,
        keys: &[ModelKey],
        now: Micros,
        rng: &mut StdRng,
    ) {
        let Some(statement) = self.plan.first().copied() else {
            // The server stamps a transaction with the start of a statement, at times long before.
            let began = database.began(session).unwrap_or(now);
            let time = if rng.random_bool(0.3) { began } else { now };
            database.commit(session, time).expect("it is connected");
            return self.end(database);
        };
        match database.atomically(session, |database| run(database, session, keys, statement)) {
            Err(StatementFailure::Waits(_)) if self.waited < WAITS_MAX => self.waited += 1,
            Err(StatementFailure::Waits(_) | StatementFailure::Gone) => self.end(database),
            Ok(()) | Err(StatementFailure::Duplicate | StatementFailure::Missing) => {
                self.plan.remove(0);
                self.waited = 0;
            }
        }
    }

    /// Disconnects, without what it has not committed.
    pub fn end(&mut self, database: &mut Database) {
        if let Some(session) = self.session.take() {
            database.disconnect(session);
        }
        self.plan.clear();
        self.waited = 0;
    }

    fn begin(
        &mut self,
        database: &mut Database,
        site: usize,
        setup: &Setup,
        now: Micros,
        values: &mut u64,
        rng: &mut StdRng,
    ) {
        let session = database.connect();
        let isolation = [Isolation::RepeatableRead, Isolation::ReadCommitted][rng.random_range(0..2)];
        database.begin(session, isolation, now).expect("just connected");
        self.session = Some(session);
        let count = if rng.random_bool(0.1) { rng.random_range(5..10) } else { rng.random_range(1..4) };
        self.plan.clear();
        while self.plan.len() < count {
            self.plan_more(site, setup, values, rng);
        }
    }

    fn plan_more(&mut self, site: usize, setup: &Setup, values: &mut u64, rng: &mut StdRng) {
        let choose = |rng: &mut StdRng, count: u16| {
            let first = (now_ms() * u64::from(count) / (ERA_TICKS * setup.tick_ms)) as u16;
            let number = (first + rng.random_range(0..count)) % (count * setup.eras);
            if setup.apart { number * setup.shape.sites() as u16 + site as u16 + 1 } else { number + 1 }
        };
        if setup.is_linked() {
            *values += 1;
            let ids = [(); 2].map(|()| choose(rng, setup.ids));
            return self.plan.push(linked_statement(setup, ids, *values, rng));
        }
        let table = if rng.random_bool(0.65) { WITH_UNIQUE } else { 0 };
        let mut id = || choose(rng, setup.ids);
        let (one, other) = (id(), id());
        let mut value = || {
            *values += 1;
            *values
        };
        let mut unique = || match table {
            WITH_UNIQUE if rng.random_bool(0.8) => choose(rng, setup.unique_values),
            _ => 0,
        };
        let (first, second) = (unique(), unique());
        if setup.merges && table != WITH_UNIQUE {
            return self.plan.push(SimStatement::Add(table, one, value()));
        }
        if setup.sets_again && rng.random_bool(0.2) {
            return self.plan.push(SimStatement::Update(
                table,
                one,
                REPEATABLE_VALUES_FROM + rng.random_range(0..2),
                None,
                None,
            ));
        }
        match rng.random_range(0..20) {
            0..4 => {
                self.plan.push(SimStatement::Insert(table, Row { id: one, unique: first, value: value() }))
            }
            4..9 => self.plan.push(SimStatement::Update(table, one, value(), None, None)),
            9..13 => self.plan.push(SimStatement::Update(table, one, value(), Some(first), None)),
            13 | 14 => self.plan.push(SimStatement::Update(table, one, value(), None, Some(other))),
            // Two rows swap their unique values, by way of a NULL.
            15 => self.plan.extend([
                SimStatement::Update(table, one, value(), Some(0), None),
                SimStatement::Update(table, other, value(), Some(first), None),
                SimStatement::Update(table, one, value(), Some(second), None),
            ]),
            _ => self.plan.push(SimStatement::Delete(table, one)),
        }
    }
}

/// `other` is the row's parent, or its new id.
fn linked_statement(setup: &Setup, [id, other]: [u16; 2], value: u64, rng: &mut StdRng) -> SimStatement {
    let table = if rng.random_bool(0.2) { LINKED.start } else { rng.random_range(LINKED) };
    let parent = if table != LINKED.start && rng.random_bool(0.85) { other } else { 0 };
    let row = Row { id, unique: parent, value };
    match rng.random_range(0..24) {
        0..11 => SimStatement::Insert(table, row),
        11..14 => SimStatement::Update(table, id, value, None, None),
        14..17 => SimStatement::Update(table, id, value, Some(parent), None),
        17 | 18 => SimStatement::Update(table, id, value, None, Some(other)),
        19 => SimStatement::Replace(table, row),
        20 if setup.skips_checks => SimStatement::DeleteUnchecked(table, id),
        _ => SimStatement::Delete(table, id),
    }
}

fn run(
    database: &mut Database,
    session: SessionId,
    keys: &[ModelKey],
    statement: SimStatement,
) -> Result<(), StatementFailure> {
    let (table, change) = match statement {
        SimStatement::Insert(table, row) => (table, (None, Some(row))),
        SimStatement::Update(table, id, value, unique, to) => {
            let before = database.lock_by_id(session, table, id)?;
            let after = match before {
                Some(row) => Row { id: to.unwrap_or(id), unique: unique.unwrap_or(row.unique), value },
                None => Row { id, unique: unique.unwrap_or(0), value },
            };
            (table, (before, Some(after)))
        }
        SimStatement::Add(table, id, value) => {
            let before = database.lock_by_id(session, table, id)?;
            let row = before.unwrap_or(Row { id, unique: 0, value: 0 });
            (table, (before, Some(Row { value: row.value + value, ..row })))
        }
        SimStatement::Delete(table, id) => (table, (database.lock_by_id(session, table, id)?, None)),
        SimStatement::Replace(table, row) => {
            if let Some(old) = database.lock_by_id(session, table, row.id)? {
                database.write_checked(session, keys, table, (Some(old), None))?;
            }
            (table, (None, Some(row)))
        }
        SimStatement::DeleteUnchecked(table, id) => return database.delete_unchecked(session, table, id),
    };
    database.write_checked(session, keys, table, change)
}
