//! The applier, which turns one batch of incoming changes into one transaction at the target database.
//!
//! A *unit* is a source transaction, or a piece of one, that the scheduler has given to a shard. This module
//! only decides what to do. The shard actor runs the resulting steps on a real session, and the simulator
//! runs them on a model.
//!
//! | Module | Contents |
//! |---|---|
//! | [`batch`] | The state machine that returns the next step for a batch. |
//! | [`step`] | The steps and their outcomes. |
//! | [`queue`], [`defer`] | Which units form a batch, and when it is worth waiting for more. |
//! | [`delay_reason`] | What the status reports about a batch that takes long. |
//! | [`merge`] | The conflict rule `merge`. |
//! | [`names`], [`fit`] | Target columns that have other names or types than the source's. |
//! | [`compensation`], [`compensation_versions`] | Compensating writes and their versions. |
//! | [`rekey`] | Rows whose table has a new name or primary key. |
//! | [`literal`], [`printed`] | Values as SQL literals and as readable text. |

pub mod batch;
pub mod column_default;
pub mod compensation;
pub mod compensation_versions;
pub mod defer;
pub mod delay_reason;
pub mod fit;
pub mod literal;
pub mod merge;
pub mod names;
pub mod printed;
pub mod queue;
pub mod rekey;
pub mod step;
mod string_conversion;
pub mod system_versioning;
