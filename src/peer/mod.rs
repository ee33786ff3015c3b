//! The TCP transport between nodes, with its authentication. The protocol that runs over it is in
//! `weft_core::link`.
//!
//! | Module | Purpose |
//! |---|---|
//! | `listener` | Accepts connections from other nodes. |
//! | `connect` | Connects to other nodes. |
//! | `line` | Tells from the round-trip time whether a node is nearby. |
//! | `security` | Authenticates both sides of a connection. |
//! | `pem` | Reads certificates and keys from files. |
//! | `watched` | Reloads files when they change. |

pub mod connect;
mod line;
pub mod listener;
pub mod pem;
pub mod security;
#[cfg(test)]
mod site_tests;
#[cfg(test)]
mod tests;
pub mod watched;
