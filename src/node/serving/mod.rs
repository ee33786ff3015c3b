//! What a node is made of that serves instances.
//!
//! | file | what |
//! |---|---|
//! | `archive` | what the configuration says of an instance's archive |
//! | `direction` | a direction into this site: its ports |
//! | `instance` | the replicator of an instance of this site: its ports |
//! | `referee` | decides conflicts by rules: its ports and its actor |
//! | `store` | what is kept in the data directory, as the ports want it |
//! | `traces` | what is traced, and where that goes |
//! | `webhook` | asks a user's program who wins a conflict |
//! | `context` | what a node has whatever the configuration |

pub mod archive;
pub mod context;
pub mod direction;
pub mod homes;
pub mod instance;
pub mod referee;
pub mod store;
pub mod switchover;
pub mod traces;
pub mod webhook;
