//! Hashes the primary, unique and foreign key values of rows. Values are normalized by their type and
//! collation first, so that two keys get the same hash exactly if the server considers them equal. Conflict
//! detection and the ordering of changes rely on these hashes.

pub mod collation;
pub mod exact;
pub mod hasher;
mod number;
pub mod prefix;
pub mod rivals;

pub use hasher::{KeyHasher, TableKeys};

/// Name of the primary key, as the server calls it.
pub const PRIMARY: &str = "PRIMARY";
