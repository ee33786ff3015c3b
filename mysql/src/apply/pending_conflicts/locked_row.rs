//! The transaction in which the conflict resolver locks a row, writes the version that the rule chose, and
//! closes the row's conflicts.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use mysql_async::{Params, Row as SqlRow};
use weft_actors::ports::TargetError;
use weft_actors::resolver::ports::{LockedConflictRow, OpenCase};
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::LogPosition;
use weft_core::common::stop::{StopCode, StopKind};
use weft_core::common::time::Micros;
use weft_core::common::version::Version;
use weft_core::transport::filter::resolver::{
    Close, ConflictingRow, Entry, Resolution, Row, Ruling, RulingReason,
};
use weft_core::transport::filter::verdict::Verdict;

use super::{ENTRIES_MAX, IdleSessions, PooledSession, keep, limited, position, unreadable};
use crate::apply::deferred::fits_packet;
use crate::apply::errors::StepFailure;
use crate::apply::row_literals;
use crate::apply::shape::Shape;
use crate::apply::sql::{self, KeyColumn};
use crate::apply::{TargetOptions, non_strict, orphan_log, recover};
use crate::checked_query::CheckedQuery;
use crate::dialect::TAKES_WRITES;

/// The table and key by which the conflicting row is found.
pub(super) struct LocatedRow {
    pub(super) shape: Arc<Shape>,
    pub(super) key: Vec<KeyColumn>,
    /// Literals of the key.
    pub(super) values: Vec<String>,
}

/// An open transaction that has locked a conflicting row.
pub(super) struct ServerRowLock {
    pub(super) pooled: PooledSession,
    pub(super) options: Arc<TargetOptions>,
    pub(super) idle: IdleSessions,
    pub(super) case: OpenCase,
    /// `None` if the table no longer exists, or has a different key.
    pub(super) found: Option<LocatedRow>,
    pub(super) row: Option<Row>,
    pub(super) position: LogPosition,
    /// The rulings of the entries as they were read.
    pub(super) rulings: BTreeMap<u64, Ruling>,
}

impl ServerRowLock {
    fn failed(&self, error: &mysql_async::Error) -> TargetError {
        self.options.failure(error, &format!("deciding conflicts of {}", self.case.table)).into()
    }

    async fn read_entries(&mut self) -> Result<Vec<Entry>, TargetError> {
        let rows: Vec<SqlRow> = self
            .pooled
            .conn
            .exec(
                "SELECT id, scn, CAST(GREATEST(0, TIMESTAMPDIFF(MICROSECOND, at, NOW(6))) AS UNSIGNED) age, \
                 incoming_time, incoming_origin, incoming, local_time, local_origin, local, base_time, \
                 base_origin, verdict, ruling, stands_for_time, stands_for_origin FROM weft.conflict WHERE \
                 key_hash = ? AND verdict IN (?, ?) AND local_time IS NOT NULL ORDER BY id DESC LIMIT ?",
                (
                    format!("{:?}", self.case.key),
                    Verdict::IncomingWon.as_str(),
                    Verdict::LocalWon.as_str(),
                    ENTRIES_MAX as u64,
                ),
            )
            .await
            .map_err(|error| self.failed(&error))?;
        let mut entries = Vec::with_capacity(rows.len());
        for row in rows.iter().rev() {
            let entry = entry(row).ok_or_else(|| self.unreadable("a record"))?;
            self.rulings.insert(entry.id, entry.ruling);
            entries.push(entry);
        }
        Ok(entries)
    }

