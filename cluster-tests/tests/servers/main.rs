//! Tests of single components against real database servers, without running nodes.

mod check;
mod collations;
mod decode;
mod dump;
mod harness;
mod model;
mod sessions;
mod source;
mod tls;
mod uninstall;
mod verify;
