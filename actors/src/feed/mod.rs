//! Runs a [feed](weft_core::feed) for one reader, on the history that this node has of its instance.
//!
//! | file | what |
//! |---|---|
//! | `frames` | the frames behind a position: from the event buffer, or from the database again |
//! | `start` | where a reader begins, and whether it may go on where it says |
//! | `failover` | where a reader of another site continues |
//! | `reader` | gives lines as they are asked for |

pub mod failover;
mod frames;
pub mod reader;
mod start;
#[cfg(test)]
mod tests;
