//! Merges the binlogs of several shards into one ordered binlog.
//!
//! | Module | Contents |
//! |---|---|
//! | [`route`] | Which tables are in the log, and under which names. |
//! | [`tables`] | The members' tables that make up each merged table, for copies. |
//! | [`dump`] | Renders a dump as SQL. |

pub mod dump;
pub mod route;
pub mod tables;
