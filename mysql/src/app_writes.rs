//! Runs the writes of the sync gateway's clients, as ordinary SQL under their application's account.

mod errors;
mod statements;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use mysql_async::{Error, Row};
use weft_actors::gateway::writer::ports::{RowConditions, WriteDatabase, WriteFault, WriteSession};
use weft_core::common::flavour::Flavour;
use weft_core::common::tables::TableName;
use weft_core::outputs::gateway::condition::SqlCondition;
use weft_core::outputs::gateway::layout::TableLayout;
use weft_core::outputs::gateway::value::text_of_selected;
use weft_core::outputs::gateway::write::{
    BoundValue, ClientId, ClientRecord, LockedRow, RowPlan, WriteError, WriteTable,
};

use crate::checked_query::{CheckedQuery, FromResultRow};
use crate::conn::Conn;
use crate::connect::{ApplyAccount, Endpoint, SessionRole, cause, connect};
use crate::definition::{Aspect, Definitions, Scope, transactional_engines};
use crate::install::create_if_missing;
use crate::parameters::selected;
use crate::schema::gateway_clients::CLIENT;
use crate::servers::Servers;

/// The server ends a silent session after a minute, so that a node that has lost power does not keep its locks.
const SETTINGS: &str = "SET SESSION sql_mode = 'STRICT_ALL_TABLES,ERROR_FOR_DIVISION_BY_ZERO', \
                        innodb_lock_wait_timeout = 1, lock_wait_timeout = 1, wait_timeout = 60; \
                        SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED";
const HAS_CLIENTS: &str = "SELECT 1 FROM `weft`.`client` LIMIT 0";
const FORGET: &str = "DELETE FROM `weft`.`client` WHERE `written` < UTC_DATE() - INTERVAL 31 DAY LIMIT 1000";
/// Returns the GTID of the session's last transaction on MySQL, which has no variable for it.
pub const MYSQL_LAST_GTID: &str = "SELECT GTID FROM performance_schema.events_transactions_current WHERE THREAD_ID = PS_CURRENT_THREAD_ID()";
/// How long a table's engine and AUTO_INCREMENT column are taken to stay the same.
const EXAMINE_EVERY: Duration = Duration::from_secs(5);
/// Among several servers, another may be promoted while the old primary still accepts writes. A session is replaced after
/// this time, and the new one looks for the primary.
const PRIMARY_TRUSTED_FOR: Duration = Duration::from_secs(30);
const WARN_EVERY: Duration = Duration::from_secs(10);

/// Opens the sessions of one application.
pub struct AppDatabase {
    servers: Arc<Servers>,
    account: ApplyAccount,
    log: Arc<WriteLog>,
}

/// Clients decide how often a statement fails, so only some failures are logged.
struct WriteLog {
    app: String,
    warned: Mutex<Option<Instant>>,
}

impl WriteLog {
    fn warn(&self, cause: &str) {
        let mut warned = self.warned.lock().unwrap_or_else(PoisonError::into_inner);
        if warned.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
            *warned = Some(Instant::now());
            tracing::warn!(
                app = self.app,
                "a client's write cannot run: {cause}; weft check may show the fix"
            );
        }
    }

    fn unavailable(&self, cause: &str) -> WriteFault {
        self.warn(cause);
        WriteFault::Refused(WriteError::Unavailable)
    }

    fn fault(&self, error: &Error) -> WriteFault {
        errors::classify(error).unwrap_or_else(|| self.unavailable(&cause(error)))
    }
}

impl AppDatabase {
    pub fn new(app: &str, servers: Arc<Servers>, account: ApplyAccount) -> AppDatabase {
        AppDatabase {
            servers,
            account,
            log: Arc::new(WriteLog { app: app.to_owned(), warned: Mutex::new(None) }),
        }
    }

