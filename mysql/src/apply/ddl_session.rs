//! Runs replicated DDL statements at the target, and records the outcome of each in `weft.ddl`.

mod session_settings;

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use mysql_async::{Error, ServerError};
use weft_actors::ports::TargetError;
use weft_actors::ports::holding::{StatementEntry, StatementRefusal, StatementSession, TableAtServer};
use weft_core::apply::hold::queue::QueueId;
use weft_core::capture::binlog::settings::SessionSettings;
use weft_core::capture::ddl::objects::definition::{ObjectListing, ObjectRequest};
use weft_core::capture::ddl::origin::StatementId;
use weft_core::capture::ddl::settlement::{SettledStatement, Settlement, StatementRecord};
use weft_core::capture::mark::Epoch;
use weft_core::common::scn::{LogPosition, Scn};
use weft_core::common::stop::StopCode;
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;

use super::errors::StepFailure;
use super::reservation::{LOCK_WAIT_TIMEOUT, RESERVED_S, Reservation};
use super::sql::text_literal;
use super::{TargetOptions, recover, watchdog};
use crate::checked_query::CheckedQuery;
use crate::conn::Conn;
use crate::connect::{SessionRole, connect, is_connection_lost, set_up};
use crate::identify::no_binlog;
use crate::objects::{self, ObjectsError};
use crate::schema::statement_lock;

/// A node that hangs keeps the table's lock for at most a minute. The lock wait is short, because a waiting
/// DDL statement blocks every reader that comes after it.
const TIMEOUTS: &str = "SET SESSION wait_timeout = 60, lock_wait_timeout = 2";
/// Longer than any channel can be held or rewound: MySQL keeps its binlogs for 30 days.
const KEPT_DAYS: u32 = 400;
const OF_STATEMENT: &str = "channel = ? AND source = ? AND scn = ?";
const BEGUN: &str = "begun";

pub(super) struct DdlSession {
    conn: Conn,
    options: Arc<TargetOptions>,
    reservation: Option<Reservation>,
}

/// See [`weft_actors::ports::holding::HoldingTarget::statements`].
pub(super) async fn open(
    options: Arc<TargetOptions>,
    table: &TableName,
) -> Result<Option<DdlSession>, TargetError> {
    let mut conn = connect(&options.endpoint, SessionRole::Control).await?;
    recover::refuse_read_only(&mut conn, &options).await?;
    let failed = |error| TargetError::from(options.failure(&error, "opening a session for statements"));
    conn.query_drop(TIMEOUTS).await.map_err(failed)?;
    // The previous statement's session may still be closing.
    let taken: Option<Option<u8>> =
        conn.exec_first("SELECT GET_LOCK(?, 1)", (statement_lock(table),)).await.map_err(failed)?;
    Ok((taken.flatten() == Some(1)).then_some(DdlSession { conn, options, reservation: None }))
}

/// See [`StatementSession::accounted`].
pub(super) async fn accounted(
    conn: &mut Conn,
    options: &TargetOptions,
    ids: &[StatementId],
) -> Result<BTreeSet<StatementId>, Error> {
    let list = ids.iter().fold("''".to_owned(), |list, id| format!("{list}, '{id}'"));
    let [channel, source] = [&options.channel, &options.source].map(|name| text_literal(name));
    let of_direction = format!("channel = {channel} AND source = {source}");
    let select = ["origin", "twin"]
        .map(|column| format!("SELECT {column} FROM weft.ddl WHERE {of_direction} AND {column} IN ({list})"));
    let found: Vec<String> = conn.query(select.join(" UNION ")).await?;
    Ok(found.iter().filter_map(|id| id.parse().ok()).collect())
}

/// The last and narrowest of the privileges in "you need (at least one of) the SUPER, BINLOG REPLAY privilege(s)".
fn missing_privilege(message: &str) -> Option<&str> {
    let (named, _) = message.split_once(") the ")?.1.split_once(" privilege")?;
    named.rsplit(", ").next()?.rsplit(" or ").next()
}

