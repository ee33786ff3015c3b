//! A node's data directory: its lock and identity, and the formats of the small files in it.
//!
//! | Path | Contents |
//! |---|---|
//! | `lock` | Locked while a process uses the directory. |
//! | `identity` | The cluster and node that own the directory, as JSON. |
//! | `buffer/INSTANCE/` | The instance's event buffer. |
//! | `archive/INSTANCE/` | The instance's archived binlog files, if any, and which accounts may read them. |
//! | `ledger/INSTANCE` | The ledger's last checkpoint. |
//! | `stamps/INSTANCE` | The version times that were raised above the commit time. |
//! | `binlogs/INSTANCE` | The most recently captured binlog files. |
//! | `copying/INSTANCE` | A copy that replaces all local data of the instance. That data is invalid while this file exists. |
//! | `watermarks` | The progress of each direction since its last mark. |
//! | `raft` | The Raft log with the site's shared state. |
//! | `alerts` | The open alerts, and who was notified. |
//! | `history/` | The last day of history, for the console. |
//! | `spill/` | Transactions that are too large for memory, while they are read. |

pub mod chunk_file;
mod directory;
pub mod disk_full;
pub mod files;
pub mod log_files;
pub mod raft;
pub mod records;
pub mod remedy;
pub mod spill;
pub mod stamps;
pub mod watermarks;

pub use directory::{DataDir, DataError};
pub use files::write_atomically;
