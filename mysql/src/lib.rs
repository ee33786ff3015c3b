//! The real ports to MariaDB and MySQL: one account, sessions whose settings are all explicit.

pub mod altering;
pub mod apply;
pub mod ask;
pub mod binlog_filter;
pub mod binlog_store;
pub mod collation;
pub mod conn;
pub mod connect;
pub mod definition;
mod describe;
pub mod dialect;
mod endpoint;
pub mod foreign;
mod heartbeat;
pub mod identify;
mod install;
mod lane;
mod locate;
pub mod names;
pub mod probe;
pub mod schema;
pub mod servers;
pub mod source;
mod source_error;
mod stream;
pub mod tls;
mod wire;
