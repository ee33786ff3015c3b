//! Tests of the global binlog, with real shards, nodes and replicas.

mod clients;
mod dumps;
mod readers;
