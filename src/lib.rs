//! The `weft` program: its commands, its configuration, the HTTP API and the node. The node runs the actors
//! of `weft_actors`, and connects the traits in `weft_actors::ports` to real databases, files and sockets.

pub mod admin;
pub mod alerts;
pub mod barrier;
pub mod cause;
pub mod check;
pub mod cli;
pub mod config;
pub mod copy;
pub mod error;
pub mod gateway;
pub mod gossip;
pub mod history;
pub mod log;
pub mod memory;
pub mod node;
pub mod otlp;
pub mod peer;
pub mod repair;
pub mod serde_errors;
pub mod systemd;
pub mod uninstall;
pub mod verify;
pub mod watch;

pub use weft_core::common::phrases;
pub use weft_demo::process;
