//! The actors of the applier. Each shard receives units from its direction, applies them to the target in
//! batches of one transaction each, and reports what was committed.
//!
//! | Module | Contents |
//! |---|---|
//! | [`shard`] | The actor. |
//! | [`batch`] | Runs the steps that `weft_core::apply::applier::batch` decides. |
//! | [`progress`] | Lets the direction see what a shard is doing. |
//! | [`rekey`] | Prepares batches for tables that the target has renamed or altered. |
//! | [`cascades`] | The foreign keys whose cascades the shards carry out, and the mass-delete guard for them. |

pub mod batch;
pub mod cascades;
pub mod message;
pub mod progress;
pub mod rekey;
pub mod shard;
