//! The session through which copies and feeds look at an instance's tables and read their rows. It hides whether the
//! instance is a server or a global one.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use weft_actors::global::GlobalLog;
use weft_actors::node::fill::{ChunkQuery, CopyError};
use weft_actors::ports::TargetError;
use weft_core::apply::copy::chunk::{ChunkRows, KeyCursor};
use weft_core::apply::copy::job::Inspection;
use weft_core::common::scn::LogPosition;
use weft_core::common::tables::{NameCase, TableFilter, TableName};
use weft_mysql::apply::table_session::TableSession;
use weft_mysql::global::{GlobalMembers, MergedReader};
use weft_mysql::servers::Servers;

/// The callers retry, and some must reply to another node within five seconds.
const SYNC_MAX: Duration = Duration::from_secs(3);

/// Waits until a global binlog has everything that its members committed before the call. Returns its server id and end.
///
/// # Errors
/// This node does not merge, or the log is stalled or far behind.
pub async fn global_end(log: &GlobalLog) -> Result<(u32, LogPosition), TargetError> {
    let behind = |_| {
        TargetError::Unreachable(
            "the global binlog is behind its members; run weft instance show to see why".to_owned(),
        )
    };
    let end = timeout(SYNC_MAX, log.sync())
        .await
        .map_err(behind)?
        .map_err(|why| TargetError::Unreachable(why.to_string()))?
        .end;
    let server_id = log.released().listing().newest().map_or(0, |file| file.server.server_id);
    Ok((server_id, LogPosition { log_index: end.number, log_pos: end.position }))
}

/// Where an instance's tables are.
#[derive(Clone)]
pub enum TableOrigin {
    Server(Arc<Servers>),
    Global(Arc<GlobalMembers>, Arc<GlobalLog>),
}

impl TableOrigin {
    /// # Errors
    /// This and the methods of the session fail as those of a [`TableSession`] do.
    pub async fn open(&self, instance: &str) -> Result<SourceSession, TargetError> {
        Ok(match self {
            TableOrigin::Server(servers) => {
                TableSession::open(servers.primary().endpoint, instance).await?.into()
            }
            TableOrigin::Global(members, log) => {
                SourceSession::Global(MergedReader::new(members.clone()), log.clone())
            }
        })
    }
}

/// Its methods are those of [`TableSession`].
pub enum SourceSession {
    Server(Box<TableSession>),
    Global(MergedReader, Arc<GlobalLog>),
}

impl From<TableSession> for SourceSession {
    fn from(session: TableSession) -> SourceSession {
        SourceSession::Server(Box::new(session))
    }
}

impl SourceSession {
    pub async fn tables(
        &mut self,
        chosen: &TableFilter,
        without: &TableFilter,
    ) -> Result<Vec<TableName>, TargetError> {
        match self {
            SourceSession::Server(session) => session.tables(chosen, without).await,
            SourceSession::Global(reader, _) => {
                let case = reader.name_case().await?;
                let [chosen, without] = [chosen, without].map(|filter| case.filter(filter.clone()));
                let names = reader.list().await?.0.keys();
                Ok(names.filter(|name| chosen.chooses(name) && !without.chooses(name)).cloned().collect())
            }
        }
    }

    pub async fn name_case(&mut self) -> Result<NameCase, TargetError> {
        match self {
            SourceSession::Server(session) => session.name_case().await,
            SourceSession::Global(reader, _) => reader.name_case().await,
        }
    }

    pub async fn inspect(&mut self, names: &[TableName]) -> Result<Inspection, TargetError> {
        match self {
            SourceSession::Server(session) => session.inspect(names).await,
            SourceSession::Global(reader, _) => reader.inspect(names).await,
        }
    }

    pub async fn position(&mut self) -> Result<(u32, LogPosition), TargetError> {
        match self {
            SourceSession::Server(session) => session.position().await,
            SourceSession::Global(_, log) => global_end(log).await,
        }
    }

    pub async fn chunk_with_keys(
        &mut self,
        query: &ChunkQuery,
        keys: Option<&mut Vec<KeyCursor>>,
    ) -> Result<(ChunkRows, (u32, LogPosition)), CopyError> {
        match self {
            SourceSession::Server(session) => session.chunk_with_keys(query, keys).await,
            SourceSession::Global(reader, log) => {
                Ok((reader.chunk(query, keys).await?, global_end(log).await?))
            }
        }
    }

    /// The session at the server, for what a global instance does not have: repairs, stored objects, and tables without
    /// a key.
    pub fn into_server(self) -> Result<TableSession, TargetError> {
        match self {
            SourceSession::Server(session) => Ok(*session),
            SourceSession::Global(..) => Err(TargetError::Unreachable(
                "a global instance supports neither repairs, stored objects, nor copies of tables without a primary key"
                    .to_owned(),
            )),
        }
    }
}
