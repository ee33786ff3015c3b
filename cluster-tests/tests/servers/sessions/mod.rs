//! Tests of the applier's sessions on real target servers.

mod docket;
mod galera;
mod many_tables;
mod neighbours;
mod owner;
mod shapes;
mod steps;
mod support;
mod type_pairs;
