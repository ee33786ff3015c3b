//! Tests of the gossip protocol.

mod exchange;
mod roll;
mod said;
