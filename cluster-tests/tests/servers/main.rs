//! Parts of Weft against real servers: what is read from them, written to them, and found out about them.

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
