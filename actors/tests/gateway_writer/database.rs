//! A database in memory with row locks, whose statements are slow, deadlock and lose their connection at random.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use weft_actors::gateway::writer::ports::{RowConditions, WriteDatabase, WriteFault, WriteSession};
use weft_core::common::tables::TableName;
use weft_core::outputs::gateway::condition::SqlCondition;
use weft_core::outputs::gateway::layout::TableLayout;
use weft_core::outputs::gateway::write::{
    BoundValue, ClientId, ClientRecord, LockedRow, RowPlan, WriteError, WriteTable,
};

/// The only list that the rules allow.
pub const OWN_LIST: i64 = 7;
/// The id of the row that all clients update. Other rows get their ids from AUTO_INCREMENT.
pub const SHARED_ROW: i64 = 1;

/// The columns `list_id` and `n` of a row.
pub type Row = [i64; 2];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Lock {
    Row(i64),
    Client(ClientId),
}

pub struct Server {
    pub rows: BTreeMap<i64, Row>,
    /// The inserted rows, in commit order.
    pub inserted: Vec<Row>,
    /// The most rows that one transaction inserted.
    pub inserted_together: usize,
    clients: BTreeMap<ClientId, ClientRecord>,
    /// The session that holds each lock.
    locks: BTreeMap<Lock, u64>,
    last_id: i64,
    sessions: u64,
    random: StdRng,
}

#[derive(Clone)]
pub struct Database(Arc<Mutex<Server>>);

impl Database {
    pub fn new(seed: u64) -> Database {
        Database(Arc::new(Mutex::new(Server {
            rows: BTreeMap::from([(SHARED_ROW, [OWN_LIST, 0])]),
            inserted: Vec::new(),
            inserted_together: 0,
            clients: BTreeMap::new(),
            locks: BTreeMap::new(),
            last_id: SHARED_ROW,
            sessions: 0,
            random: StdRng::seed_from_u64(seed),
        })))
    }

    pub fn server(&self) -> MutexGuard<'_, Server> {
        self.0.lock().expect("no test has panicked")
    }

    fn happens(&self, chance: f64) -> bool {
        self.server().random.random_bool(chance)
    }
}

impl WriteDatabase for Database {
    type Session = Session;

    async fn connect(&self) -> Option<Session> {
        self.server().sessions += 1;
        let id = self.server().sessions;
        let session = Session { database: self.clone(), id, rows: BTreeMap::new(), clients: Vec::new() };
        (!self.happens(0.05)).then_some(session)
    }
}

pub struct Session {
    database: Database,
    id: u64,
    /// The changes of the open transaction.
    rows: BTreeMap<i64, Row>,
    clients: Vec<ClientRecord>,
}

impl Session {
    async fn round_trip(&self) -> Result<(), WriteFault> {
        let delay_ms = self.database.server().random.random_range(0..4);
        tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        if self.database.happens(0.01) { Err(WriteFault::Lost) } else { Ok(()) }
    }

    async fn lock(&self, lock: Lock) -> Result<(), WriteFault> {
        for _ in 0..20 {
            let holder = *self.database.server().locks.entry(lock).or_insert(self.id);
            if holder == self.id {
                return Ok(());
            }
            self.round_trip().await?;
        }
        Err(if self.database.happens(0.5) { WriteFault::Conflict } else { WriteFault::LockWait })
    }

    fn row(&self, id: i64) -> Option<Row> {
        self.rows.get(&id).or(self.database.server().rows.get(&id)).copied()
    }

    fn end(&mut self) {
        self.rows.clear();
        self.clients.clear();
        self.database.server().locks.retain(|_, holder| *holder != self.id);
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.end();
    }
}

fn number(value: &BoundValue) -> i64 {
    match value {
        BoundValue::Int(number) => *number,
        BoundValue::UInt(number) => number.cast_signed(),
        other => panic!("{other:?} is not a number"),
    }
}

impl WriteSession for Session {
    async fn begin(&mut self, clients: &[ClientId]) -> Result<Vec<ClientRecord>, WriteFault> {
        assert!(self.rows.is_empty() && self.clients.is_empty(), "the previous transaction was not ended");
        self.round_trip().await?;
        let mut found = Vec::new();
        for client in clients {
            // Under READ COMMITTED, an absent row is not locked.
            let exists = self.database.server().clients.contains_key(client);
            if exists {
                self.lock(Lock::Client(*client)).await?;
                found.push(self.database.server().clients[client].clone());
            }
        }
        Ok(found)
    }

    async fn examine(&mut self, _: &TableName) -> Result<Option<String>, WriteFault> {
        Ok(Some("id".to_owned()))
    }

    async fn members(
        &mut self,
        _: &TableLayout,
        _: &str,
        _: &SqlCondition,
    ) -> Result<Vec<Option<String>>, WriteFault> {
        panic!("the rules have no subquery")
    }

    async fn lock_row(
        &mut self,
        _: &WriteTable,
        key: &[BoundValue],
        _: &RowConditions,
    ) -> Result<Option<LockedRow>, WriteFault> {
        let id = number(&key[0]);
        self.round_trip().await?;
        self.lock(Lock::Row(id)).await?;
        Ok(self.row(id).map(|[list, n]| LockedRow {
            values: [id, list, n].map(|value| Some(value.to_string())).to_vec(),
            is_readable: list == OWN_LIST,
            is_writable: list == OWN_LIST,
        }))
    }

    async fn write_row(
        &mut self,
        _: &WriteTable,
        key: &[BoundValue],
        plan: &RowPlan,
    ) -> Result<Option<u64>, WriteFault> {
        self.round_trip().await?;
        // A constraint that holds only at times shows whether a rejection is remembered.
        if self.database.happens(0.1) {
            return Err(WriteError::Constraint("it does not hold now".to_owned()).into());
        }
        let (id, values) = match plan {
            RowPlan::Update(values) => (number(&key[0]), values),
            RowPlan::Insert(values) => {
                let mut server = self.database.server();
                server.last_id += 1;
                (server.last_id, values)
            }
            other => panic!("no client asks for {other:?}"),
        };
        let mut row = self.row(id).unwrap_or_default();
        values.iter().for_each(|(column, value)| row[column - 1] = number(value));
        self.rows.insert(id, row);
        Ok(Some(id.cast_unsigned()))
    }

    async fn store(&mut self, new: &[ClientRecord], changed: &[ClientRecord]) -> Result<(), WriteFault> {
        self.round_trip().await?;
        for record in new {
            self.lock(Lock::Client(record.id)).await?;
            if self.database.server().clients.contains_key(&record.id) {
                return Err(WriteFault::Conflict);
            }
        }
        self.clients = [new, changed].concat();
        Ok(())
    }

    async fn commit(&mut self) -> Result<Option<u64>, WriteFault> {
        self.round_trip().await?;
        {
            let mut server = self.database.server();
            let inserted =
                Vec::from_iter(self.rows.iter().filter(|(id, _)| **id != SHARED_ROW).map(|(_, row)| *row));
            server.inserted_together = server.inserted_together.max(inserted.len());
            server.inserted.extend(inserted);
            server.rows.append(&mut self.rows);
            server.clients.extend(self.clients.drain(..).map(|record| (record.id, record)));
        }
        self.end();
        if self.database.happens(0.1) { Err(WriteFault::Lost) } else { Ok(Some(1)) }
    }

    async fn roll_back(&mut self) -> Result<(), WriteFault> {
        self.round_trip().await?;
        self.end();
        Ok(())
    }

    async fn forget_old_clients(&mut self) -> Result<bool, WriteFault> {
        Ok(false)
    }
}
