//! Coordinates nodes and sites: which node serves an instance, and which site accepts writes.
//!
//! Each module imports only those above it in this table.
//!
//! | Module | Contents |
//! |---|---|
//! | [`site`] | The state on which the nodes of a site agree, with leases and assignments. |
//! | [`gossip`] | Failure detection across all sites. |
//! | [`home`] | Which site writes the rows of each key, and moves between sites. |
//! | [`switchover`] | Moves all writes from one instance to another. |

pub mod gossip;
pub mod home;
pub mod site;
pub mod switchover;
