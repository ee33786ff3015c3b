//! Followers copy the event buffer and the ledger from the node that serves an instance, so that any node of
//! the site can take over. To take over, a node stops its [`Follower`](actor::Follower) and starts a
//! [`Replicator`](super::actor::Replicator) with the same arguments. The reverse works too.
//!
//! [`actor`] keeps a connection to the serving node, [`session`] runs one connection, and [`history`] stores
//! what arrives. The ledger gets only complete transactions, from the node's own event buffer. With half of a
//! transaction in the ledger, the next capture would give it different versions.
//!
//! [`ReplicatorArgs::reached`](super::args::ReplicatorArgs::reached) is the position from which a replicator
//! on this node would resume. The node that is furthest ahead has the least to read again.
//! [`Scn::ZERO`](weft_core::common::scn::Scn::ZERO) means that the node has nothing, and would read the whole history
//! again.

pub mod actor;
pub mod args;
mod history;
mod session;
#[cfg(test)]
mod tests;
