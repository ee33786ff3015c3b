//! Weft's decision logic: positions, versions, decoding, conflict rules and scheduling.
//!
//! Nothing in this crate reads a clock, a file or a socket, starts a thread or sends a message. The caller
//! passes in whatever a decision needs, so every decision can be tested in microseconds and repeated exactly.
//!
//! A change flows through `capture`, `transport` and `apply`, or from `capture` to `outputs`. Each module
//! imports only those above it in this table.
//!
//! | Module | Contents |
//! |---|---|
//! | [`common`] | Positions, versions, tables and transactions. |
//! | [`capture`] | Turns a server's binlog into frames. |
//! | [`transport`] | Brings frames to the target's node, and schedules them onto shards. |
//! | [`apply`] | Writes changes, copies and repairs to the target database. |
//! | [`cluster`] | Decides which node serves an instance, and which site accepts writes. |
//! | [`outputs`] | Delivers changes to programs and native replicas. |

pub mod apply;
pub mod capture;
pub mod cluster;
pub mod common;
pub mod outputs;
pub mod transport;
