//! Keys as the server compares them: two keys are equal here exactly if the server says so.

pub mod collation;
pub mod exact;
pub mod hasher;
mod number;
pub mod prefix;
pub mod rivals;

pub use hasher::{KeyHasher, TableKeys};

/// Name of the primary key, as the server calls it.
pub const PRIMARY: &str = "PRIMARY";
