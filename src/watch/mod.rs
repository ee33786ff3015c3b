//! `verify = { load, every }`: a channel's tables are compared round after round, for ever.
//!
//! The node that applies the channel's first direction does it, and keeps in that target how far it is. It asks what a
//! repair without `--apply` asks, so all instances that share a table take part, and a change that is under way is no
//! difference. The pace is [`weft_core::verify::round`]'s.
//!
//! | file | what |
//! |---|---|
//! | `watcher` | the walk |
//! | `report` | what is shown of it |

pub mod report;
pub mod watcher;
