//! The HTTP server of the sync gateway, which browsers and apps reach from the internet. It shares no route and no credential
//! with the admin address.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`problem`] | Error responses. |
//! | `keys`, [`tokens`] | Load an application's keys, and verify its clients' JSON Web Tokens. |
//! | [`tree_usage`] | What the connections of the tree use of an application. |
//! | [`state`] | The applications that are running. |
//! | [`access`] | The limit on connections, origins and CORS. |
//! | `write` | Weft's own route for writes. |
//! | `outlet` | Sends response bodies, and limits the memory that slow clients hold. |
//! | `shape` | Electric's protocol. |
//! | `tree` | Firebase's protocols. |
//! | [`server`] | The listener, `/readyz` and `/weft.js`. |

pub mod access;
mod keys;
mod outlet;
pub mod problem;
pub mod server;
mod shape;
pub mod state;
pub mod tokens;
mod tree;
pub mod tree_usage;
mod write;
