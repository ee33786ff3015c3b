//! End-to-end tests of the sync gateway, with real nodes, database servers and client libraries. The harness is
//! `cluster_tests::gateway`.

mod listener;
mod operations;
mod operator;
mod read_types;
mod reading;
mod tree;
mod writing;
