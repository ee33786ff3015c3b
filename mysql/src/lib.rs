//! All of Weft's access to MySQL and MariaDB servers.
//!
//! This crate implements the database traits of `weft_actors::ports`. [`source`] reads an instance's binlog,
//! [`apply`] writes replicated changes to a target, and [`serve`] serves archived binlogs to replicas.
//! Sessions are opened by [`connect`](mod@connect), which sets every relevant session variable, so that no
//! statement depends on a server's defaults.

pub mod app_writes;
pub mod apply;
pub mod archive;
pub mod auto_increment;
pub mod barrier;
pub mod binlog_end;
pub mod binlog_filter;
pub mod binlog_store;
pub mod cascades;
pub mod checked_query;
pub mod collation;
pub mod conn;
pub mod connect;
pub mod definition;
mod describe;
pub mod dialect;
mod endpoint;
pub mod fence;
pub mod foreign_keys;
pub mod galera;
pub mod global;
pub mod grants;
mod heartbeat;
pub mod homes;
pub mod identify;
pub mod install;
pub mod key_match;
mod locate;
pub mod member_tables;
pub mod migrations;
pub mod objects;
mod parameters;
pub mod probe;
pub mod removed_channel;
pub mod replicas;
mod reusable_session;
pub mod schema;
pub mod serve;
pub mod servers;
pub mod source;
mod source_error;
mod stored_programs;
mod stream;
pub mod switchover;
pub mod table_name_case;
pub mod table_snapshot;
pub mod tls;
pub mod unverified;
mod wire;
