//! Runs the actors that a node needs for each instance of its site, according to the site's assignment of
//! instances to nodes. It uses only ports, so the program and the simulator share it.
//!
//! | Module | Contents |
//! |---|---|
//! | `membership` | Follows the site's shared state, and gives each instance worker its role. |
//! | `instance_worker` | The instance worker, which serves one instance or follows the node that does. |
//! | `captured` | The replicator or the follower of an instance, and its handles for readers. |
//! | `direction` | The handle of a direction into an instance. |
//! | `fill` | Copies a table's rows through a direction. |
//! | `resolver` | Starts the conflict resolver of an instance. |
//! | `facts` | What the node announces by gossip, and what the leader plans with. |
//! | `progress` | The progress reports in an instance's heartbeats. |
//! | `supervisor` | Restarts the actors of an instance worker when they crash. |

pub mod captured;
pub mod direction;
pub mod facts;
pub mod fill;
pub mod instance_worker;
pub mod membership;
pub mod progress;
pub mod resolver;
pub mod supervisor;
#[cfg(test)]
mod tests;
