//! A real server that replicates from a binlog server, and a reader that watches the sum of its accounts.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use mysql_async::Row;
use mysql_async::prelude::Queryable;
use tokio::task::JoinHandle;

use super::{LogEnd, REPLICA_PASSWORD, REPLICA_USER, Shards};
use crate::nodes::PATIENCE;
use crate::servers::{Flavour, Server, ServerOptions};
use crate::wait::wait_until;

const READ_PAUSE: Duration = Duration::from_millis(3);

/// A stock server that replicates with four workers.
pub struct GlobalReplica {
    pub server: Server,
}

impl GlobalReplica {
    /// Starts an empty server that replicates nothing yet.
    pub async fn start(flavour: Flavour, server_id: u32) -> GlobalReplica {
        let server = Server::start(ServerOptions::of(flavour, server_id)).await;
        let workers =
            if flavour.is_mariadb() { "slave_parallel_threads" } else { "replica_parallel_workers" };
        server.execute(&format!("SET GLOBAL {workers} = 4")).await;
        GlobalReplica { server }
    }

    /// Starts an empty server that reads the whole log from the first node, and waits until it has caught up. The log
    /// creates its tables.
    pub async fn of(shards: &Shards) -> GlobalReplica {
        let replica = GlobalReplica::start(shards.flavour, 90).await;
        replica.attach(shards.binlog_port(0), None).await;
        replica.catch_up(&shards.sync().await).await;
        replica
    }

    fn is_mariadb(&self) -> bool {
        self.server.flavour().is_mariadb()
    }

    /// Replicates from this port of 127.0.0.1: from a file and position, or otherwise by GTID.
    pub async fn attach(&self, port: u16, position: Option<(&str, u64)>) {
        self.detach().await;
        let from = match (position, self.is_mariadb()) {
            (None, true) => "@_USE_GTID = slave_pos".to_owned(),
            (None, false) => "@_AUTO_POSITION = 1".to_owned(),
            (Some((file, at)), true) => format!("@_USE_GTID = no, @_LOG_FILE = '{file}', @_LOG_POS = {at}"),
            (Some((file, at)), false) => {
                format!("@_AUTO_POSITION = 0, @_LOG_FILE = '{file}', @_LOG_POS = {at}")
            }
        };
        let options = format!(
            "@_HOST = '127.0.0.1', @_PORT = {port}, @_USER = '{REPLICA_USER}', @_PASSWORD = '{REPLICA_PASSWORD}', \
             @_CONNECT_RETRY = 1, {from}"
        );
        let sql = match self.is_mariadb() {
            true => format!("CHANGE MASTER TO {}", options.replace('@', "MASTER")),
            false => format!(
                "CHANGE REPLICATION SOURCE TO {}, SOURCE_SSL = 0, GET_SOURCE_PUBLIC_KEY = 1, SOURCE_RETRY_COUNT = 1000",
                options.replace('@', "SOURCE")
            ),
        };
        self.server.execute(&format!("{sql}; START REPLICA")).await;
    }

    pub async fn detach(&self) {
        self.server.execute("STOP REPLICA").await;
    }

    /// A column of `SHOW REPLICA STATUS`, by MySQL's name for it.
    pub async fn status(&self, column: &str) -> String {
        let old = column.replace("Source", "Master").replace("Replica", "Slave");
        let rows: Vec<Row> = self.server.query("SHOW REPLICA STATUS").await;
        let name = if self.is_mariadb() { old.as_str() } else { column };
        rows.first().and_then(|row| row.get::<Option<String>, _>(name)).flatten().unwrap_or_default()
    }

    /// The file and position of the source up to which transactions are applied.
    pub async fn applied_position(&self) -> (String, u64) {
        let position = self.status("Exec_Source_Log_Pos").await.parse().unwrap_or(0);
        (self.status("Relay_Source_Log_File").await, position)
    }

    /// Waits until the replica has applied the log up to `end`. Panics at once if its applier has failed.
    pub async fn catch_up(&self, end: &LogEnd) {
        let gtid = &end.gtid;
        let sql = match self.is_mariadb() {
            true => format!("SELECT MASTER_GTID_WAIT('{gtid}', 0.5)"),
            false => format!("SELECT WAIT_FOR_EXECUTED_GTID_SET('{gtid}', 0.5)"),
        };
        wait_until(PATIENCE, &format!("the replica reaches {gtid}"), async || {
            if self.server.text(&sql).await == ["0"] {
                return Ok(());
            }
            let error = self.status("Last_SQL_Error").await;
            assert!(error.is_empty(), "the replica failed: {error}\n{}", self.server.log());
            Err(format!("{:?} {}", self.applied_position().await, self.status("Last_IO_Error").await))
        })
        .await;
    }

    /// The rows of a query, as sorted [text](Server::text).
    pub async fn rows(&self, sql: &str) -> Vec<String> {
        let mut rows = self.server.text(sql).await;
        rows.sort();
        rows
    }
}

/// Reads `SUM(balance)` of a table again and again.
pub struct SumWatch {
    stop: Arc<AtomicBool>,
    /// The number of reads, and the sums that were wrong.
    task: JoinHandle<(u64, Vec<Option<i64>>)>,
}

impl SumWatch {
    pub async fn start(server: &Server, table: &str, expected: i64) -> SumWatch {
        let (mut conn, stop) = (server.conn().await, Arc::new(AtomicBool::new(false)));
        let (sql, stopped) = (format!("SELECT CAST(SUM(balance) AS SIGNED) FROM {table}"), stop.clone());
        let task = tokio::spawn(async move {
            let (mut reads, mut wrong) = (0, Vec::new());
            while reads == 0 || !stopped.load(Ordering::Relaxed) {
                match conn.query_first::<Option<i64>, _>(&sql).await {
                    Ok(sum) => {
                        reads += 1;
                        wrong.extend(sum.filter(|sum| *sum != Some(expected)));
                    }
                    // The table was rebuilt after the read began.
                    Err(mysql_async::Error::Server(error)) if error.code == 1412 => {}
                    Err(error) => panic!("{sql}: {error}"),
                }
                tokio::time::sleep(READ_PAUSE).await;
            }
            (reads, wrong)
        });
        SumWatch { stop, task }
    }

    /// Returns the number of reads. Panics if any of them saw another sum.
    pub async fn finish(self) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        let (reads, wrong) = self.task.await.expect("the reader does not panic");
        let first = &wrong[..wrong.len().min(10)];
        assert!(wrong.is_empty(), "{} of {reads} reads saw a wrong sum, such as {first:?}", wrong.len());
        reads
    }
}
