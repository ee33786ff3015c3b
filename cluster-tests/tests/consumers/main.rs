//! Tests the formats of feeds and sinks on real servers, with the programs that people read them with.

mod sinks;
mod site;
mod slow_flink;
mod slow_python;
mod types;
