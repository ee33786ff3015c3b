//! Tests the Rust and Python feed clients against scripted nodes.

#![allow(clippy::unwrap_used)]

mod failover;
mod failures;
mod python;
mod reading;
mod scripted;
