//! Gives the conflict resolver access to the deciding instance: its pending conflicts in `weft.conflict`, the
//! rows that they concern, and the transaction that resolves them.
//!
//! That transaction has no mark. Its write is an ordinary local change, as if an application had made it, so
//! capture gives it a version above all known versions of the key.

mod locked_row;
pub mod log;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use weft_actors::ports::TargetError;
use weft_actors::resolver::ports::{ConflictBacklog, LockedConflictRow, OpenCase, PendingConflicts};
use weft_core::apply::applier::step::Isolation;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::LogPosition;
use weft_core::common::stop::{StopCode, StopKind};
use weft_core::common::tables::TableName;
use weft_core::transport::filter::resolver::{Row, Ruling};
use weft_core::transport::filter::verdict::Verdict;

use locked_row::{LocatedRow, ServerRowLock};

use super::deferred::DeferredStatements;
use super::errors::StepFailure;
use super::history::TargetHistory;
use super::shape::{SessionShapes, ShapeCache};
use super::{TargetOptions, json, known, recover, sql};
use crate::checked_query::CheckedQuery;
use crate::conn::Conn;
use crate::connect::{SessionRole, connect};
use crate::dialect::{Dialect, TAKES_WRITES};
use crate::identify::no_binlog;
use crate::servers::{Primary, Servers};

/// The maximum number of one key's conflict records that the resolver examines at a time.
const ENTRIES_MAX: usize = 200;
/// The maximum number of idle sessions that are kept for reuse.
const IDLE_MAX: usize = 4;

/// The pending conflicts of an instance.
pub struct ServerConflicts {
    /// The instance's full name.
    instance: String,
    /// Shared with the capture, which finds the primary among them.
    servers: Arc<Servers>,
    history: TargetHistory,
    shapes: Arc<ShapeCache>,
    idle: IdleSessions,
}

/// A pooled session, and the server to which it is connected.
struct PooledSession {
    primary: Primary,
    conn: Conn,
    /// The session's `max_allowed_packet`, which is fixed when it connects.
    packet_bytes: usize,
}

impl PooledSession {
    /// Whether the session is alive, and has the same packet limit as a new one would.
    async fn is_current(&mut self) -> bool {
        let now = self.conn.query_first("SELECT @@global.max_allowed_packet").await;
        now.is_ok_and(|now| now == Some(self.packet_bytes))
    }
}

type IdleSessions = Arc<Mutex<Vec<PooledSession>>>;

impl ServerConflicts {
    /// `instance` is the full name.
    pub fn new(servers: Arc<Servers>, instance: &str) -> ServerConflicts {
        ServerConflicts {
            instance: instance.to_owned(),
            servers,
            history: TargetHistory::default(),
            shapes: Arc::default(),
            idle: IdleSessions::default(),
        }
    }

    /// Adds the schema history, which is needed to write rows. It shows whether a stored column name still
    /// means the same column.
    #[must_use]
    pub fn with_history(self, history: TargetHistory) -> ServerConflicts {
        ServerConflicts { history, ..self }
    }

    /// Options for the primary that was last found.
    fn options(&self) -> Result<Arc<TargetOptions>, TargetError> {
        let endpoint = known(&self.servers, &self.instance)?.endpoint;
        let history = self.history.clone();
        Ok(Arc::new(TargetOptions { history, ..TargetOptions::new(endpoint, &self.instance, "", "") }))
    }

    /// Returns a session to the primary. Idle sessions to other servers are dropped.
    async fn session(&self, options: &TargetOptions) -> Result<PooledSession, TargetError> {
        let primary = known(&self.servers, &self.instance)?;
        if primary.endpoint != options.endpoint {
            return Err(moved(options));
        }
        while let Some(mut pooled) = self.take_idle() {
            if pooled.primary == primary && pooled.is_current().await {
                return Ok(pooled);
            }
        }
        let failed = |error| failed(options, &error);
        let mut conn = connect(&primary.endpoint, SessionRole::Apply).await?;
        let settings = "SET SESSION innodb_lock_wait_timeout = 5, lock_wait_timeout = 5; USE weft";
        conn.query_drop(settings).await.map_err(failed)?;
        let question = "SELECT @@global.server_id, @@session.max_allowed_packet";
        let (server_id, packet_bytes): (u32, usize) =
            conn.query_first(question).await.map_err(failed)?.unwrap_or_default();
        // The address may lead to another server by now. The expected id is 0 if an only server has not been
        // identified yet.
        if ![0, server_id].contains(&primary.server_id) {
            return Err(moved(options));
        }
        Ok(PooledSession { primary: Primary { server_id, ..primary }, conn, packet_bytes })
    }

