//! The direction stage: one way of a channel, from its source's event buffer to its target.
//!
//! [`actor`] owns the life of a direction: it recovers from the marks, pulls, hands out what
//! `weft_core::channel::schedule` decides, and moves the watermark as its shards report. Every
//! start, and every trouble that is more than a retry, is a recovery: nothing in memory is trusted
//! across it. Each such life is an *incarnation*; what an older one still says is dropped.
//!
//! Tables that must wait get a [side line](weft_core::hold): another direction actor, a child of the first.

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
mod stands;
#[cfg(test)]
mod tests;
