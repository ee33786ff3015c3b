//! Tests of the global binlog, with real shards, nodes and replicas.

mod checks;
mod clients;
mod console;
mod dumps;
mod members;
mod readers;
mod schema;