    fn take_idle(&self) -> Option<PooledSession> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner).pop()
    }

    async fn read_open(
        &self,
        options: &TargetOptions,
        cases_max: usize,
    ) -> Result<Vec<OpenCase>, TargetError> {
        let mut pooled = self.session(options).await?;
        // MariaDB copies every column that is selected beside a window function, so the row images are left
        // out.
        let rows: Vec<CaseRow> = pooled
            .conn
            .exec(
                "SELECT key_hash, channel, table_schema, table_name, row_key FROM (SELECT c.id, key_hash, channel, \
                 table_schema, table_name, row_key, ROW_NUMBER() OVER (PARTITION BY channel ORDER BY c.id) place FROM \
                 weft.conflict c JOIN (SELECT MIN(id) id FROM weft.conflict WHERE ruling = ? GROUP BY key_hash) o ON \
                 o.id = c.id) d WHERE place <= ? ORDER BY id",
                (Ruling::Open.as_str(), cases_max as u64),
            )
            .await
            .map_err(|error| failed(options, &error))?;
        keep(&self.idle, pooled);
        rows.into_iter().map(|row| case_of(options, row)).collect()
    }

    async fn read_recorded(&self, options: &TargetOptions, id: u64) -> Result<Option<OpenCase>, TargetError> {
        let mut pooled = self.session(options).await?;
        let row: Option<CaseRow> = pooled
            .conn
            .exec_first(
                "SELECT key_hash, channel, table_schema, table_name, row_key FROM weft.conflict WHERE id = ? AND \
                 row_key IS NOT NULL AND verdict <> ?",
                (id, Verdict::Merged.as_str()),
            )
            .await
            .map_err(|error| failed(options, &error))?;
        keep(&self.idle, pooled);
        row.map(|row| case_of(options, row)).transpose()
    }

    async fn read_backlog(&self, options: &TargetOptions) -> Result<ConflictBacklog, TargetError> {
        let mut pooled = self.session(options).await?;
        let open = Ruling::Open.as_str();
        // Both subqueries use the index on `ruling`, however many conflicts are open.
        let found: Option<(u64, Option<i64>)> = pooled
            .conn
            .exec_first(
                "SELECT (SELECT COUNT(*) FROM weft.conflict WHERE ruling = ?), (SELECT TIMESTAMPDIFF(SECOND, at, \
                 NOW(6)) FROM weft.conflict WHERE ruling = ? ORDER BY id LIMIT 1)",
                (open, open),
            )
            .await
            .map_err(|error| failed(options, &error))?;
        keep(&self.idle, pooled);
        let (open, age_s) = found.unwrap_or_default();
        // A clock that was set back makes it negative.
        let oldest_age = Duration::from_secs(age_s.and_then(|age| age.try_into().ok()).unwrap_or(0));
        Ok(ConflictBacklog { open, oldest_age })
    }

    /// Starts a transaction and locks the row. It uses REPEATABLE READ, so that a gap lock protects a missing
    /// row.
    ///
    /// There must be no nonlocking read before the row is locked, not even of the [data
    /// dictionary](super::dictionary). Such a read would fix the snapshot, which would then lack the records
    /// of a transaction that the lock waited for.
    async fn begin(
        &self,
        options: &Arc<TargetOptions>,
        case: &OpenCase,
    ) -> Result<ServerRowLock, TargetError> {
        let mut pooled = self.session(options).await?;
        options.refuse_partial_rows(&mut pooled.conn).await?;
        let (mut deferred, question) = (DeferredStatements::default(), format!("SELECT {TAKES_WRITES}"));
        deferred.begin(Isolation::RepeatableRead);
        let results =
            deferred.run(&mut pooled.conn, options, &question, "reading the open conflicts").await?;
        let takes_writes: Option<u8> =
            results.last().and_then(|(_, rows)| rows.first()).and_then(|row| row.get_opt(0)?.ok());
        if takes_writes != Some(1) {
            return Err(TargetError::Refused(recover::read_only(options)));
        }
        let (found, row) =
            match find(options, &mut pooled.conn, &mut deferred, &self.shapes, case, sql::select).await {
                Ok((found, row)) => (Some(found), row),
                Err(StepFailure::Refused { kind: StopKind::DoesNotFit, .. }) => (None, None),
                Err(other) => return Err(other.into()),
            };
        let position = position(options, &mut pooled.conn).await?;
        Ok(ServerRowLock {
            pooled,
            options: options.clone(),
            idle: self.idle.clone(),
            case: case.clone(),
            found,
            row,
            position,
            rulings: BTreeMap::new(),
        })
    }
}

/// Key hash, channel, schema, table and the primary key as SQL.
type CaseRow = (String, String, String, String, Option<String>);

fn case_of(
    options: &TargetOptions,
    (key_hash, channel, schema, table, row_key): CaseRow,
) -> Result<OpenCase, TargetError> {
    let key = u128::from_str_radix(&key_hash, 16).ok().map(KeyHash);
    let row_key = row_key.and_then(|text| serde_json::from_str(&text).ok());
    let (Some(key), Some(row_key)) = (key, row_key) else {
        return Err(unreadable(options, &key_hash, &format!("the key of a row of {schema}.{table}")));
    };
    Ok(OpenCase { key, channel, table: TableName::new(schema, table), row_key })
}

