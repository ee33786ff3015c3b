//! Turns a server's binlog into frames: whole transactions in which each row has a key and a version.
//!
//! Each module imports only those above it in this table.
//!
//! | Module | Contents |
//! |---|---|
//! | [`binlog`] | Reads and writes binlog events, and assembles them into transactions. |
//! | [`quoting`] | Quotes names and statements in advice that people paste into a shell or an SQL client. |
//! | [`ddl`] | What a statement does to a table, and whether another site may run it. |
//! | [`schema_history`] | The definition that a table had at an SCN. |
//! | [`key`] | Computes which row a change belongs to, as the server compares keys. |
//! | [`mark`] | The record in which an applier names the origin and versions of the rows that it writes. |
//! | [`ledger`] | The latest version of each recently changed row. |
//! | [`stamp`] | Gives each captured row its version. |
//! | [`pipeline`] | The engine that runs the steps above: events go in, and frames come out. |
//! | [`buffer`] | How frames are encoded and stored in the event buffer. |

pub mod binlog;
pub mod buffer;
pub mod ddl;
pub mod key;
pub mod ledger;
pub mod mark;
pub mod pipeline;
pub mod quoting;
pub mod schema_history;
pub mod stamp;
