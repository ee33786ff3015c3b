//! Changes the configuration of a running cluster, and makes sure that all nodes use the same one.
//!
//! | Module | Purpose |
//! |---|---|
//! | `version_sync` | Lets a site catch up on a change that it missed. |
//! | `database_checks` | Runs `weft check` on a new configuration. |
//! | `first_start` | Runs `weft check` before a channel applies its first change. |
//! | `removal` | Works out which nodes a new configuration removes. |
//! | `review` | Decides whether the errors of the check prevent a change. |
//! | `settings` | Chooses the configuration at startup, and carries out `weft apply`. |
//! | `trial` | Asks every node whether it could use a new configuration. |

pub mod database_checks;
pub mod first_start;
pub mod removal;
pub mod review;
pub mod settings;
pub mod trial;
pub mod version_sync;
