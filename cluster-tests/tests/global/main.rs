//! Tests of the global binlog, with real shards, nodes and replicas.
