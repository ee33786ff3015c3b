//! `start = "copy"` and `weft copy`: brings the rows that tables have, and makes filled ones equal.
//!
//! The decisions are [`weft_core::copy`]'s. The node that applies a direction does its copies, and keeps how far they are
//! in the target itself, so that any other node goes on there.
//!
//! | file | what |
//! |---|---|
//! | `report` | what is asked for, and how far it is |
//! | `sites` | what the nodes that serve the instances are asked |
//! | `instance` | which server of an instance is asked |
//! | `route` | what the other channels mean for a table |
//! | `listing` | which tables of the source are copied |
//! | `surplus` | counts the rows that a job would delete |
//! | `plan` | looks at both instances, and says what is to be done |
//! | `book` | the jobs of one direction, as they are stored and shown |
//! | `copier` | does them |
//! | `blocked` | names the stopped or paused direction that blocks a copy |

pub mod blocked;
pub mod book;
pub mod copier;
pub mod instance;
pub mod listing;
pub mod plan;
pub mod report;
pub mod route;
pub mod sites;
pub mod surplus;
