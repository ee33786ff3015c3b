//! Membership: who lives, where, and what each node says of itself. Gossip is a hint: it makes take-overs
//! fast and quiet, and nothing that must be right hangs on it.
//!
//! [`packet`] seals datagrams, [`exchange`] cuts messages into them and refuses what was said to someone
//! else or before, [`said`] is what a node tells of itself, and [`roll`] decides who lives.
//! [`upgrade`] decides which formats all nodes can read.

pub mod exchange;
pub mod key;
pub mod packet;
pub mod roll;
pub mod said;
#[cfg(test)]
mod tests;
pub mod upgrade;
