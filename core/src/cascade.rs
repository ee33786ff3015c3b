//! Foreign keys with `CASCADE` or `SET NULL`, on servers that do not log the rows which these actions change.
//!
//! A *removal* is a delete of a referenced row, or a change of its referenced columns, for which the source carried out
//! such actions without logging them. A one-way target follows two rules:
//!
//! 1. It carries out the actions of its own foreign keys as explicit row changes, in the transaction that applies the
//!    removal. So its own binlog has every row, and its feeds and further channels need to know nothing of cascades.
//! 2. It keeps a removal in order with all changes of the tables that cascading keys connect with it.
//!
//! Nothing is stored for this. The flags of a rows event say whether the source cascaded silently, and the keys are read
//! from the target, as a native replica uses its own.
//!
//! | file | what |
//! |---|---|
//! | `key` | one foreign key, and what it does for a change of a parent row |
//! | `graph` | all keys of a channel; finds removals, and keeps them in order |
//! | `step` | the rows that a cascade changes, and the steps that change them |

mod graph;
mod key;
mod step;

pub use graph::{CascadeGraph, LinkedTable};
pub use key::{CascadeKey, KeyMismatch, ReferentialAction, digest, may_change_keys, mismatches};
pub use step::{
    CascadeLoss, CascadeRow, CascadeRows, CascadeStep, ChildChange, ChildQuery, ChildWrite, NetDeletes,
};
