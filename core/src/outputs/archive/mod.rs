//! The logic of the binlog archive, which is a byte-for-byte copy of an instance's binlog files.
//!
//! The archive joins the files of all servers that have been the instance's primary into one history. The
//! binlog server sends that history to replicas and other clients.
//!
//! | Module | Purpose |
//! |---|---|
//! | `file` | The metadata and name of an archived file. |
//! | `splitter` | Splits bytes into events. |
//! | `groups` | Groups events into transactions. |
//! | `scan` | Finds the last complete transaction of a file, and tracks its GTIDs. |
//! | `intake` | Rebuilds files from a server's binlog dump. |
//! | `listing` | Lists all files, and the order in which readers follow them. |
//! | `lag` | Measures how far the database is ahead of the archive. |
//! | `continuation` | Continues the archive at another server, or after a gap. |
//! | `copy` | Copies the archive from one node to another. |

pub mod continuation;
pub mod copy;
pub mod file;
pub mod groups;
pub mod intake;
pub mod lag;
pub mod listing;
pub mod scan;
pub mod splitter;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
