//! The peer protocol, with which nodes talk to each other over TCP in length-prefixed rkyv messages.
//!
//! A connection carries a *pull* (the stream of a source's changes to a direction), a follower's copy of an
//! instance's history, status requests, or calls within a site. This module has the messages and the state
//! machines, and performs no I/O.

pub mod broker;
pub mod codec;
pub mod compression;
pub mod credit;
pub mod floor;
pub mod follow;
pub mod handshake;
pub mod incoming;
pub mod message;
pub mod outgoing;
pub mod proof;
#[cfg(test)]
mod tests;