    async fn open(&self) -> Result<AppSession, String> {
        let primary = if self.servers.is_one() {
            Some(self.servers.primary().endpoint)
        } else {
            self.servers.reached().await
        };
        let primary = primary.ok_or("the instance's primary cannot be reached")?;
        let own = self.account.at(primary.clone());
        let mut conn = connect(&own, SessionRole::Control).await.map_err(|error| error.to_string())?;
        conn.query_drop(SETTINGS).await.map_err(|error| cause(&error))?;
        if conn.query_drop(HAS_CLIENTS).await.is_err() {
            create_clients(&primary).await?;
        }
        let last_gtid = match conn.dialect().flavour() {
            Flavour::MariaDb => Some("SELECT @@last_gtid"),
            Flavour::MySql => conn.query_drop(MYSQL_LAST_GTID).await.is_ok().then_some(MYSQL_LAST_GTID),
        };
        let commit = last_gtid.map_or("COMMIT".to_owned(), |question| format!("COMMIT; {question}"));
        let trusted_until = (!self.servers.is_one()).then(|| Instant::now() + PRIMARY_TRUSTED_FOR);
        Ok(AppSession { conn, commit, trusted_until, examined: HashMap::new(), log: self.log.clone() })
    }
}

/// Weft's own account creates the table, so the application's account needs no DDL privilege.
async fn create_clients(primary: &Endpoint) -> Result<(), String> {
    let mut conn = connect(primary, SessionRole::Control).await.map_err(|error| error.to_string())?;
    conn.require_writable().await.map_err(|error| cause(&error))?;
    create_if_missing(&mut conn, CLIENT).await.map_err(|error| cause(&error))
}

impl WriteDatabase for AppDatabase {
    type Session = AppSession;

    async fn connect(&self) -> Option<AppSession> {
        let opened = tokio::time::timeout(WARN_EVERY, self.open()).await;
        opened
            .unwrap_or_else(|_| Err("the server does not answer".to_owned()))
            .inspect_err(|cause| self.log.warn(cause))
            .ok()
    }
}

/// One session of an application's account.
pub struct AppSession {
    conn: Conn,
    /// The statements that commit and ask for the GTID.
    commit: String,
    /// `None` if the instance has only one server.
    trusted_until: Option<Instant>,
    /// When each table was examined, and its AUTO_INCREMENT column.
    examined: HashMap<TableName, (Instant, Option<String>)>,
    log: Arc<WriteLog>,
}

impl AppSession {
    /// Returns `None` if the table is missing, or its changes cannot be rolled back.
    async fn read_table(&mut self, name: &TableName) -> Result<Option<Option<String>>, Error> {
        let read = Definitions::read(&mut self.conn, Scope::Table(name), &[Aspect::Storage, Aspect::Columns])
            .await?;
        let (table, engines) = (read.asked_as(name), transactional_engines(&mut self.conn).await?);
        let generated =
            table.columns.into_iter().find(|column| column.auto_increment).map(|column| column.name);
        Ok(table.storage.filter(|storage| engines.contains(&storage.engine)).map(|_| generated))
    }
}

impl WriteSession for AppSession {
    async fn begin(&mut self, clients: &[ClientId]) -> Result<Vec<ClientRecord>, WriteFault> {
        if self.trusted_until.is_some_and(|until| until < Instant::now()) {
            return Err(WriteFault::Lost);
        }
        let mut results = Vec::new();
        self.conn
            .query_all(&statements::begin(clients), &mut results)
            .await
            .map_err(|error| self.log.fault(&error))?;
        let mut rows = results.into_iter().skip(1).flat_map(|(_, rows)| rows);
        if rows.next().map(u8::read) != Some(Ok(1)) {
            self.log.warn("the server is read-only");
            return Err(WriteFault::Lost);
        }
        let record = |row| {
            let (id, seq, outcome) = <(Vec<u8>, u64, String)>::read(row).ok()?;
            Some(ClientRecord { id: ClientId(id.try_into().ok()?), seq, outcome })
        };
        rows.map(record)
            .collect::<Option<_>>()
            .ok_or_else(|| self.log.unavailable("weft.client has a damaged row"))
    }

    async fn examine(&mut self, table: &TableName) -> Result<Option<String>, WriteFault> {
        if let Some((_, generated)) = self.examined.get(table).filter(|(at, _)| at.elapsed() < EXAMINE_EVERY)
        {
            return Ok(generated.clone());
        }
        let Some(generated) = self.read_table(table).await.map_err(|error| self.log.fault(&error))? else {
            return Err(self
                .log
                .unavailable(&format!("the account cannot see {table}, or its engine has no transactions")));
        };
        self.examined.insert(table.clone(), (Instant::now(), generated.clone()));
        Ok(generated)
    }

