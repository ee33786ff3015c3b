//! `weft.migration`: the [approvals](weft_core::apply::hold::approval) of the migrations that were run at an instance.
//!
//! They are stored in the instance itself, so they outlast its nodes and reach its replicas. Expiry goes by the server's
//! clock. The table is created with the first approval.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use mysql_async::{Error, Params, Value};
use weft_actors::ports::SourceError;
use weft_core::apply::hold::approval::{Approval, ApprovalState, RENEWED_WITHIN_S};
use weft_core::capture::ddl::objects::signature::shortened;
use weft_core::capture::ddl::origin::StatementId;
use weft_core::common::instance::DirectionName;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::{LogPosition, Scn};
use weft_core::common::time::Micros;

use super::checked_query::CheckedQuery;
use super::conn::Conn;
use super::identify::binlog_position;
use super::install::create_if_missing;
use super::reusable_session::ReusableSession;
use super::schema::{MIGRATION, SKIPPED_GAP};
use super::servers::Servers;

/// Shorter than the timeout of the requesting node.
const TIMEOUT: Duration = Duration::from_secs(4);
/// As long as the records in `weft.ddl` are kept.
const KEPT_DAYS: u32 = 400;
const NO_SUCH_TABLE: u16 = 1146;
const IS_RUNNING: &str = "finished = 0 AND expires > UNIX_TIMESTAMP()";

type ApprovalRow = (String, String, String, u8, u64, String, String, u8);

/// The approvals of one instance, on a session of their own.
#[derive(Debug)]
pub struct MigrationStore {
    instance: String,
    session: ReusableSession,
}

impl MigrationStore {
    /// Does not connect yet.
    pub fn new(instance: &str, servers: Arc<Servers>) -> MigrationStore {
        MigrationStore { instance: instance.to_owned(), session: ReusableSession::new(servers, TIMEOUT) }
    }

    /// Returns the primary's server id and the end of its binlog, or `None` if binary logging is off.
    ///
    /// # Errors
    /// This and the following methods fail if the server does not respond, or rejects a statement.
    pub async fn position(&self) -> Result<Option<(u32, LogPosition)>, SourceError> {
        self.session.run("reading the binlog position", |conn| position(conn).boxed()).await
    }

    /// Stores a new approval. Storing it again changes nothing.
    pub async fn insert(&self, approval: &Approval) -> Result<(), SourceError> {
        let insert = format!(
            "INSERT INTO weft.migration (instance, id, channel, who, may_destroy, started, after_scn, through_scn, expires) \
             VALUES (?, ?, ?, ?, ?, ?, ?, ?, UNIX_TIMESTAMP() + {RENEWED_WITHIN_S}) ON DUPLICATE KEY UPDATE id = id"
        );
        let Approval { id, channel, who, may_destroy, started, after, through, .. } = approval;
        let values = vec![
            self.instance.as_str().into(),
            id.as_str().into(),
            channel.as_str().into(),
            who.as_str().into(),
            u8::from(*may_destroy).into(),
            started.0.into(),
            after.to_string().into(),
            through.to_string().into(),
        ];
        let trim =
            format!("DELETE FROM weft.migration WHERE expires < UNIX_TIMESTAMP() - {KEPT_DAYS} * 86400");
        self.write(trim, Vec::new()).await?;
        self.write(insert, values).await
    }

    /// Extends the range of a running approval of `who`, and finishes the approval if `is_last`. Others stay as they are.
    pub async fn extend(&self, id: &str, who: &str, through: Scn, is_last: bool) -> Result<(), SourceError> {
        let update = format!(
            "UPDATE weft.migration SET through_scn = GREATEST(through_scn, ?), finished = ?, expires = UNIX_TIMESTAMP() + \
             {RENEWED_WITHIN_S} WHERE instance = ? AND id = ? AND who = ? AND {IS_RUNNING}"
        );
        let (through, instance) = (through.to_string(), self.instance.as_str());
        self.write(
            update,
            vec![through.into(), u8::from(is_last).into(), instance.into(), id.into(), who.into()],
        )
        .await
    }

    pub async fn get(&self, id: &str) -> Result<Option<Approval>, SourceError> {
        Ok(self.read("id = ?", id.to_owned()).await?.pop())
    }

    /// The approvals that are running, or whose range ends at or after this SCN.
    pub async fn reaching(&self, scn: Scn) -> Result<Vec<Approval>, SourceError> {
        self.read(&format!("(through_scn >= ? OR {IS_RUNNING})"), scn.to_string()).await
    }

