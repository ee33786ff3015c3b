//! The deterministic simulator. It runs whole deployments in one thread, with the real node code on models of
//! the network, clocks, disks and databases.
//!
//! Each node has its own runtime, whose time advances only when the run grants it a tick. A node can
//! therefore be killed at any await point, or frozen while the others continue, and the same seed always
//! gives the same run.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`setup`], [`topology`] | Derive the sites, channels, load and faults from a seed, a scene and a shape. |
//! | [`world`] | Runs the load and the faults, and then waits for the sites to converge. |
//! | [`oracle`] | Checks the invariants. |
//! | [`mutation`] | Lists deliberate bugs in the models, which prove that the oracles can fail. |
//! | [`coverage`] | Counts the situations that a run reached. |
//! | `node` | Wires a node's process as `weft node` does, and models its disk. |
//! | `services` | Runs repair, feeds and the archive beside replication. |
//! | `ports` | Implements the actors' source and target ports on a model instance. |
//! | `instance`, [`database`], [`row`] | Model an instance, and a server's rows, locks and binlog. |
//! | `schema` | Chooses the foreign keys of a run. |
//! | `net`, `time`, `randomness` | Model the network, the clocks and all randomness. |
//! | [`global`] | Simulates a global binlog, apart from the scenes. |
//! | [`seeds`] | Runs many seeds, each in its own process. |

pub mod coverage;
pub mod database;
pub mod global;
mod instance;
pub mod mutation;
mod net;
mod node;
pub mod oracle;
mod ports;
mod randomness;
pub mod row;
mod schema;
pub mod seeds;
mod services;
pub mod setup;
mod time;
pub mod topology;
pub mod world;
