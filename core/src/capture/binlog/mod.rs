//! Everything that Weft knows about the binlog format: parsing events without copying them, assembling them
//! into transactions, and writing events for `BINLOG` statements. This module also decides which server's
//! binlog to read, and where capture resumes in it.
//!
//! Most code here expects events in *canonical form*, which means without a checksum, and with the size in
//! the header adjusted to match.
//!
//! The bytes come from a server, a peer or a file, so every parser returns a typed error for input that it
//! cannot read. None of them panics, or reserves memory for a length that it has not checked.

pub mod address;
mod assembled;
pub mod assembler;
pub(crate) mod bytes_form;
pub mod classify;
pub(crate) mod column_text;
pub mod control_events;
pub mod decimal;
pub mod epochs;
pub mod event;
pub mod event_batch;
pub mod format;
mod fragments;
pub mod galera;
pub mod gtid_reuse;
pub mod image;
pub mod json;
pub mod key_image;
mod layout;
mod left_out;
pub mod locate;
pub mod log_file;
mod metadata;
pub mod missing_rows;
pub mod mysql_gtid;
mod open_transaction;
pub mod pack;
mod partial;
pub mod payload;
pub mod primary;
pub mod programs;
pub mod query;
pub mod read_only;
pub mod reader_positions;
pub mod resume;
pub mod rows;
pub mod rows_index;
pub mod savepoints;
pub mod search_back;
pub mod settings;
mod shape;
pub mod sql;
pub mod start_position;
pub(crate) mod statement_text;
pub mod successor;
pub mod table_map;
pub mod table_map_names;
mod table_version;
#[cfg(test)]
pub(crate) mod testing;
pub mod value;
pub mod write;
pub mod xa;
