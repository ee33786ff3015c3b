//! Builds the status of the node and the cluster, which `weft status`, the console and the readiness probe
//! show.
//!
//! | Module | Purpose |
//! |---|---|
//! | `reasons` | Explains why a node, a capture or a direction is not working. |
//! | `status` | Assembles the status, and implements the HTTP API's view of the node. |
//! | `backlog` | Calculates how far each direction is behind its source. |
//! | `stalls` | Finds directions that have waited too long for a database or a link. |
//! | `polling` | Polls the other nodes for their status. |

mod backlog;
pub mod polling;
pub mod reasons;
pub mod stalls;
pub mod status;