    /// At the target of a direction: the statements of a migration at `origin` that the direction has finished with.
    /// Each comes with its SCN at `origin`, and with whether it was skipped.
    pub async fn settled(
        &self,
        direction: &DirectionName,
        origin: InstanceId,
        (after, through): (Scn, Scn),
        of_objects: &[Scn],
    ) -> Result<Vec<(Scn, bool)>, SourceError> {
        // A statement on a stored object is recorded under a hash of its SCN, so it is not in the range.
        let short: BTreeMap<StatementId, Scn> =
            of_objects.iter().map(|scn| (shortened(StatementId { origin, scn: *scn }), *scn)).collect();
        let ids = short.keys().fold("''".to_owned(), |ids, id| format!("{ids}, '{id}'"));
        let select = format!(
            "SELECT origin, outcome FROM weft.ddl WHERE (origin > ? AND origin <= ? OR origin IN ({ids})) AND \
             channel = ? AND source = ? AND outcome <> 'begun'"
        );
        let [after, through] = [after, through].map(|scn| StatementId { origin, scn }.to_string());
        let values = (after, through, direction.channel.clone(), direction.from.clone());
        let rows = self.session.run("reading weft.ddl", |conn| {
            let (select, values) = (select.clone(), values.clone());
            async move { none_without_table(conn.exec::<(String, String), _, _>(select, values).await) }
                .boxed()
        });
        let settled = |(id, outcome): (String, String)| {
            let id: StatementId = id.parse().ok()?;
            Some((short.get(&id).copied().unwrap_or(id.scn), outcome == "skipped"))
        };
        Ok(rows.await?.into_iter().filter_map(settled).collect())
    }

    /// At the target of a direction: whether it has skipped a gap since this time that began before `end` at its source.
    pub async fn has_skipped_gap(
        &self,
        direction: &DirectionName,
        since: Micros,
        end: Scn,
    ) -> Result<bool, SourceError> {
        let select = "SELECT 1 FROM weft.ddl WHERE origin = '' AND outcome = ? AND channel = ? AND source = ? AND \
                      scn < ? AND UNIX_TIMESTAMP(at) >= ?";
        let values = (
            SKIPPED_GAP,
            direction.channel.clone(),
            direction.from.clone(),
            end.to_string(),
            since.0 / 1_000_000,
        );
        let rows = self.session.run("reading weft.ddl", |conn| {
            let values = values.clone();
            async move { none_without_table(conn.exec::<u8, _, _>(select, values).await) }.boxed()
        });
        Ok(!rows.await?.is_empty())
    }

    async fn write(&self, statement: String, values: Vec<Value>) -> Result<(), SourceError> {
        let values = if values.is_empty() { Params::Empty } else { Params::Positional(values) };
        let written = self.session.run("writing weft.migration", |conn| {
            let (statement, values) = (statement.clone(), values.clone());
            async move {
                conn.require_writable().await?;
                create_if_missing(conn, MIGRATION).await?;
                conn.exec_drop(statement, values).await
            }
            .boxed()
        });
        written.await
    }

    /// `condition` has one parameter.
    async fn read(&self, condition: &str, value: String) -> Result<Vec<Approval>, SourceError> {
        let select = format!(
            "SELECT id, channel, who, may_destroy, started, after_scn, through_scn, IF({IS_RUNNING}, 2, finished) FROM \
             weft.migration WHERE instance = ? AND {condition}"
        );
        let rows = self.session.run("reading weft.migration", |conn| {
            let (select, values) = (select.clone(), (self.instance.clone(), value.clone()));
            async move { none_without_table(conn.exec::<ApprovalRow, _, _>(select, values).await) }.boxed()
        });
        Ok(rows.await?.into_iter().filter_map(approval_of).collect())
    }
}

async fn position(conn: &mut Conn) -> Result<Option<(u32, LogPosition)>, Error> {
    let server_id: Option<u32> = conn.query_first("SELECT @@GLOBAL.server_id").await?;
    let end = binlog_position(conn).await?;
    Ok(server_id.zip(end.and_then(|(file, log_pos)| LogPosition::in_file(&file, log_pos))))
}

fn none_without_table<T>(rows: Result<Vec<T>, Error>) -> Result<Vec<T>, Error> {
    match rows {
        Err(Error::Server(error)) if error.code == NO_SUCH_TABLE => Ok(Vec::new()),
        rows => rows,
    }
}

/// A row that cannot be read approves nothing.
fn approval_of(
    (id, channel, who, may_destroy, started, after, through, state): ApprovalRow,
) -> Option<Approval> {
    let state = match state {
        0 => ApprovalState::Expired,
        1 => ApprovalState::Finished,
        _ => ApprovalState::Running,
    };
    let (after, through) = (after.parse().ok()?, through.parse().ok()?);
    Some(Approval {
        id,
        channel,
        who,
        may_destroy: may_destroy != 0,
        started: Micros(started),
        after,
        through,
        state,
    })
}
