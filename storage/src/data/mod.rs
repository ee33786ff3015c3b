//! The node's data directory: who may use it, and the small files in it.
//!
//! | path | holds |
//! |---|---|
//! | `lock` | locked while a process uses the directory |
//! | `identity` | whose directory this is, JSON |
//! | `buffer/INSTANCE/` | the event buffer of an instance |
//! | `archive/INSTANCE/` | its binlog files, where they are kept, and what its accounts may read of them |
//! | `ledger/INSTANCE` | the ledger's last checkpoint |
//! | `stamps/INSTANCE` | times that were raised above the commit time |
//! | `binlogs/INSTANCE` | which binlog files were captured last |
//! | `copying/INSTANCE` | while it is there, all that is held of the instance is void, and this takes its place |
//! | `watermarks` | how far each channel is, between its marks |
//! | `raft` | what the nodes of the site agreed on |
//! | `alerts` | which alerts are open, and who was told |
//! | `history/` | the last day, for the console |
//! | `spill/` | transactions too large for memory, while they are read |

pub mod chunk_file;
mod directory;
pub mod files;
pub mod log_files;
pub mod raft;
pub mod records;
pub mod room;
pub mod spill;
pub mod stamps;
pub mod trouble;
pub mod watermarks;

pub use directory::{DataDir, DataError};
pub use files::write_atomically;
