//! What the nodes of a site agree on, and what their leader proposes: who serves which instance.
//!
//! The node that serves an instance captures it and applies everything that comes into it; the other
//! nodes hold copies and can take over. [`state`] is what was agreed, the same on every node;
//! [`plan`](mod@plan) says what to change of it, given the facts; [`claim`] when a node declines;
//! [`founding`] how nodes come together, [`removal`](mod@removal) when they part, [`contact`] how long each may act
//! on what was agreed, [`edition`] which configuration holds at all sites, [`rollout`] how long it is waited for, and
//! [`audit`] who had what changed. Nothing that must not be lost hangs on any of it: the marks in the instances fence
//! off whoever was replaced and does not know it yet.

pub mod audit;
pub mod claim;
pub mod contact;
pub mod edition;
pub mod feed;
pub mod founding;
pub mod member;
pub mod plan;
#[cfg(test)]
mod plan_tests;
pub mod pulse;
pub mod reach;
pub mod removal;
pub mod rollout;
pub mod state;

pub use edition::{Configured, Edition, Published};
pub use member::{Founding, GroupId, Member, NodeId};
pub use plan::{Facts, NodeFacts, plan};
pub use reach::{Reach, Sight};
pub use removal::{Removal, removal};
pub use state::{
    Assignment, CommandRefusal, CommandVerdict, DirectionName, SiteCommand, SiteState, file_digest,
    takes_file,
};
