//! Tests of the global binlog, with real shards, nodes and replicas.

mod checks;
mod clients;
mod console;
mod dumps;
mod failover;
mod hard_cases;
mod members;
mod order;
mod readers;
mod schema;
