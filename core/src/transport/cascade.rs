//! Foreign keys with `CASCADE` or `SET NULL`, on servers that do not log the rows which these actions change.
//!
//! A *removal* is a delete of a referenced row, or a change of its referenced columns, for which the source carried out
//! such actions without logging them. A one-way target follows two rules:
//!
//! 1. It carries out the actions of its own foreign keys as explicit row changes, in the transaction that applies the
//!    removal. So its own binlog has every row, and its feeds and further channels need to know nothing of cascades.
//! 2. It keeps a removal in order with all changes of the tables that cascading keys connect with it.
//!
//! One way, nothing is stored for this. The flags of a rows event say whether the source cascaded silently, and the keys are read
//! from the target, as a native replica uses its own.
//!
//! A two-way target follows them too, for every checked removal that wins and for all foreign keys of its channel.
//! What it changes are *corrections*, which go to all
//! other sites like its own changes. It *restates* a row by logging it unchanged, as a correction. Further:
//!
//! 3. If a key without an action blocks the removal at any depth, it restates the row and its descendants instead.
//! 4. If a removal loses, or an insert finds its row present, it restates that row's descendants.
//! 5. If a change finds no row, if a delete conflicts, and after a key change, it asks the others to restate the descendants.
//! 6. It records each row that arrives without its parent. See `orphan` for what follows.
//! 7. In a mesh, the results of a cascade wait for the removal that caused them. A cascade leaves a third site's recent
//!    rows to that site, because they may have overtaken the removal.
//! 8. The site of the removal records each row that the results still find there. It takes only the version of an update
//!    that its own server has already made.
//!
//! Logged changes converge by their versions. A row that a server has changed without logging it needs a correction from
//! a site that holds it differently. If the removal reaches the row there, rule 1, 3 or 4 makes one. Otherwise a row on the
//! way is missing (rule 6), was created again (rule 4), or has another parent or key (rule 5).
//!
//! | file | what |
//! |---|---|
//! | `key` | one foreign key, and what it does for a change of a parent row |
//! | `graph` | all keys of a channel; finds removals, and keeps them in order |
//! | `checked` | which changes of a transaction foreign keys were checked for |
//! | `correction` | the versions of corrections |
//! | `orphan` | what becomes of a row whose parent is missing |
//! | `step` | the rows that a cascade changes, and the steps that change them |

mod checked;
mod correction;
mod graph;
mod key;
mod orphan;
mod step;

pub use correction::CorrectionKind;
pub use graph::{CascadeGraph, LinkedTable};
pub use key::{CascadeKey, KeyMismatch, ReferentialAction, digest, may_change_keys, mismatches};
pub use orphan::{OrphanFate, OrphanProblem, OrphanState, SETTLING_ROUNDS, settle};
pub use step::{
    CascadeLoss, CascadeRow, CascadeRows, CascadeStep, ChildChange, ChildQuery, ChildWrite, NetDeletes,
};
