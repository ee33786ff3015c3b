//! Tests of change feeds and their sinks, with real nodes and the clients that users would run.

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
