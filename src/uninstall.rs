//! `weft uninstall`: prints the positions from which native replication can continue, and then drops Weft's
//! schema.
//!
//! The DROP is not written to the binlog. Otherwise it would run on every native replica that starts from the
//! printed position, and on other sites' servers, whose own schema `weft` may still be in use. As a result,
//! the instance's own native replicas keep an unused schema, and the report has the statement that removes
//! it.

mod report;

use std::time::Duration;

use mysql_async::Error;
use weft_core::capture::mark::Mark;
use weft_core::capture::mark::runs::AppliedSet;
use weft_core::common::tables::WEFT_SCHEMA;

pub use report::{Inbound, UninstallReport};
use weft_mysql::apply::HELD_QUEUES_GUARD;
use weft_mysql::checked_query::CheckedQuery;
use weft_mysql::conn::Conn;
use weft_mysql::connect::{ConnectError, Endpoint, SessionRole, cause, connect};
use weft_mysql::dialect::Dialect;
use weft_mysql::identify::consistent_position;
use weft_mysql::schema::{account, owner_lock, source_grants};

/// A running node updates its heartbeat within this time. The default period is 1 s.
const HEARTBEAT_WATCH: Duration = Duration::from_millis(2500);
/// The timeout of each statement. A DROP may wait for transactions that read the tables.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(30);

