//! The benchmarks that `make bench` runs. They compare Weft with native replication in the same run, on the
//! same machine and with the same workload.
//!
//! [`backlog`] defines the workloads. [`prepared`] saves the data directories from before and after a
//! workload, so that each run starts from the same state. [`native`] and [`weft`] catch up with it, and
//! [`comparison`] compares the two.
//!
//! [`binlog`], [`broker`], [`capture`], [`copy`], [`feed`], [`gateway`], [`two_ways`], [`foreign_keys`], [`latency_comparison`], [`scale`],
//! [`traffic`], [`global`] and [`distance`] measure Weft's other performance targets. [`report`] and [`plot`] print the
//! results.

pub mod backlog;
pub mod binlog;
pub mod broker;
pub mod capture;
pub mod comparison;
pub mod copy;
pub mod distance;
pub mod feed;
pub mod figures;
pub mod foreign_keys;
pub mod gateway;
pub mod global;
pub mod latency;
pub mod latency_comparison;
pub mod native;
pub mod plot;
pub mod prepared;
pub mod readers;
pub mod report;
pub mod scale;
pub mod traffic;
pub mod two_ways;
pub mod weft;

use std::time::Duration;

/// How long a replicator may take to catch up.
const CATCH_UP_MAX: Duration = Duration::from_secs(900);

/// What it took to catch up with a backlog.
#[derive(Debug, Clone, Copy)]
pub struct CatchUp {
    /// Rows that changed at the source.
    pub rows: u64,
    /// From the beginning of the binlog's dump until all is committed at the target.
    pub took: Duration,
    /// CPU time of the target server and of the nodes, if any.
    pub cpu: Duration,
    /// The most memory that a node held, the mapped buffer left out; 0 without nodes.
    pub memory_mib: u64,
}

impl CatchUp {
    pub fn rows_per_second(&self) -> f64 {
        self.rows as f64 / self.took.as_secs_f64()
    }

    /// CPU milliseconds per 1,000 rows.
    pub fn cpu_ms(&self) -> f64 {
        self.cpu.as_secs_f64() * 1e6 / self.rows as f64
    }
}
