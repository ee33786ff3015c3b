//! The running parts of a Weft node, as supervised actors and tasks. [`binlog`] captures changes, [`link`]
//! sends them between nodes, [`direction`] schedules them, and [`applier`] applies them. [`site`] and [`node`]
//! determine which node does that for each instance.
//!
//! Decisions about rows, versions and SCNs are made in `weft-core`. This crate reaches databases, disks and
//! the network only through the traits in [`ports`], so that the simulator can replace them.

pub mod applier;
pub mod archive;
pub mod archiver;
pub mod arrival;
pub mod binlog;
pub mod copier;
pub mod direction;
pub mod direction_report;
pub mod feed;
pub mod gateway;
pub mod global;
pub mod history;
pub mod job;
pub mod link;
pub mod metrics;
pub mod node;
mod offload;
pub mod panics;
pub mod ports;
pub mod publisher;
pub mod pulled;
pub mod repair;
pub mod resolver;
pub mod shared_cell;
pub mod site;
pub mod status;
pub mod task;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod timing;
pub mod trace;
pub mod upgrade;
