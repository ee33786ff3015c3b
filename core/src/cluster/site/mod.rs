//! The shared state that the nodes of a site agree on through Raft, and the decisions about which node serves
//! which instance.
//!
//! The serving node captures an instance and applies all changes to it. The other nodes hold copies of its
//! history and can take over. Correctness does not depend on any of this, because the marks in the instances
//! fence off a node that has been replaced and does not know it yet.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`state`] | The shared state, and the commands that change it. |
//! | [`plan`](mod@plan) | Decides which assignments the leader changes. |
//! | [`claim`] | Decides when a node without history declines an assignment. |
//! | `reach`, `health` | Measure how well a node could serve an instance. |
//! | [`bootstrap`], [`removal`](mod@removal) | Decide how nodes enter and leave the group. |
//! | [`lease`] | Limits how long a node may act on the shared state. |
//! | [`config_version`] | Decides which configuration wins across sites. |
//! | [`rollout`] | Decides how long to wait for nodes to run a new configuration. |
//! | [`audit`] | Records who changed what. |

pub mod audit;
pub mod bootstrap;
pub mod claim;
pub mod config_version;
pub mod feed;
pub mod health;
pub mod lease;
pub mod member;
pub mod plan;
#[cfg(test)]
mod plan_tests;
pub mod reach;
pub mod removal;
pub mod rollout;
pub mod state;

pub use config_version::{ConfigVersion, Configured, PublishedConfig};
pub use member::{BootstrapId, GroupId, Member, NodeId};
pub use plan::{NodeFacts, SiteFacts, plan};
pub use reach::{Reach, ReachObservation};
pub use removal::{Removal, removal};
pub use state::{
    Assignment, CommandRefusal, CommandVerdict, SiteCommand, SiteState, file_digest, takes_file,
};