    async fn members(
        &mut self,
        layout: &TableLayout,
        column: &str,
        condition: &SqlCondition,
    ) -> Result<Vec<Option<String>>, WriteFault> {
        let table = &layout.version;
        let Some(column) = table.column(column).map(|at| &table.columns[at]) else {
            return Err(self.log.unavailable(&format!("table {} has no column {column}", table.name)));
        };
        let (sql, values) = statements::members(&table.name, column, condition);
        let rows: Vec<Row> = self.conn.exec(sql, values).await.map_err(|error| self.log.fault(&error))?;
        let text = |row| text_of_selected(column, true, &selected(row).pop().flatten()?);
        Ok(rows.into_iter().map(text).collect())
    }

    async fn lock_row(
        &mut self,
        table: &WriteTable,
        key: &[BoundValue],
        conditions: &RowConditions,
    ) -> Result<Option<LockedRow>, WriteFault> {
        let (sql, values) = statements::lock_row(table, key, conditions);
        let mut rows: Vec<Row> = self.conn.exec(sql, values).await.map_err(|error| self.log.fault(&error))?;
        // A server may compare a DECIMAL key as a floating-point number. The rules must be checked for every row that changes.
        if rows.len() > 1 {
            return Err(WriteError::Invalid("the key does not identify exactly one row".to_owned()).into());
        }
        let Some(mut fields) = rows.pop().map(selected) else { return Ok(None) };
        let mut holds = || fields.pop().flatten().is_some_and(|flag| flag == b"1");
        let (is_writable, is_readable) = (holds(), holds());
        let text = |(at, bytes): (usize, &Option<Vec<u8>>)| {
            text_of_selected(&table.columns()[at], table.layout.key().any(|key| key == at), bytes.as_deref()?)
        };
        Ok(Some(LockedRow {
            values: fields.iter().enumerate().map(text).collect(),
            is_readable,
            is_writable,
        }))
    }

    async fn write_row(
        &mut self,
        table: &WriteTable,
        key: &[BoundValue],
        plan: &RowPlan,
    ) -> Result<Option<u64>, WriteFault> {
        let Some((sql, values)) = statements::write_row(table, key, plan) else { return Ok(None) };
        self.conn.exec_drop(sql, values).await.map_err(|error| self.log.fault(&error))?;
        Ok(self.conn.last_insert_id())
    }

    async fn store(&mut self, new: &[ClientRecord], changed: &[ClientRecord]) -> Result<(), WriteFault> {
        for (records, replaces) in [(new, false), (changed, true)] {
            if records.is_empty() {
                continue;
            }
            let (sql, values) = statements::store(records, replaces);
            match self.conn.exec_drop(sql, values).await {
                Err(Error::Server(error)) if error.code == errors::DUPLICATE_KEY => {
                    return Err(WriteFault::Conflict);
                }
                stored => stored.map_err(|error| self.log.fault(&error))?,
            }
        }
        Ok(())
    }

    async fn commit(&mut self) -> Result<Option<u64>, WriteFault> {
        let mut results = Vec::new();
        match self.conn.query_all(&self.commit, &mut results).await {
            Err(error) if results.is_empty() => Err(self.log.fault(&error)),
            // If only the question failed, the transaction has committed nevertheless.
            _ => {
                let gtid = results.pop().and_then(|(_, mut rows)| String::read(rows.pop()?).ok());
                Ok(gtid.and_then(|gtid| gtid.rsplit([':', '-']).next()?.parse().ok()))
            }
        }
    }

    async fn roll_back(&mut self) -> Result<(), WriteFault> {
        self.conn.query_drop("ROLLBACK").await.map_err(|_| WriteFault::Lost)
    }

    async fn forget_old_clients(&mut self) -> Result<bool, WriteFault> {
        if !matches!(self.conn.is_open_to_applications().await, Ok(true)) {
            return Err(WriteFault::Lost);
        }
        self.conn.query_drop(FORGET).await.map_err(|error| self.log.fault(&error))?;
        Ok(self.conn.affected_rows() > 0)
    }
}
