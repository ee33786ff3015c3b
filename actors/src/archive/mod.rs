//! Reads a node's archive of binlog files, for replicas and for Weft's own capture. The readers block on the
//! disk, but only for one small piece at a time.
//!
//! | Module | Contents |
//! |---|---|
//! | `pieces` | Reads one file in pieces. |
//! | `reader` | Produces a binlog dump that continues from file to file, and follows the archive as it grows. |
//! | `search` | Finds the GTIDs at a position, and the position at which another server's history diverges. |
//! | `history` | Stands in for a server that has purged the binlog that Weft itself needs. |

pub mod history;
pub mod pieces;
pub mod reader;
pub mod search;
