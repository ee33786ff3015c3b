//! A native replica of several shards, which is the baseline for the global binlog.

use std::time::{Duration, Instant};

use crate::bench::CATCH_UP_MAX;
use crate::servers::{Server, ServerOptions};

/// A multi-source replica with a binlog. It replicates only while it [catches up](MultiSource::catch_up).
pub struct MultiSource {
    pub server: Server,
}

impl MultiSource {
    /// Starts the replica, and gives it what the shards have so far.
    pub async fn start(options: ServerOptions, shards: &[Server]) -> MultiSource {
        let options =
            options.arg("--replicate-wild-do-table=bench%.%").arg("--replicate-wild-do-table=shop.%");
        let server = Server::start(options).await;
        for shard in shards {
            let (name, port) = (format!("'s{}'", shard.server_id()), shard.port());
            let sql = match server.flavour().is_mariadb() {
                true => format!(
                    "CHANGE MASTER {name} TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {port}, MASTER_USER = 'root', \
                     MASTER_USE_GTID = slave_pos"
                ),
                false => format!(
                    "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = {port}, SOURCE_USER = 'root', \
                     SOURCE_AUTO_POSITION = 1, SOURCE_SSL = 0, GET_SOURCE_PUBLIC_KEY = 1 FOR CHANNEL {name}"
                ),
            };
            server.execute(&sql).await;
        }
        let replica = MultiSource { server };
        replica.catch_up(shards, 1).await;
        replica
    }

    /// From now on, the changes of these tables go only into the binlog.
    pub async fn discard_rows(&self, tables: &[String]) {
        if self.server.flavour().is_mariadb() {
            self.server.execute("INSTALL SONAME 'ha_blackhole'").await;
        }
        for table in tables {
            self.server
                .execute(&format!("SET sql_log_bin = 0; ALTER TABLE {table} ENGINE = BLACKHOLE"))
                .await;
        }
    }

    /// Returns how long it took to apply everything that the shards have. MariaDB's workers serve all shards, whereas
    /// MySQL has that many for each.
    pub async fn catch_up(&self, shards: &[Server], workers: u32) -> Duration {
        let [executed, setting, start, wait, stop, status] = match self.server.flavour().is_mariadb() {
            true => [
                "gtid_binlog_pos",
                "slave_parallel_threads",
                "START ALL SLAVES",
                "MASTER_GTID_WAIT",
                "STOP ALL SLAVES",
                "SHOW ALL SLAVES STATUS",
            ],
            false => [
                "gtid_executed",
                "replica_parallel_workers",
                "START REPLICA",
                "WAIT_FOR_EXECUTED_GTID_SET",
                "STOP REPLICA",
                "SHOW REPLICA STATUS",
            ],
        };
        let mut gtids = Vec::new();
        for shard in shards {
            gtids.extend(shard.text(&format!("SELECT @@GLOBAL.{executed}")).await);
        }
        self.server.execute(&format!("SET GLOBAL {setting} = {workers}")).await;
        let began = Instant::now();
        self.server.execute(start).await;
        while self.server.text(&format!("SELECT {wait}('{}', 5)", gtids.join(","))).await != ["0"] {
            let rows: Vec<mysql_async::Row> = self.server.query(status).await;
            let errors: String =
                rows.iter().filter_map(|row| row.get::<String, _>("Last_SQL_Error")).collect();
            assert!(
                errors.is_empty() && began.elapsed() < CATCH_UP_MAX,
                "the replica did not catch up: {errors}"
            );
        }
        let took = began.elapsed();
        self.server.execute(stop).await;
        took
    }
}
