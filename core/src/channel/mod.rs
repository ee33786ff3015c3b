//! The channel stage: what was pulled is cut into units, joined into groups by the keys they share,
//! spread over shards, and tracked until the watermark passes it.

pub mod auto_increment;
pub mod backlog;
pub mod keys;
pub mod order;
pub mod recovery;
pub mod repeat_doubt;
pub mod repeats;
pub mod rewind;
pub mod rings;
pub mod routes;
pub mod runs;
pub mod schedule;
pub mod stall;
pub mod statement;
pub mod throttle;
pub mod track;
pub mod window;
