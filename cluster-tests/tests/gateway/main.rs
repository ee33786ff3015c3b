//! End-to-end tests of the sync gateway, with real nodes, database servers and client libraries. The harness is
//! `cluster_tests::gateway`.

mod operations;
mod tree;
