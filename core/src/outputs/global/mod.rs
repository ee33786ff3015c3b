//! Merges the binlogs of several shards into one ordered binlog.
//!
//! | Module | Contents |
//! |---|---|
//! | [`route`] | Which tables are in the log, and under which names. |

pub mod route;