    async fn carry_out(&mut self, ruled: &Resolution) -> Result<Result<(), RulingReason>, TargetError> {
        let statement = match ruled.write {
            Some(entry) => match self.statement(entry).await? {
                Ok(statement) => statement,
                Err(why) => return Ok(Err(why)),
            },
            None => None,
        };
        if let Some(statement) = statement {
            let (doing, is_lenient) = ("writing the row that lost", non_strict::is_needed(&statement));
            let statement =
                if is_lenient { self.pooled.conn.dialect().lenient(&statement) } else { statement };
            fits_packet(&statement, self.pooled.packet_bytes).map_err(|advice| {
                TargetError::Refused(
                    StopCode::ServerLimit
                        .because(format!("{doing} failed at {}: {advice}", self.options.place())),
                )
            })?;
            // The verdict then cascades like an application's change, and leaves no orphan.
            if orphan_log::has_begun_corrections(&mut self.pooled.conn)
                .await
                .map_err(|error| self.failed(&error))?
            {
                self.simple("SET SESSION foreign_key_checks = 1").await?;
            }
            self.simple("SAVEPOINT weft").await?;
            let written = match is_lenient {
                true => non_strict::write(&mut self.pooled.conn, &statement).await.map(drop),
                false => self.pooled.conn.query_drop(statement).await,
            };
            match written {
                Ok(()) => {}
                Err(error) => {
                    let breaks_key = matches!(&error, mysql_async::Error::Server(error) if orphan_log::BREAKS_FOREIGN_KEY.contains(&error.code));
                    let why = match self.options.failure(&error, doing) {
                        _ if breaks_key => RulingReason::DoesNotFit,
                        StepFailure::DuplicateKey => RulingReason::DuplicateKey,
                        StepFailure::Refused { kind: StopKind::DoesNotFit, .. }
                        | StepFailure::BreaksCheck { .. } => RulingReason::DoesNotFit,
                        other => return Err(other.into()),
                    };
                    self.simple("ROLLBACK TO SAVEPOINT weft").await?;
                    return Ok(Err(why));
                }
            }
        }
        for close in &ruled.closes {
            self.close(close).await?;
        }
        self.close_older(ruled).await?;
        Ok(Ok(()))
    }

    fn unreadable(&self, what: &str) -> TargetError {
        unreadable(&self.options, &format!("{:?}", self.case.key), what)
    }

    /// Builds the statement that restores the losing row of a conflict record. Returns `None` if nothing
    /// needs to be written.
    async fn statement(&mut self, entry: u64) -> Result<Result<Option<String>, RulingReason>, TargetError> {
        let saved = "SELECT loser FROM weft.conflict WHERE id = ?";
        let saved: Option<Option<String>> =
            self.pooled.conn.exec_first(saved, (entry,)).await.map_err(|error| self.failed(&error))?;
        let (Some(found), Some(loser)) = (&self.found, saved) else { return Ok(Ok(None)) };
        let table = &self.case.table;
        let rows = std::slice::from_ref(&found.values);
        let Some(loser) = loser else {
            let delete = || sql::delete(self.pooled.conn.dialect(), table, &found.key, rows);
            return Ok(Ok(self.row.is_some().then(delete)));
        };
        let (literals, kept_for) =
            row_literals::read_stored(&loser).map_err(|_| self.unreadable("the row that lost"))?;
        let lineage = self.options.history.lineage(table);
        if kept_for.is_some_and(|columns| !columns.fit(&literals, &found.shape.table, &lineage)) {
            return Ok(Err(RulingReason::DoesNotFit));
        }
        // Values of columns that were dropped meanwhile are omitted. Columns that were added keep their
        // current values.
        let stored = |name: &String| {
            found.shape.table.column(name).is_some_and(|at| !found.shape.table.columns[at].generated)
        };
        let (columns, values): (Vec<String>, Vec<String>) = literals
            .into_iter()
            .filter(|(name, _)| stored(name))
            .map(|(name, literal)| (name, row_literals::from_log(literal)))
            .unzip();
        Ok(Ok(Some(match self.row {
            Some(_) => sql::update(table, &found.key, &found.values, &columns, &values),
            None => sql::insert(table, &columns, std::slice::from_ref(&values)),
        })))
    }

    /// Stores the ruling of one conflict.
    ///
    /// # Errors
    /// Another node has closed the conflict, or the server has become read-only. The transaction must then be
    /// rolled back.
    async fn close(&mut self, close: &Close) -> Result<(), TargetError> {
        let before = self.rulings.get(&close.entry).copied().unwrap_or(Ruling::Open);
        let parameters = Params::Positional(vec![
            close.ruling.as_str().into(),
            close.why.as_str().into(),
            close.stands_for.map(|version| version.time.0).into(),
            close.stands_for.map(|version| version.origin.0).into(),
            close.entry.into(),
            Some(before.as_str()).filter(|text| !text.is_empty()).into(),
        ]);
        self.pooled
            .conn
            .exec_drop(
                format!(
                    "UPDATE weft.conflict SET ruling = ?, ruled_by = ?, ruled_at = NOW(6), stands_for_time = ?, \
                     stands_for_origin = ? WHERE id = ? AND ruling <=> ? AND {TAKES_WRITES}"
                ),
                parameters,
            )
            .await
            .map_err(|error| self.failed(&error))?;
        let found = self.pooled.conn.affected_rows();
        if found == 1 {
            return Ok(());
        }
        recover::refuse_read_only(&mut self.pooled.conn, &self.options).await?;
        Err(TargetError::Fenced(format!(
            "another node resolved a conflict at {} at the same time",
            self.options.place()
        )))
    }

