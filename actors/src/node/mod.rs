//! What a node does for the instances of its site, whatever its ports are.
//!
//! | file | what |
//! |---|---|
//! | `seat` | does what the group of the site's nodes agreed |
//! | `post` | what the node does for one instance: it serves it, or follows who does |
//! | `captured` | the replicator or the follower of an instance, and what readers get of it |
//! | `direction` | a direction into an instance |
//! | `fill` | copies a table's rows through a direction |
//! | `referee` | the conflict resolver of an instance |
//! | `facts` | what the node tells the others, and what the leader of its site plans on |
//! | `progress` | what an instance's heartbeats say about the directions into it |
//! | `supervisor` | keeps the actors of a post alive |

pub mod captured;
pub mod direction;
pub mod facts;
pub mod fill;
pub mod post;
pub mod progress;
pub mod referee;
pub mod seat;
pub mod supervisor;
#[cfg(test)]
mod tests;
