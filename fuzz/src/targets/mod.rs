//! The fuzz targets, with one file for each.

pub mod broker;
pub mod checkpoint;
pub mod client;
#[cfg(feature = "config")]
pub mod config;
pub mod event;
pub mod frame;
pub mod gossip;
pub mod gtid;
pub mod json;
pub mod mark;
pub mod peer;
pub mod rows;
pub mod shape;
pub mod statement;
pub mod stream;
pub mod tree;
