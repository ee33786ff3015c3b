//! The gossip protocol, by which the nodes of all sites learn which nodes are alive, their addresses and
//! their status. Gossip is only a hint. It makes takeovers fast, but correctness never depends on it.
//!
//! [`packet`] encodes and authenticates datagrams, and [`exchange`] splits messages into them and rejects
//! replays. [`announcement`] is what a node announces about itself, and [`liveness`] decides which nodes are
//! alive. [`upgrade`] decides which formats all nodes can read. [`relayed`] adds the nodes behind a message
//! broker, which gossip does not reach.

pub mod announcement;
pub mod exchange;
pub mod key;
pub mod liveness;
pub mod packet;
pub mod relayed;
#[cfg(test)]
mod tests;
pub mod upgrade;
