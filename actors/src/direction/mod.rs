//! Runs a direction, which is one half of a channel: it pulls changes from the source's event buffer and
//! applies them to the target.
//!
//! [`actor`] recovers its position from the marks at the target, starts the pull, hands changes to its shards
//! as `weft_core::transport::channel::schedule` decides, and advances the watermark as they report. Every start, and
//! every error that a simple retry cannot fix, leads to a new recovery that trusts nothing in memory. The
//! time from one recovery to the next is an *incarnation*. Messages from earlier incarnations are dropped.
//!
//! Tables that must wait move to a [held-table queue](weft_core::apply::hold). Each such queue is another direction
//! actor, a child of the one that runs the main queue.

pub mod actor;
pub mod args;
pub mod chunks;
mod fence;
pub mod holding;
pub mod lag;
pub mod message;
pub mod objects;
mod pacer;
pub mod recovery;
pub mod reloads;
pub mod run;

#[cfg(test)]
mod fault_tests;
#[cfg(test)]
mod tests;