/// How many characters of each value are read if the whole row is too long.
const BEGINNING_CHARS: usize = 256;

/// Reads the row. `select` decides whether it is locked.
async fn find(
    options: &TargetOptions,
    conn: &mut Conn,
    deferred: &mut DeferredStatements,
    shapes: &Arc<ShapeCache>,
    case: &OpenCase,
    select: fn(Dialect, &str, &TableName, &[sql::KeyColumn], sql::LiteralRows<'_>) -> String,
) -> Result<(LocatedRow, Option<Row>), StepFailure> {
    let shape = SessionShapes::sharing(shapes.clone()).verify(conn, deferred, options, &case.table).await?;
    let names = case.row_key.iter().map(|(name, _)| name.as_str());
    let key = shape.row_key(names).map_err(|column| {
        let text = format!("{} has no column {column} at {}", case.table, options.place());
        StepFailure::does_not_fit(StopCode::ColumnMissing.because(text))
    })?;
    let values: Vec<String> = case.row_key.iter().map(|(_, literal)| literal.clone()).collect();
    // A row that is too long for a packet cannot equal a recorded row, and the beginnings of its values
    // suffice to show that.
    let row =
        format!("IFNULL({},{})", json::expression(&shape), json::beginnings(&shape.table, BEGINNING_CHARS));
    let statement = select(conn.dialect(), &row, &case.table, &key, std::slice::from_ref(&values));
    let text: Option<String> = conn
        .query_first(statement)
        .await
        .map_err(|error| options.failure(&error, &format!("reading a row of {}", case.table)))?;
    let row = match text {
        Some(text) => Some(serde_json::from_str(&text).map_err(|_| {
            StepFailure::refused(StopCode::ServerError.because(format!(
                "{} did not return a row of {} as valid JSON",
                options.place(),
                case.table
            )))
        })?),
        None => None,
    };
    Ok((LocatedRow { shape, key, values }, row))
}

impl PendingConflicts for ServerConflicts {
    fn open(&self, cases_max: usize) -> BoxFuture<'_, Result<Vec<OpenCase>, TargetError>> {
        Box::pin(async move {
            let options = self.options()?;
            limited(&options, self.read_open(&options, cases_max)).await
        })
    }

    fn backlog(&self) -> BoxFuture<'_, Result<ConflictBacklog, TargetError>> {
        Box::pin(async move {
            let options = self.options()?;
            limited(&options, self.read_backlog(&options)).await
        })
    }

    fn recorded(&self, id: u64) -> BoxFuture<'_, Result<Option<OpenCase>, TargetError>> {
        Box::pin(async move {
            let options = self.options()?;
            limited(&options, self.read_recorded(&options, id)).await
        })
    }

    fn hold<'a>(
        &'a self,
        case: &'a OpenCase,
    ) -> BoxFuture<'a, Result<Box<dyn LockedConflictRow>, TargetError>> {
        Box::pin(async move {
            let options = self.options()?;
            let held = limited(&options, self.begin(&options, case)).await?;
            Ok(Box::new(held) as Box<dyn LockedConflictRow>)
        })
    }
}

/// Runs `work` with a timeout. On timeout the session is dropped, which rolls back its transaction.
async fn limited<T>(
    options: &TargetOptions,
    work: impl Future<Output = Result<T, TargetError>>,
) -> Result<T, TargetError> {
    let limit = options.silence_max;
    tokio::time::timeout(limit, work).await.unwrap_or_else(|_| {
        let reason = format!("{} did not answer within {} s", options.place(), limit.as_secs());
        Err(TargetError::Unreachable(reason))
    })
}

fn failed(options: &TargetOptions, error: &mysql_async::Error) -> TargetError {
    options.failure(error, "reading the open conflicts").into()
}

/// The error for a primary that has changed since the work began.
fn moved(options: &TargetOptions) -> TargetError {
    TargetError::Unreachable(format!("{} is no longer the primary", options.place()))
}

fn keep(idle: &IdleSessions, pooled: PooledSession) {
    let mut idle = idle.lock().unwrap_or_else(PoisonError::into_inner);
    if idle.len() < IDLE_MAX {
        idle.push(pooled);
    }
}

async fn position(options: &TargetOptions, conn: &mut Conn) -> Result<LogPosition, TargetError> {
    let position = recover::position(conn)
        .await
        .map_err(|error| TargetError::from(options.failure(&error, "reading the binlog's position")))?;
    position.ok_or_else(|| TargetError::Refused(no_binlog(&options.place())))
}

/// The error for an unreadable record. The advice closes all conflicts of the key, because all of its records
/// are read while one is open.
fn unreadable(options: &TargetOptions, key_hash: &str, what: &str) -> TargetError {
    TargetError::Refused(StopCode::WeftSchema.because(format!(
        "{what} in weft.conflict at {} cannot be read. Run this on that server: UPDATE weft.conflict SET \
         ruling = 'abandoned' WHERE ruling = 'open' AND key_hash = '{}'; Weft then continues automatically",
        options.place(),
        key_hash.escape_default()
    )))
}
