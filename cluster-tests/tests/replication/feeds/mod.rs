//! Programs and queues get the changes: from real nodes, by the clients that users have.

mod changelog;
mod debezium;
mod failover;
mod guide;
mod lost_site;
mod masks;
mod mirror;
mod readers;
mod reading;
mod sinks;
pub mod site;
mod types;
mod webhook;
