//! Real servers as target instances.

mod docket;
mod galera;
mod many_tables;
mod neighbours;
mod owner;
mod shapes;
mod steps;
mod support;
mod type_pairs;
