//! The sink stage: a shard takes units from its direction, gathers what is queued into one target
//! transaction, and reports what was committed.
//!
//! [`shard`] is the actor, [`batch`] carries out the steps that `weft_core::sink::apply` decides, [`progress`] is where
//! its direction sees how it gets on. [`rekey`] prepares batches for tables that the target has renamed or altered.
//! [`cascades`] has the foreign keys that the shards carry out, and asks the mass-delete guard for them.

pub mod batch;
pub mod cascades;
pub mod message;
pub mod progress;
pub mod rekey;
pub mod shard;
