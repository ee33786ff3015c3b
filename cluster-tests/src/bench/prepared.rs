//! Saves the data directories of a source that has a backlog and of a target that lacks it, so that every
//! benchmark run starts from the same state.

use std::path::PathBuf;

use tempfile::TempDir;

use super::backlog::Backlog;
use crate::network::NetworkHost;
use crate::servers::{Flavour, Server, ServerOptions, directory};

const SOURCE_ID: u32 = 11;
const TARGET_ID: u32 = 12;

/// A binlog file and a position in it.
pub type BinlogPosition = (String, u64);

/// Both sides of a backlog.
pub struct Prepared {
    pub flavour: Flavour,
    pub backlog: Backlog,
    /// Changed rows of the backlog.
    pub rows: u64,
    /// Where it begins in the source's binlog.
    pub begin: BinlogPosition,
    /// Where it ends.
    pub end: BinlogPosition,
    /// What a native replica has executed when it has caught up.
    pub gtids: String,
    /// What was written at the target, if anything: where it begins and ends in the target's binlog.
    pub at_target: Option<(BinlogPosition, BinlogPosition)>,
    directory: TempDir,
}

impl Prepared {
    /// Creates the tables, saves them as the target, writes `percent` percent of the backlog, and saves the
    /// result as the source.
    pub async fn make(flavour: Flavour, backlog: Backlog, percent: u64) -> Prepared {
        Prepared::keep(server_with_tables(flavour, backlog).await, backlog, percent).await
    }

    /// The same with tables that had as many rows before, so that their files need not grow.
    pub async fn make_grown(flavour: Flavour, backlog: Backlog, percent: u64) -> Prepared {
        let server = server_with_tables(flavour, backlog).await;
        backlog.grow_table_files(&server, percent).await;
        Prepared::keep(server, backlog, percent).await
    }

    async fn keep(mut server: Server, backlog: Backlog, percent: u64) -> Prepared {
        let (flavour, directory) = (server.flavour(), directory::fresh());
        // So that a replica without a position begins at the backlog.
        server.execute(forget_binlogs(flavour)).await;
        server.leave_to(&directory.path().join("target")).await;
        server.restart().await;
        let begin = server.binlog_position().await;
        backlog.write(&server, percent, 0).await;
        let end = server.binlog_position().await;
        let gtids = server.text(executed(flavour)).await.concat().replace('\n', "");
        server.leave_to(&directory.path().join("source")).await;
        let rows = backlog.rows(percent);
        Prepared { flavour, backlog, rows, begin, end, gtids, at_target: None, directory }
    }

    /// Writes as much at the target, in other rows.
    pub async fn write_target(&mut self, percent: u64) {
        let options = with_large_buffers(ServerOptions::of(self.flavour, TARGET_ID));
        let mut target = Server::start_from(&self.side("target"), options).await;
        let begin = target.binlog_position().await;
        self.backlog.write(&target, percent, 1).await;
        self.at_target = Some((begin, target.binlog_position().await));
        target.leave_to(&self.side("target-written")).await;
    }

    /// Starts both servers, with the target's tables in memory.
    pub async fn start(&self, durable: bool) -> (Server, Server) {
        let [source, target] = self.options();
        self.launch(source, if durable { target.durable() } else { target }).await
    }

    /// The same on two hosts of a network.
    pub async fn start_on(&self, hosts: &[NetworkHost; 2]) -> (Server, Server) {
        let [source, target] = self.options();
        self.launch(source.on(&hosts[0]), target.on(&hosts[1])).await
    }

    fn options(&self) -> [ServerOptions; 2] {
        [SOURCE_ID, TARGET_ID].map(|id| with_large_buffers(ServerOptions::of(self.flavour, id)))
    }

    async fn launch(&self, source: ServerOptions, target: ServerOptions) -> (Server, Server) {
        let written = if self.at_target.is_some() { "target-written" } else { "target" };
        let (from, to) = (self.side("source"), self.side(written));
        let (source, target) =
            tokio::join!(Server::start_from(&from, source), Server::start_from(&to, target));
        self.warm(&target).await;
        settle().await;
        (source, target)
    }

    /// One more, for the same source.
    pub async fn start_another_target(&self) -> Server {
        let options = with_large_buffers(ServerOptions::of(self.flavour, TARGET_ID + 1));
        let target = Server::start_from(&self.side("target"), options).await;
        self.warm(&target).await;
        target
    }

    async fn warm(&self, target: &Server) {
        self.checksums(target).await;
        // This query reads the rows themselves, and not the secondary index.
        let column = self.backlog.indexed_column();
        let sums =
            self.backlog.tables().into_iter().map(|table| format!("SELECT SUM({column}) FROM {table}"));
        target.execute(&sums.collect::<Vec<_>>().join(";")).await;
    }

    fn side(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    async fn checksums(&self, server: &Server) -> Vec<String> {
        server.text(&format!("CHECKSUM TABLE {}", self.backlog.tables().join(", "))).await
    }

    /// Compares all rows of the target with the source's.
    ///
    /// # Panics
    /// If they differ, because the measurement is then invalid.
    pub async fn assert_equal(&self, source: &Server, target: &Server) {
        let (is, has) = tokio::join!(self.checksums(source), self.checksums(target));
        assert_eq!(is, has, "the target differs from the source: what was measured is worth nothing");
    }
}

async fn server_with_tables(flavour: Flavour, backlog: Backlog) -> Server {
    let server = Server::start(with_large_buffers(ServerOptions::of(flavour, SOURCE_ID))).await;
    backlog.prepare(&server).await;
    server
}

/// Flushes the disk and touches free memory, so that earlier work does not slow down the next measurement.
pub(super) async fn settle() {
    // Otherwise the target would wait for the disk to write earlier data.
    let written = tokio::task::spawn_blocking(rustix::fs::sync).await;
    written.expect("writing what waits does not panic");
    let touched = tokio::task::spawn_blocking(touch_free_memory).await;
    touched.expect("there is memory");
}

/// Writes to free memory and releases it again.
///
/// The host of a virtual machine reclaims free memory, and the first writes to it then cost up to ten times
/// as much. That cost would be charged to whatever is measured next.
fn touch_free_memory() {
    const TOUCHED_BYTES: usize = 2 << 30;
    drop(std::hint::black_box(vec![1_u8; TOUCHED_BYTES]));
}

/// Sizes the server so that all tables fit in memory and can be open at once, and so that writes do not soon
/// force pages to disk.
pub fn with_large_buffers(options: ServerOptions) -> ServerOptions {
    let options = match options.flavour {
        Flavour::MariaDb | Flavour::MariaDb11 => options.arg("--innodb-log-file-size=256M"),
        // The performance schema is on, as it is by default. A session uses only one instance of the table
        // cache.
        Flavour::MySql => options
            .arg("--innodb-redo-log-capacity=256M")
            .arg("--performance-schema=ON")
            .arg("--table-open-cache-instances=1"),
    };
    options
        .arg("--innodb-buffer-pool-size=512M")
        .arg("--table-definition-cache=4000")
        .arg("--table-open-cache=4000")
}

fn forget_binlogs(flavour: Flavour) -> &'static str {
    match flavour {
        Flavour::MariaDb | Flavour::MariaDb11 => "RESET MASTER",
        Flavour::MySql => "RESET BINARY LOGS AND GTIDS",
    }
}

fn executed(flavour: Flavour) -> &'static str {
    match flavour {
        Flavour::MariaDb | Flavour::MariaDb11 => "SELECT @@GLOBAL.gtid_binlog_pos",
        Flavour::MySql => "SELECT @@GLOBAL.gtid_executed",
    }
}
