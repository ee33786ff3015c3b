//! Followers: the nodes of a site that do not capture an instance copy what its master captures, so that
//! any of them can take over: stop the [`Follower`](actor::Follower), and start a
//! [`Replicator`](super::actor::Replicator) with the same arguments. And the other way round.
//!
//! [`actor`] owns the life: it connects to the master, for ever. [`session`] is one connection, [`history`]
//! what is kept of it. The ledger only ever takes in whole transactions, from the node's own event buffer:
//! half of one would make the next capture stamp it anew.
//!
//! [`ReplicatorArgs::reached`](super::args::ReplicatorArgs::reached) says from where on a replicator would
//! capture here: the node that is furthest has the least to read again. [`Scn::ZERO`](weft_core::scn::Scn::ZERO)
//! means that nothing is held, and the whole history would be read again.

pub mod actor;
pub mod args;
mod history;
mod session;
#[cfg(test)]
mod tests;
