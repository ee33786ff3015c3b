//! Pure functions that decide what happens to each incoming change.
//!
//! | Module | Question |
//! |---|---|
//! | [`transform`] | Which rows and values does the target get, and under which names? |
//! | [`idempotency`] | Has the change been applied already? |
//! | [`decide`] | Does it win against the target's row by last-write-wins? |
//! | [`unique`] | Which row is evicted if two need the same value in a unique key? |
//! | [`resolver`] | After the commit, does another conflict rule want the row that lost? |

pub mod decide;
pub mod idempotency;
pub mod resolver;
pub mod transform;
pub mod unique;
pub mod verdict;
