//! Captures one instance: turns its binlog into stamped frames in the event buffer, and maintains the
//! instance's ledger of row versions. The replicator actor does this on the node that serves the instance.
//! The other nodes of the site run a follower, which copies the result.
//!
//! | Module | Contents |
//! |---|---|
//! | [`actor`] | The replicator actor. It runs capture in a task, and restarts it whenever it ends. |
//! | [`capture`] | Reads the binlog dump, and appends frames to the event buffer. |
//! | [`pipe`] | Runs the capture engine of `weft-core`, and performs its I/O. |
//! | [`restore`] | Brings the ledger up to the end of the event buffer. |
//! | `lost_frames` | Reads the end of the event buffer from the binlog again if a crash has lost it. |
//! | `resume` | Finds the binlog position at which capture resumes. |
//! | `channel_starts` | Stores where each channel starts. |
//! | `gtid_reuse` | Stops capture if a new primary has other transactions under GTIDs that were captured. |
//! | `reader_check` | Stops capture if a reader has received more than the server's binlog contains. |
//! | `roll_back` | Undoes captured transactions that the rest of the site has continued without. |
//! | [`refill`] | Reads transactions from the binlog again that the event buffer no longer has. |
//! | [`follow`] | Copies what another node captures. |
//! | `replace_history` | Replaces this node's history with a copy of the serving node's. |
//! | `catalog_identity` | Lets readers detect that the history was replaced. |
//! | [`gap`] | Restarts capture after changes were lost. |
//! | [`chunk`] | Assigns an SCN to the rows that a table copy has read. |

pub mod actor;
pub mod args;
pub mod buffer_search;
pub mod capture;
pub(crate) mod catalog_identity;
mod channel_starts;
pub mod checkpoint;
pub mod chunk;
pub mod dump_position;
pub mod error;
pub mod follow;
pub mod gap;
mod gtid_reuse;
pub mod heartbeat;
pub mod ledger;
pub(crate) mod lost_frames;
pub mod metrics;
pub mod pipe;
mod reader_check;
pub mod refill;
pub(crate) mod replace_history;
pub mod restore;
mod resume;
mod roll_back;
mod stamp_cleanup;
pub mod status;
pub mod table_name_case;
