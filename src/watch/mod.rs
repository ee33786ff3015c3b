//! Comparisons that Weft makes without being asked.
//!
//! **Continuous comparison** (`verify`): the node that applies a channel's first direction compares its tables round
//! after round, and keeps its progress in that target. The pace is [`weft_core::verify::round`]'s.
//!
//! **Marked tables** ([`weft_core::unverified`]): the node that serves an instance compares the tables that are marked
//! there as unverified or as different, until they are equal.
//!
//! Both ask what a repair without `--apply` asks, so all instances that share a table take part, and a change that is
//! still in flight is no difference.
//!
//! | file | what |
//! |---|---|
//! | `comparer` | compares the next part of a table |
//! | `watcher` | the rounds of continuous comparison |
//! | `report` | what is shown of those rounds |
//! | `marks` | the marks of one instance, and what is shown of them |
//! | `orphans` | settles the rows that arrived without their parents |
//! | `resolver` | compares marked tables and clears their marks |

pub mod comparer;
pub mod marks;
pub mod orphans;
pub mod report;
pub mod resolver;
pub mod watcher;