impl DdlSession {
    fn failed(&self, error: &Error) -> TargetError {
        self.options.failure(error, "recording a statement in weft.ddl").into()
    }

    async fn write(
        &mut self,
        entry: StatementEntry<'_>,
        outcome: &str,
        more: (Option<String>, &str),
    ) -> Result<(), TargetError> {
        let replace = "REPLACE INTO weft.ddl (channel, source, scn, origin, outcome, twin, definitions, statement) VALUES \
                       (?, ?, ?, ?, ?, ?, ?, ?)";
        let (TargetOptions { channel, source, .. }, (twin, definitions)) = (&*self.options, more);
        let row = (
            channel,
            source,
            entry.scn.to_string(),
            entry.id.to_string(),
            outcome,
            twin,
            definitions,
            entry.text,
        );
        self.conn.exec_drop(replace, row).await.map_err(|error| self.failed(&error))
    }

    async fn run_as(
        &mut self,
        text: &str,
        schema: &str,
        settings: &SessionSettings,
    ) -> Result<Option<StatementRefusal>, Error> {
        /// ER_DB_CREATE_EXISTS and ER_DB_DROP_EXISTS.
        const SCHEMA_IS_SO_ALREADY: [u16; 2] = [1007, 1008];
        let ran = match (
            session_settings::apply(&mut self.conn, schema, settings).await,
            self.reservation.take(),
        ) {
            (Ok(()), Some(reservation)) => reservation.run(&mut self.conn, text).await,
            (Ok(()), None) => self.conn.run_single(text).await.map(|()| true),
            (Err(refused), _) => Err(refused),
        };
        let ran = match ran {
            Err(error) if is_connection_lost(&error) => return Err(error),
            Err(Error::Server(refusal)) if SCHEMA_IS_SO_ALREADY.contains(&refusal.code) => Ok(true),
            Err(Error::Server(refusal)) => Err(refusal),
            other => Ok(other?),
        };
        set_up(&mut self.conn, SessionRole::Control).await?;
        self.conn.query_drop(TIMEOUTS).await?;
        let refusal = match ran {
            Ok(true) => None,
            Ok(false) => Some(StatementRefusal::Other(format!(
                "it took more than {RESERVED_S} s to find out whether the table was altered at {}. Weft \
                 retries automatically",
                self.options.target
            ))),
            Err(refusal) => Some(self.explain(&refusal).await),
        };
        if settings.time > Micros::ZERO && refusal.is_none() {
            self.conn.query_drop("SET timestamp = DEFAULT").await?;
        }
        Ok(refusal)
    }

    async fn explain(&mut self, refusal: &ServerError) -> StatementRefusal {
        let said =
            format!("{} refused the statement: {} ({})", self.options.target, refusal.message, refusal.code);
        StatementRefusal::Other(match refusal.code {
            1022 | 1062 | 1586 | 1859 => {
                return StatementRefusal::Duplicates(format!(
                    "{said}. It runs automatically once the duplicate values are gone"
                ));
            }
            1050 | 1054 | 1060 | 1061 | 1068 | 1091 | 1826 => {
                return StatementRefusal::OtherShape(format!("{said}. Weft retries automatically"));
            }
            LOCK_WAIT_TIMEOUT => {
                let by = self.oldest_transaction().await;
                return StatementRefusal::InUse(format!(
                    "the table is in use at {}{by}. Weft retries automatically",
                    self.options.target
                ));
            }
            1845 | 1846 => return StatementRefusal::WouldLock(said),
            1227 => {
                let privilege = missing_privilege(&refusal.message).unwrap_or("that privilege");
                format!("{said}. On that server, GRANT {privilege} ON *.* to Weft's account")
            }
            1044 | 1142 | 1370 | 1419 => {
                format!(
                    "{said}. On that server, GRANT CREATE, ALTER, DROP, INDEX, REFERENCES on the channel's \
                     schemas to Weft's account. For stored objects, weft check lists what else it needs"
                )
            }
            _ => format!("{said}. Weft retries automatically"),
        })
    }

