//! The sink stage: one batch of units becomes one transaction at the target.
//!
//! [`apply`] is the engine: it takes what the target answered and says the next step; the actors
//! carry the steps out on a real session, the simulation on a model one. [`queue`] says which units make a
//! batch, [`defer`] when it is worth to wait for more, [`held_up`] what is told of one that takes long. [`merge`] makes one row of
//! two concurrent ones. [`names`] says which column of the target a value is for, [`answers`] what version a row gets that keeps one.
//! [`compensation`] decides which such rows are written again.
//! [`rekey`] lets rows follow a table to its new name or primary key.

pub mod answers;
pub mod apply;
pub mod column_default;
pub mod compensation;
pub mod defer;
pub mod fit;
pub mod held_up;
pub mod literal;
pub mod merge;
pub mod names;
pub mod printed;
pub mod queue;
pub mod rekey;
mod spelling;
pub mod step;
pub mod versioned;