/// Why the schema was not dropped.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UninstallError {
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error(
        "Weft is still using {address}: {what}; first remove the instance from the configuration, or stop \
         its nodes"
    )]
    Alive { address: String, what: String },
    #[error(
        "cannot read the position of channel {channel} from {source_instance} (shard {shard}) in weft.mark \
         at {address}: {cause}; use the release of Weft that wrote it, or drop the schema weft yourself"
    )]
    Mark { address: String, channel: String, source_instance: String, shard: u16, cause: String },
    #[error(
        "channel {channel} has held tables at {address}, so no single binlog position is valid for all \
         tables; start the nodes and resolve the tables in weft held list first, or drop the schema weft \
         yourself"
    )]
    Held { address: String, channel: String },
    #[error("{what} failed at {address}: {cause}{fix}")]
    Statement { address: String, what: &'static str, cause: String, fix: String },
    #[error("{address} did not respond within {} s while Weft was {what}; try again", STATEMENT_TIMEOUT.as_secs())]
    Silent { address: String, what: &'static str },
}

/// A row of `weft.mark`.
struct MarkRow {
    channel: String,
    source: String,
    shard: u16,
    body: Vec<u8>,
}

/// Checks that no node is using the instance, passes the report to `say`, and drops the schema. The schema is
/// never dropped before `say` was called. An instance without the schema is only reported.
pub async fn run(endpoint: &Endpoint, say: impl FnOnce(&UninstallReport)) -> Result<(), UninstallError> {
    let mut session = UninstallSession {
        conn: connect(endpoint, SessionRole::Control).await?,
        address: endpoint.address(),
        user: endpoint.user.clone(),
    };
    let there = "SELECT 1 FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = ?";
    let installed: Option<u8> = session
        .run("looking for the schema weft", async |conn| conn.exec_first(there, (WEFT_SCHEMA,)).await)
        .await?;
    if installed.is_none() {
        say(&session.report(false, Vec::new()).await?);
        return Ok(());
    }
    // This comes first, so that a missing privilege is found before anything is printed or changed.
    session
        .run("switching the binlog off for this session", async |conn| {
            conn.query_drop("SET SESSION sql_log_bin = 0, lock_wait_timeout = 20").await
        })
        .await?;
    let marks = session.marks().await?;
    session.take_locks(&marks).await?;
    session.refuse_moving_heartbeat().await?;
    let inbound = session.inbound(marks)?;
    say(&session.report(true, inbound).await?);
    session.run("dropping the schema weft", async |conn| conn.query_drop("DROP DATABASE `weft`").await).await
}

struct UninstallSession {
    conn: Conn,
    address: String,
    user: String,
}

impl UninstallSession {
    async fn run<T>(
        &mut self,
        what: &'static str,
        statement: impl AsyncFnOnce(&mut Conn) -> Result<T, Error>,
    ) -> Result<T, UninstallError> {
        match tokio::time::timeout(STATEMENT_TIMEOUT, statement(&mut self.conn)).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) => {
                let fix = fix(self.conn.dialect(), &self.user, &error);
                let (address, cause) = (self.address.clone(), cause(&error));
                Err(UninstallError::Statement { address, what, cause, fix })
            }
            Err(_) => Err(UninstallError::Silent { address: self.address.clone(), what }),
        }
    }

    async fn marks(&mut self) -> Result<Vec<MarkRow>, UninstallError> {
        let select = "SELECT `channel`, `source`, `shard`, `body` FROM `weft`.`mark` ORDER BY `channel`, `source`, `shard`";
        let rows: Vec<(String, String, u16, Vec<u8>)> =
            self.run("reading weft.mark", async |conn| if_there(conn.query(select).await)).await?;
        let mark = |(channel, source, shard, body)| MarkRow { channel, source, shard, body };
        Ok(rows.into_iter().map(mark).collect())
    }

    /// Takes the locks of all shards, so that none has an owner and none can get one.
    async fn take_locks(&mut self, marks: &[MarkRow]) -> Result<(), UninstallError> {
        for mark in marks {
            let name = owner_lock(&mark.channel, &mark.source, mark.shard);
            let taken: Option<Option<u8>> = self
                .run("acquiring the locks of the applier connections", async |conn| {
                    conn.exec_first("SELECT GET_LOCK(?, 0)", (&name,)).await
                })
                .await?;
            if taken.flatten() != Some(1) {
                let what = format!(
                    "channel {} is applying changes from {} (shard {})",
                    mark.channel, mark.source, mark.shard
                );
                return Err(UninstallError::Alive { address: self.address.clone(), what });
            }
        }
        Ok(())
    }

    /// Fails if a heartbeat changes between two reads. One read would prove nothing, because a node's clock
    /// may be far from the server's.
    async fn refuse_moving_heartbeat(&mut self) -> Result<(), UninstallError> {
        let before = self.heartbeats().await?;
        tokio::time::sleep(HEARTBEAT_WATCH).await;
        let after = self.heartbeats().await?;
        match after.iter().find(|beat| !before.contains(beat)) {
            None => Ok(()),
            Some((instance, _, node)) => {
                let what = format!("node {node} is writing the heartbeat of {instance}");
                Err(UninstallError::Alive { address: self.address.clone(), what })
            }
        }
    }

    async fn heartbeats(&mut self) -> Result<Vec<(String, u64, String)>, UninstallError> {
        let select = "SELECT `instance`, `written`, `node` FROM `weft`.`heartbeat` \
                      WHERE `instance` NOT LIKE '/feeds/%'";
        self.run("reading weft.heartbeat", async |conn| if_there(conn.query(select).await)).await
    }

    /// What each channel has applied, over all its shards.
    fn inbound(&self, marks: Vec<MarkRow>) -> Result<Vec<Inbound>, UninstallError> {
        let mut inbound: Vec<Inbound> = Vec::new();
        for row in marks {
            if row.shard == HELD_QUEUES_GUARD {
                return Err(UninstallError::Held { address: self.address.clone(), channel: row.channel });
            }
            let mark = Mark::decode(&row.body).map_err(|error| UninstallError::Mark {
                address: self.address.clone(),
                channel: row.channel.clone(),
                source_instance: row.source.clone(),
                shard: row.shard,
                cause: error.to_string(),
            })?;
            match inbound.last_mut() {
                Some(last) if last.channel == row.channel && last.source == row.source => last.add(mark),
                _ => {
                    let applied = AppliedSet::new(mark.watermark, mark.runs.iter().copied());
                    inbound.push(Inbound {
                        channel: row.channel,
                        source: row.source,
                        applied,
                        runs: mark.runs,
                    });
                }
            }
        }
        Ok(inbound)
    }

    async fn report(
        &mut self,
        installed: bool,
        inbound: Vec<Inbound>,
    ) -> Result<UninstallReport, UninstallError> {
        let position =
            self.run("reading the binlog position", async |conn| consistent_position(conn).await).await?;
        let dialect = self.conn.dialect();
        Ok(UninstallReport { address: self.address.clone(), dialect, installed, position, inbound })
    }
}

/// Treats a missing table as empty, so that an incomplete installation can be removed too.
fn if_there<T>(rows: Result<Vec<T>, Error>) -> Result<Vec<T>, Error> {
    const ER_NO_SUCH_TABLE: u16 = 1146;
    match rows {
        Err(Error::Server(error)) if error.code == ER_NO_SUCH_TABLE => Ok(Vec::new()),
        rows => rows,
    }
}

fn fix(dialect: Dialect, user: &str, error: &Error) -> String {
    match error {
        Error::Server(server) if matches!(server.code, 1044 | 1142 | 1227) => format!(
            "; as an administrator run: {}; GRANT {} ON *.* TO {}",
            source_grants(dialect, user),
            dialect.unlogged_privilege(),
            account(user)
        ),
        _ => String::from("; try again"),
    }
}
