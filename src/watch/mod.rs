//! Compares tables across sites automatically, in the background. There are two kinds of such comparisons.
//!
//! **Continuous comparison** (`verify`): the node that applies a channel's first direction compares its
//! tables round after round, and stores its progress in that target. [`weft_core::apply::verify::round`] sets the
//! pace.
//!
//! **Marked tables** ([`weft_core::common::unverified`]): the node that serves an instance compares the tables that
//! are marked there as unverified or as different, until they are equal.
//!
//! Both work like a repair without `--apply`. All instances that share a table take part, and a change that
//! is still in flight does not count as a difference.
//!
//! | Module | Purpose |
//! |---|---|
//! | `comparer` | Compares the next part of a table. |
//! | `continuous` | Runs the rounds of continuous comparison. |
//! | `report` | Reports on those rounds. |
//! | `marks` | Tracks and reports the marked tables of one instance. |
//! | `orphans` | Handles rows that arrived without their parent rows. |
//! | `rechecker` | Compares marked tables, and clears their marks. |

pub mod comparer;
pub mod continuous;
pub mod marks;
pub mod orphans;
pub mod rechecker;
pub mod report;
