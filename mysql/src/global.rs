//! Reads a global instance, which has no server of its own. Its changes come from the global binlog, and its tables from
//! the members.
//!
//! | Module | Purpose |
//! |---|---|
//! | `members` | Finds the members' primaries, and lists the merged tables. |
//! | `source` | Lets capture read the global binlog as it reads a server's. |
//! | `starts` | Stores where that capture and its channels start. |
//! | `tables` | Reads the definitions and rows of merged tables. |

mod members;
mod source;
mod starts;
mod tables;

pub use members::{GlobalMembers, MemberServers};
pub use source::GlobalSource;
pub use tables::MergedReader;
