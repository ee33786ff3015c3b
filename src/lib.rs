//! The node program: everything that touches the world. The rooms are the real ports behind
//! `weft_actors::ports`, and what a person meets: commands, configuration, admin HTTP.

pub mod admin;
pub mod alerts;
pub mod barrier;
pub mod cause;
pub mod check;
pub mod cli;
pub mod config;
pub mod copy;
pub mod error;
pub mod gossip;
pub mod history;
pub mod log;
pub mod memory;
pub mod node;
pub mod otlp;
pub mod peer;
pub mod repair;
pub mod service;
pub mod uninstall;
pub mod verify;
pub mod watch;
pub mod wording;

pub use weft_core::words;
pub use weft_demo::process;
