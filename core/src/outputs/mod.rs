//! Delivers captured changes to programs and native replicas.
//!
//! Each module imports only those above it in this table.
//!
//! | Module | Contents |
//! |---|---|
//! | [`feed`] | Typed changes and their encoding, for feed readers and sinks. |
//! | [`gateway`] | Live rows for browsers and apps. |
//! | [`archive`] | Binlog files as their servers wrote them. |
//! | [`serve`] | Dumps of the archive for replicas and other binlog clients. |
//! | [`global`] | Merges the binlogs of several shards into one. |
//! | [`trace`] | Follows one transaction through all sites. |

pub mod archive;
pub mod feed;
pub mod gateway;
pub mod global;
pub mod serve;
pub mod trace;
