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
//! | `regain` | Reads the end of the event buffer from the binlog again if a crash has lost it. |
//! | `resume` | Finds the binlog position at which capture resumes. |
//! | `starts` | Stores where each channel starts. |
//! | `reuse` | Stops capture if a new primary has other transactions under GTIDs that were captured. |
//! | `readers` | Stops capture if a reader has received more than the server's binlog contains. |
//! | `set_back` | Undoes captured transactions that the rest of the site has continued without. |
//! | [`refill`] | Reads transactions from the binlog again that the event buffer no longer has. |
//! | [`follow`] | Copies what another node captures. |
//! | `replace` | Replaces this node's history with a copy of the serving node's. |
//! | `numbering` | Lets readers detect that the history was replaced. |
//! | [`gap`] | Restarts capture after changes were lost. |
//! | [`chunk`] | Assigns an SCN to the rows that a table copy has read. |

pub mod actor;
pub mod args;
pub mod capture;
pub mod checkpoint;
pub mod chunk;
pub mod error;
pub mod follow;
pub mod gap;
pub mod heartbeat;
pub mod ledger;
pub mod metrics;
pub mod names;
pub(crate) mod numbering;
pub mod pipe;
pub mod place;
mod readers;
pub mod refill;
pub(crate) mod regain;
pub(crate) mod replace;
pub mod restore;
mod resume;
mod reuse;
mod set_back;
mod stamps;
mod starts;
pub mod status;
pub mod when;
