//! The stages as supervised actors. They decide nothing about rows, versions or SCNs: that is
//! `weft-core`'s; they talk to the world only through [`ports`].

pub mod archive;
pub mod archiver;
pub mod arrival;
pub mod binlog;
pub mod board;
pub mod caught;
pub mod copier;
pub mod direction;
pub mod feed;
pub mod history;
pub mod job;
pub mod link;
pub mod metrics;
pub mod node;
mod offload;
pub mod pace;
pub mod ports;
pub mod publisher;
pub mod pulled;
pub mod referee;
pub mod repair;
pub mod report;
pub mod sink;
pub mod site;
pub mod status;
pub mod task;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod trace;
pub mod upgrade;
