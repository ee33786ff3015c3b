//! Distributed tracing of changes, from the commit at their source to the commit at each target.
//!
//! The sampling decision and the trace id depend only on a transaction's SCN ([`id`]), so the nodes of all
//! sites agree on them without communicating. [`times`] estimates the times of spans from binlog timestamps
//! and the clocks of different machines.

pub mod id;
pub mod times;