    /// Describes the oldest open transaction, which most likely blocks the table. Servers name a metadata
    /// lock's holder only with a plugin or instruments that are off by default.
    async fn oldest_transaction(&mut self) -> String {
        let oldest = "SELECT trx_mysql_thread_id, CAST(trx_started AS CHAR) FROM information_schema.INNODB_TRX WHERE \
                      trx_mysql_thread_id > 0 ORDER BY trx_started LIMIT 1";
        match self.conn.query_first::<(u64, String), _>(oldest).await {
            Ok(Some((id, since))) => format!(", where session {id} has had a transaction open since {since}"),
            _ => " by another session (see SHOW PROCESSLIST)".to_owned(),
        }
    }
}

impl StatementSession for DdlSession {
    fn record(&mut self, scn: Scn) -> BoxFuture<'_, Result<Option<StatementRecord>, TargetError>> {
        async move {
            let select = format!("SELECT outcome, definitions FROM weft.ddl WHERE {OF_STATEMENT}");
            let of = (&self.options.channel, &self.options.source, scn.to_string());
            let row: Option<(String, String)> =
                self.conn.exec_first(select, of).await.map_err(|error| self.failed(&error))?;
            Ok(row.map(|(outcome, before)| {
                if outcome == BEGUN { StatementRecord::Begun(before) } else { StatementRecord::Settled }
            }))
        }
        .boxed()
    }

    fn accounted(
        &mut self,
        ids: Vec<StatementId>,
    ) -> BoxFuture<'_, Result<BTreeSet<StatementId>, TargetError>> {
        async move {
            let found = accounted(&mut self.conn, &self.options, &ids).await;
            found.map_err(|error| self.failed(&error))
        }
        .boxed()
    }

    fn settled(&mut self, id: StatementId) -> BoxFuture<'_, Result<Option<SettledStatement>, TargetError>> {
        async move {
            let select =
                "SELECT twin FROM weft.ddl WHERE origin = ? AND outcome <> ? ORDER BY twin IS NULL LIMIT 1";
            let found = self.conn.exec_first::<Option<String>, _, _>(select, (id.to_string(), BEGUN)).await;
            let found = found.map_err(|error| self.failed(&error))?;
            Ok(found.map(|twin| SettledStatement { twin: twin.and_then(|twin| twin.parse().ok()) }))
        }
        .boxed()
    }

    fn position(&mut self) -> BoxFuture<'_, Result<(u32, LogPosition), TargetError>> {
        async move {
            let server_id = recover::server_id(&mut self.conn).await.map_err(|error| self.failed(&error))?;
            let position = recover::position(&mut self.conn).await.map_err(|error| self.failed(&error))?;
            Ok((server_id, position.ok_or_else(|| TargetError::Refused(no_binlog(&self.options.place())))?))
        }
        .boxed()
    }

    fn look<'a>(
        &'a mut self,
        table: &'a TableName,
        time: Micros,
    ) -> BoxFuture<'a, Result<TableAtServer, TargetError>> {
        async move {
            crate::table_snapshot::read(&mut self.conn, table, time)
                .await
                .map_err(|error| self.failed(&error))
        }
        .boxed()
    }

    fn objects<'a>(
        &'a mut self,
        question: &'a ObjectRequest,
    ) -> BoxFuture<'a, Result<ObjectListing, TargetError>> {
        async move {
            let read = objects::read(&mut self.conn, question).await;
            read.map_err(|error| match error {
                ObjectsError::Query(error) => self.options.failure(&error, "reading stored objects").into(),
                ObjectsError::Hidden(_) => TargetError::Refused(
                    StopCode::MissingPrivilege.because(error.to_string()).context(&self.options.target),
                ),
            })
        }
        .boxed()
    }

    fn reserve<'a>(
        &'a mut self,
        table: &'a TableName,
    ) -> BoxFuture<'a, Result<Option<StatementRefusal>, TargetError>> {
        async move {
            let reader = connect(&self.options.endpoint, SessionRole::Control).await?;
            match Reservation::take(&mut self.conn, reader, table).await {
                Ok(reservation) => {
                    self.reservation = Some(reservation);
                    Ok(None)
                }
                Err(Error::Server(refusal)) if refusal.code == LOCK_WAIT_TIMEOUT => {
                    Ok(Some(self.explain(&refusal).await))
                }
                Err(error) => Err(self.failed(&error)),
            }
        }
        .boxed()
    }

    fn begin<'a>(
        &'a mut self,
        entry: StatementEntry<'a>,
        before: &'a str,
        (line, epoch): (Option<QueueId>, Epoch),
    ) -> BoxFuture<'a, Result<(), TargetError>> {
        async move {
            let select = "SELECT epoch FROM weft.mark WHERE channel = ? AND source = ? AND shard = 0";
            let of = (self.options.for_queue(line).marks(), &self.options.source);
            let stored: Option<u64> =
                self.conn.exec_first(select, of).await.map_err(|error| self.failed(&error))?;
            if stored != Some(epoch.0) {
                return Err(TargetError::Fenced(format!(
                    "another node has taken over this direction at {}",
                    self.options.place()
                )));
            }
            self.write(entry, BEGUN, (None, before)).await
        }
        .boxed()
    }

    fn run<'a>(
        &'a mut self,
        entry: StatementEntry<'a>,
        schema: &'a str,
        settings: &'a SessionSettings,
    ) -> BoxFuture<'a, Result<Option<StatementRefusal>, TargetError>> {
        async move {
            let (options, id) = (self.options.clone(), u64::from(self.conn.id()));
            let failed = |error| options.failure(&error, "running a statement");
            let running = async { self.run_as(entry.text, schema, settings).await.map_err(failed) };
            let Some(refusal) = watchdog::while_active::<_, StepFailure>(&options, id, running).await? else {
                return Ok(None);
            };
            let of = (&options.channel, &options.source, entry.scn.to_string());
            self.conn
                .exec_drop(format!("DELETE FROM weft.ddl WHERE {OF_STATEMENT}"), of)
                .await
                .map_err(failed)?;
            Ok(Some(refusal))
        }
        .boxed()
    }

    fn settle<'a>(
        &'a mut self,
        entry: StatementEntry<'a>,
        how: Settlement,
    ) -> BoxFuture<'a, Result<(), TargetError>> {
        async move {
            let outcome = match how {
                Settlement::Ran => "ran",
                Settlement::Needless | Settlement::DoneBy(_) => "needless",
                Settlement::Twin(_) => "twin",
                Settlement::Echo(_) => "echo",
                Settlement::Skipped => "skipped",
            };
            self.write(entry, outcome, (how.twin().map(|twin| twin.to_string()), "")).await?;
            let trim = format!(
                "DELETE FROM weft.ddl WHERE at < NOW() - INTERVAL {KEPT_DAYS} DAY ORDER BY at LIMIT 10"
            );
            // The lock is released explicitly, because the server may take a while to end a closed session,
            // and the next statement would wait.
            self.conn
                .query_drop(format!("{trim}; DO RELEASE_ALL_LOCKS()"))
                .await
                .map_err(|error| self.failed(&error))
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::missing_privilege;

    #[test]
    fn the_advice_names_the_narrowest_privilege_that_the_server_asks_for() {
        for (named, narrowest) in [
            ("SUPER, BINLOG REPLAY", "BINLOG REPLAY"),
            ("SUPER, SYSTEM_VARIABLES_ADMIN or SESSION_VARIABLES_ADMIN", "SESSION_VARIABLES_ADMIN"),
            ("FILE", "FILE"),
        ] {
            let message = format!(
                "Access denied; you need (at least one of) the {named} privilege(s) for this operation"
            );
            assert_eq!(missing_privilege(&message), Some(narrowest));
        }
    }
}
