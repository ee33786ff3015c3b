//! Runs a [feed](weft_core::outputs::feed) for one reader, from this node's history of the feed's instance.
//!
//! | Module | Contents |
//! |---|---|
//! | `frames` | Reads the frames after a position, from the event buffer or again from the binlog. |
//! | `start` | Finds a reader's start position, and checks that it can resume there. |
//! | `failover` | Translates the position of a reader that comes from another site. |
//! | `reader` | Produces the feed's lines on demand. |

pub mod failover;
pub(crate) mod frames;
pub mod reader;
pub(crate) mod start;
#[cfg(test)]
mod tests;
