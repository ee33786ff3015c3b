//! Scheduling for one direction: decides which shard applies each pulled change, and tracks how far the
//! direction has come.
//!
//! Pulled transactions are cut into *units*, which are whole transactions or single rows. Units that share a
//! key are joined into groups that keep their order, and the groups are spread over the shards. Each unit is
//! tracked until the watermark passes it. Start reading at [`schedule`].
//!
//! The other modules decide where a direction resumes after a recovery, which changes are repeats after a
//! failover, and how changes are routed between more than two sites.

pub mod auto_increment;
pub mod backlog;
pub mod groups;
pub mod key_uses;
pub mod ordered_tables;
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
pub mod watermark;
