//! The merger's sessions at a member of a global binlog: they write `weft.barrier`, prune `weft.omit`, and read the
//! definitions of the member's tables.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use mysql_async::Error;
use weft_actors::global::ports::{MemberServer, StoredBarrier};
use weft_actors::ports::SourceError;
use weft_core::capture::pipeline::member::BarrierRound;
use weft_core::outputs::global::release::MergerTerm;
use weft_core::outputs::global::route::GlobalRoutes;
use weft_core::outputs::global::schema::MemberTables;

use super::checked_query::CheckedQuery;
use super::conn::Conn;
use super::dialect::TAKES_WRITES;
use super::install::{create_if_missing, create_missing};
use super::member_tables;
use super::reusable_session::ReusableSession;
use super::schema::WeftTable;
use super::servers::Servers;

const BARRIER_TIMEOUT: Duration = Duration::from_secs(5);
const CONTROL_TIMEOUT: Duration = Duration::from_secs(60);
/// The schema or the table does not exist.
const MISSING: [u16; 2] = [1049, 1146];

/// The tables that only members have.
pub const MEMBER_TABLES: [WeftTable; 2] = [
    WeftTable {
        name: "barrier",
        create: "CREATE TABLE IF NOT EXISTS `weft`.`barrier` (
  `name` VARBINARY(255) NOT NULL PRIMARY KEY,
  `round` BIGINT UNSIGNED NOT NULL,
  `term` BIGINT UNSIGNED NOT NULL
) ENGINE = InnoDB",
    },
    WeftTable {
        name: "omit",
        create: "CREATE TABLE IF NOT EXISTS `weft`.`omit` (
  `id` BIGINT UNSIGNED NOT NULL AUTO_INCREMENT PRIMARY KEY
) ENGINE = InnoDB",
    },
];

/// One member, for one global instance.
pub struct MemberSessions {
    /// The full name of the global instance.
    global: String,
    routes: Arc<GlobalRoutes>,
    servers: Arc<Servers>,
    /// Barriers have their own connection, so that a slow query does not delay them.
    barriers: ReusableSession,
    control: ReusableSession,
}

impl MemberSessions {
    /// `servers` must not be those of capture, which decides for itself when the primary has changed.
    pub fn new(global: &str, routes: GlobalRoutes, servers: Arc<Servers>) -> MemberSessions {
        MemberSessions {
            global: global.to_owned(),
            routes: Arc::new(routes),
            barriers: ReusableSession::new(servers.clone(), BARRIER_TIMEOUT),
            control: ReusableSession::new(servers.clone(), CONTROL_TIMEOUT),
            servers,
        }
    }

    /// Runs a call at the primary. After a failure, the next call looks for the primary again.
    async fn run<T, F>(&self, session: &ReusableSession, what: &str, call: F) -> Result<T, SourceError>
    where
        F: for<'a> Fn(&'a mut Conn) -> BoxFuture<'a, Result<T, Error>> + Send + Sync,
    {
        if !self.servers.is_known() {
            self.servers.find(None).await?;
        }
        session.run(what, call).await.inspect_err(|_| self.servers.forget())
    }
}

async fn read(conn: &mut Conn, global: String) -> Result<Option<StoredBarrier>, Error> {
    let select = "SELECT `round`, `term` FROM `weft`.`barrier` WHERE `name` = ?";
    match conn.exec_first::<(u64, u64), _, _>(select, (global,)).await {
        Err(Error::Server(error)) if MISSING.contains(&error.code) => Ok(None),
        row => {
            Ok(row?.map(|(round, term)| StoredBarrier { round: BarrierRound(round), term: MergerTerm(term) }))
        }
    }
}

/// Writes nothing on a read-only server, even if the account could, because that server was demoted.
async fn raise(conn: &mut Conn, global: String, to: StoredBarrier) -> Result<StoredBarrier, Error> {
    // Each merger starts with round 0.
    if to.round == BarrierRound(0) {
        conn.require_writable().await?;
        create_missing(conn).await?;
        for table in MEMBER_TABLES {
            create_if_missing(conn, table).await?;
        }
    }
    let write = format!(
        "INSERT INTO `weft`.`barrier` (`name`, `round`, `term`) SELECT ?, ?, ? FROM DUAL WHERE {TAKES_WRITES} \
         ON DUPLICATE KEY UPDATE `round` = IF(`term` <= VALUES(`term`), GREATEST(`round`, VALUES(`round`)), `round`), \
         `term` = GREATEST(`term`, VALUES(`term`))"
    );
    conn.exec_drop(write, (&global, to.round.0, to.term.0)).await?;
    Ok(read(conn, global).await?.unwrap_or_default())
}

/// Deletes by id, because a range would wait for the applications' open transactions, and block their inserts.
async fn prune(conn: &mut Conn) -> Result<(), Error> {
    let ids: Vec<u64> = conn.query("SELECT `id` FROM `weft`.`omit` LIMIT 10000").await?;
    for id in ids {
        conn.exec_drop(format!("DELETE FROM `weft`.`omit` WHERE `id` = ? AND {TAKES_WRITES}"), (id,)).await?;
    }
    Ok(())
}

impl MemberServer for MemberSessions {
    fn barrier(&self) -> BoxFuture<'_, Result<Option<StoredBarrier>, SourceError>> {
        self.run(&self.barriers, "reading weft.barrier", move |conn| read(conn, self.global.clone()).boxed())
            .boxed()
    }

    fn raise(&self, to: StoredBarrier) -> BoxFuture<'_, Result<StoredBarrier, SourceError>> {
        async move {
            let stored = self
                .run(&self.barriers, "writing weft.barrier", |conn| {
                    raise(conn, self.global.clone(), to).boxed()
                })
                .await?;
            if stored.round < to.round || stored.term < to.term {
                self.servers.forget();
            }
            Ok(stored)
        }
        .boxed()
    }

    fn tables(&self) -> BoxFuture<'_, Result<MemberTables, SourceError>> {
        self.run(&self.control, "reading the definitions of the tables", move |conn| {
            let routes = self.routes.clone();
            async move { member_tables::read(conn, &routes).await }.boxed()
        })
        .boxed()
    }

    fn prune(&self) -> BoxFuture<'_, Result<(), SourceError>> {
        self.run(&self.control, "pruning weft.omit", |conn| prune(conn).boxed()).boxed()
    }
}