    /// Closes the open conflicts that are older than those examined. The newer conflicts of the row have
    /// superseded them.
    async fn close_older(&mut self, ruled: &Resolution) -> Result<(), TargetError> {
        let Some(first) = ruled.closes.iter().map(|close| close.entry).min() else { return Ok(()) };
        let parameters = (
            Ruling::Superseded.as_str(),
            RulingReason::NewerChange.as_str(),
            format!("{:?}", self.case.key),
            Ruling::Open.as_str(),
            first,
        );
        self.pooled.conn
            .exec_drop(
                "UPDATE weft.conflict SET ruling = ?, ruled_by = ?, ruled_at = NOW(6) WHERE key_hash = ? AND ruling = ? AND id < ?",
                parameters,
            )
            .await
            .map_err(|error| self.failed(&error))
    }

    async fn simple(&mut self, sql: &str) -> Result<(), TargetError> {
        self.pooled.conn.query_drop(sql).await.map_err(|error| self.failed(&error))
    }
}

impl LockedConflictRow for ServerRowLock {
    fn fits(&self) -> bool {
        self.found.is_some()
    }

    fn server_id(&self) -> u32 {
        self.pooled.primary.server_id
    }

    fn position(&self) -> LogPosition {
        self.position
    }

    fn position_now(&mut self) -> BoxFuture<'_, Result<LogPosition, TargetError>> {
        Box::pin(limited(&self.options, position(&self.options, &mut self.pooled.conn)))
    }

    fn entries(&mut self) -> BoxFuture<'_, Result<Vec<Entry>, TargetError>> {
        let options = self.options.clone();
        Box::pin(async move { limited(&options, self.read_entries()).await })
    }

    fn row(&self) -> Option<Row> {
        self.row.clone()
    }

    fn write<'a>(
        &'a mut self,
        ruled: &'a Resolution,
    ) -> BoxFuture<'a, Result<Result<(), RulingReason>, TargetError>> {
        let options = self.options.clone();
        Box::pin(async move { limited(&options, self.carry_out(ruled)).await })
    }

    fn commit(mut self: Box<Self>) -> BoxFuture<'static, Result<(), TargetError>> {
        Box::pin(async move {
            let options = self.options.clone();
            limited(&options, self.simple("COMMIT")).await?;
            keep(&self.idle, self.pooled);
            Ok(())
        })
    }

    fn release(mut self: Box<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            // A session that cannot roll back is dropped, which also rolls back.
            let options = self.options.clone();
            if limited(&options, self.simple("ROLLBACK")).await.is_ok() {
                keep(&self.idle, self.pooled);
            }
        })
    }
}

/// Converts a row of `weft.conflict` for the resolver. Returns `None` if it cannot be parsed.
fn entry(row: &SqlRow) -> Option<Entry> {
    let number = |name: &str| row.get_opt::<Option<u64>, _>(name)?.ok()?;
    let version = |time: &str, origin: &str| {
        let origin = u32::try_from(number(origin)?).ok()?;
        Some(Version::new(Micros(number(time)?), InstanceId(origin)))
    };
    let side = |name: &str, version| {
        let row = text(row, name).map(|text| serde_json::from_str::<Row>(&text)).transpose().ok()?;
        Some(ConflictingRow { version, row })
    };
    let verdict = text(row, "verdict")?;
    Some(Entry {
        id: number("id")?,
        scn: text(row, "scn")?.parse().ok()?,
        age_us: number("age")?,
        incoming: side("incoming", version("incoming_time", "incoming_origin")?)?,
        base: version("base_time", "base_origin"),
        local: side("local", version("local_time", "local_origin")?)?,
        verdict: [Verdict::IncomingWon, Verdict::LocalWon]
            .into_iter()
            .find(|known| known.as_str() == verdict)?,
        ruling: Ruling::from_text(&text(row, "ruling").unwrap_or_default()),
        stands_for: version("stands_for_time", "stands_for_origin"),
    })
}

fn text(row: &SqlRow, name: &str) -> Option<String> {
    row.get_opt::<Option<String>, _>(name)?.ok()?
}
