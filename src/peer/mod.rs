//! The TCP transport between nodes, with its authentication. The protocol that runs over it is in
//! `weft_core::transport::link`.
//!
//! | Module | Purpose |
//! |---|---|
//! | `listener` | Accepts connections from other nodes. |
//! | `connect` | Connects to other nodes. |
//! | `round_trip` | Tells from the round-trip time whether a node is nearby. |
//! | `security` | Authenticates both sides of a connection. |
//! | `pem` | Reads certificates and keys from files. |
//! | `reload` | Reloads files when they change. |

pub mod connect;
pub mod listener;
pub mod pem;
pub mod reload;
mod round_trip;
pub mod security;
#[cfg(test)]
mod site_tests;
#[cfg(test)]
mod tests;
