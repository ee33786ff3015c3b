//! The binlog stage: events as the server wrote them, decoded without copying, and the transactions they form.
//!
//! Bytes come from a server, a peer or a file, so every parser here refuses what it cannot read with
//! a typed error: it neither panics nor allocates more than it was given bytes for.

pub mod address;
mod assembled;
pub mod assembler;
pub mod begin;
pub(crate) mod bytes_form;
pub(crate) mod characters;
pub mod classify;
pub mod cluster;
pub mod decimal;
pub mod epochs;
pub mod event;
pub mod events;
pub mod format;
mod fragments;
pub mod group;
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
mod open;
pub mod pack;
mod partial;
pub mod payload;
pub mod primary;
pub mod programs;
pub mod query;
pub mod read_only;
pub mod readers;
pub mod resume;
pub mod reuse;
pub mod rows;
pub mod rows_index;
pub mod savepoints;
pub mod search_back;
pub mod settings;
mod shape;
pub mod sql;
pub mod successor;
pub mod table_map;
pub mod table_map_names;
#[cfg(test)]
pub(crate) mod testing;
pub(crate) mod text;
mod then;
pub mod value;
pub mod write;
pub mod xa;
