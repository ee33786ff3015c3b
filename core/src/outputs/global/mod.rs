//! Merges the binlogs of several shards into one ordered binlog.
//!
//! | Module | Contents |
//! |---|---|
//! | [`route`] | Which tables are in the log, and under which names. |
//! | [`schema`] | The definitions of merged tables, their schema changes, and the conversion of rows. |
//! | [`checkpoint`] | What the merger records in the log, and how it recovers from that. |
//! | [`order`] | The order of the members' transactions, with barriers and XA. |
//! | [`release`] | Terms, the nodes' copies of the log, and what clients may read. |
//! | [`log_writer`] | Encodes the log's files. |
//! | [`row_order`] | The order of the rows within an XA transaction. |
//! | [`transcribe`] | Writes a member's rows into the log. |
//! | [`cascades`] | Notices cascades that a member does not log. |
//! | [`status`] | What the merger reports. |
//! | [`tables`] | The members' tables that make up each merged table, for copies. |
//! | [`dump`] | Renders a dump as SQL. |

pub mod cascades;
pub mod checkpoint;
pub mod dump;
pub mod log_writer;
pub mod order;
pub mod release;
pub mod route;
pub mod row_order;
pub mod schema;
pub mod status;
pub mod tables;
pub mod transcribe;
