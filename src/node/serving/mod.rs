//! Builds, from the configuration, the components with which a node serves the instances of its site. This is
//! where the actors' ports get their real implementations.
//!
//! | Module | Purpose |
//! |---|---|
//! | `archive` | The settings of each binlog archive. |
//! | `context` | The resources that do not depend on the configuration. |
//! | `direction` | Builds the directions into this site. |
//! | `global_source` | Builds what reads a global instance. |
//! | `homes` | This site's copy of each home map. |
//! | `instance` | Builds the replicator of each instance. |
//! | `resolver` | Builds the conflict resolver and its rules. |
//! | `store` | Implements the storage ports on the data directory. |
//! | `switchover` | The state of an instance's fence and switchover. |
//! | `traces` | Sets up tracing. |
//! | `webhook` | Asks a user's program who wins a conflict. |

pub mod archive;
pub mod context;
pub mod direction;
pub mod global_source;
pub mod homes;
pub mod instance;
pub mod resolver;
pub mod store;
pub mod switchover;
pub mod traces;
pub mod webhook;
