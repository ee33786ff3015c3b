//! Plans copies for `start = "copy"` and `weft copy`, and connects the [copier](weft_actors::copier) to the configuration
//! and the database servers. The decisions are in [`weft_core::copy`].
//!
//! | file | what |
//! |---|---|
//! | `questions` | answers questions about a server's tables |
//! | `instance` | which server of an instance is used |
//! | `route` | what the other channels mean for a table |
//! | `listing` | which tables of the source are copied |
//! | `plan` | looks at both instances, and plans a job for each table |
//! | `surplus` | counts the rows that a job would delete |
//! | `ports`, `comparisons` | implement the copier's ports |
//! | `blocked` | names the stopped or paused direction that blocks a copy |

pub mod blocked;
pub mod comparisons;
pub mod instance;
pub mod listing;
pub mod plan;
mod ports;
pub mod questions;
pub mod route;
pub mod surplus;
