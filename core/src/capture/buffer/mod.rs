//! The format of the event buffer, which holds an instance's recent transactions on each node of its site.
//! This module defines the frame, in which a transaction is stored and sent to other nodes, and reduces
//! frames to the rows that a reader needs. The buffer's files are managed by the `storage` crate.

pub mod digest;
pub mod frame;
pub mod prefilter;
pub mod restore;
pub mod row_filter;
#[cfg(test)]
mod sample;
pub mod select;
