//! Sets up native MariaDB or MySQL replication and times it, as the baseline of the benchmarks.

use std::time::{Duration, Instant};

use super::prepared::Prepared;
use super::{CATCH_UP_MAX, CatchUp};
use crate::servers::{Flavour, Server};

/// Numbers of parallel threads (MariaDB) or workers (MySQL) that are tried.
pub fn workers(flavour: Flavour) -> &'static [u32] {
    match flavour {
        Flavour::MariaDb | Flavour::MariaDb11 => &[0, 2, 4, 8, 16],
        Flavour::MySql => &[1, 2, 4, 8, 16],
    }
}

/// Has a replica catch up with so many workers.
pub async fn catch_up(prepared: &Prepared, durable: bool, workers: u32) -> CatchUp {
    let (source, target) = prepared.start(durable).await;
    let cpu_before = target.process().cpu_time();
    let took = follow(prepared, source.port(), &target, workers).await;
    let cpu = target.process().cpu_time() - cpu_before;
    prepared.assert_equal(&source, &target).await;
    CatchUp { rows: prepared.rows, took, cpu, memory_mib: 0 }
}

/// Starts `target` as a replica of the server at `port`, and returns how long it took to apply the backlog.
async fn follow(prepared: &Prepared, port: u16, target: &Server, workers: u32) -> Duration {
    connect(prepared, port, target, workers).await;
    run(prepared, target).await
}

pub(super) async fn connect(prepared: &Prepared, port: u16, target: &Server, workers: u32) {
    target.execute(&(ReplicationSql::of(prepared.flavour).connect)(port, workers)).await;
}

pub(super) async fn stop(prepared: &Prepared, target: &Server) {
    target.execute(ReplicationSql::of(prepared.flavour).stop).await;
}

/// The second half of [`follow`].
pub(super) async fn run(prepared: &Prepared, target: &Server) -> Duration {
    let words = ReplicationSql::of(prepared.flavour);
    let wait = format!("SELECT {}('{}', {})", words.wait, prepared.gtids, CATCH_UP_MAX.as_secs());
    let began = Instant::now();
    target.execute(words.start).await;
    let waited = target.text(&wait).await;
    let took = began.elapsed();
    if waited != ["0"] {
        panic!("the replica did not catch up ({waited:?}): {:?}", target.text(words.status).await);
    }
    took
}

/// Both servers, the target a replica that has caught up and continues.
pub async fn replica(prepared: &Prepared) -> (Server, Server) {
    let (source, target) = prepared.start(false).await;
    follow(prepared, source.port(), &target, 4).await;
    (source, target)
}

/// The replication statements, which differ between MariaDB and MySQL.
struct ReplicationSql {
    /// By the source's port and the number of workers.
    connect: fn(u16, u32) -> String,
    start: &'static str,
    stop: &'static str,
    /// Function that waits for GTIDs; 0 when they are executed.
    wait: &'static str,
    status: &'static str,
}

impl ReplicationSql {
    fn of(flavour: Flavour) -> ReplicationSql {
        match flavour {
            Flavour::MariaDb | Flavour::MariaDb11 => ReplicationSql {
                connect: |port, workers| {
                    format!(
                        "SET GLOBAL slave_parallel_threads = {workers}; CHANGE MASTER TO MASTER_HOST = '127.0.0.1', \
                         MASTER_PORT = {port}, MASTER_USER = 'root', MASTER_USE_GTID = slave_pos"
                    )
                },
                start: "START SLAVE",
                stop: "STOP SLAVE",
                wait: "MASTER_GTID_WAIT",
                status: "SHOW SLAVE STATUS",
            },
            Flavour::MySql => ReplicationSql {
                connect: |port, workers| {
                    format!(
                        "SET GLOBAL replica_parallel_workers = {workers}; CHANGE REPLICATION SOURCE TO SOURCE_HOST = \
                         '127.0.0.1', SOURCE_PORT = {port}, SOURCE_USER = 'root', SOURCE_AUTO_POSITION = 1, \
                         GET_SOURCE_PUBLIC_KEY = 1"
                    )
                },
                start: "START REPLICA",
                stop: "STOP REPLICA",
                wait: "WAIT_FOR_EXECUTED_GTID_SET",
                status: "SHOW REPLICA STATUS",
            },
        }
    }
}
