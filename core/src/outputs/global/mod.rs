//! Merges the binlogs of several shards into one ordered binlog.
//!
//! | Module | Contents |
//! |---|---|
//! | [`route`] | Which tables are in the log, and under which names. |
//! | [`schema`] | The definitions of merged tables, their schema changes, and the conversion of rows. |
//! | [`tables`] | The members' tables that make up each merged table, for copies. |
//! | [`dump`] | Renders a dump as SQL. |

pub mod dump;
pub mod route;
pub mod schema;
pub mod tables;
