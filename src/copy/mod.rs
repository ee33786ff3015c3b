//! Plans copies for `start = "copy"` and `weft copy`, and connects the [copier](weft_actors::copier) to the
//! configuration and the database servers. The decisions are in [`weft_core::apply::copy`].
//!
//! | Module | Purpose |
//! |---|---|
//! | `plan` | Inspects both instances, and plans a job for each table. |
//! | `listing` | Lists the source tables to copy. |
//! | `route` | Works out how other channels affect the copy of a table. |
//! | `surplus` | Counts the rows that a job would delete. |
//! | `table_requests` | Runs the planner's requests on a server. |
//! | `source` | Reads the tables of a server or of a global instance. |
//! | `instance` | Chooses the server of an instance. |
//! | `ports`, `comparisons` | Implement the copier's ports. |
//! | `blocked` | Names the stopped or paused direction that blocks a copy. |

pub mod blocked;
pub mod comparisons;
pub mod instance;
pub mod listing;
pub mod plan;
mod ports;
pub mod route;
pub mod source;
pub mod surplus;
pub mod table_requests;
