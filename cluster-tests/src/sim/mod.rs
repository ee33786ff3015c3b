//! Whole deployments in one thread: the real nodes on a network, clocks, disks and databases that are models.
//!
//! Each node has a runtime of its own, whose time stands still until the run lets a tick pass. So a node can be
//! killed at any await, or stopped while the others go on, and the same seed gives the same run.
//!
//! | part | what |
//! |---|---|
//! | [`setup`], [`topology`] | what a seed makes of a scene and a shape: sites, channels, load, faults |
//! | [`world`] | a run: applications write, faults strike, sites join and leave; then quiet |
//! | [`oracle`] | what must hold |
//! | [`mutation`] | lies of the models, which prove that the oracles can fail |
//! | [`coverage`] | which situations a run reached |
//! | `node` | the process of a node, wired as `weft node` wires it, and its disk |
//! | `services` | repair, feeds and the archive, as a node runs them beside replication |
//! | `ports` | an instance as source and target of the actors |
//! | `instance`, [`database`], [`row`] | who answers at an instance's address; a server's rows, locks and binlog |
//! | `schema` | the foreign keys of a run |
//! | `net`, `time`, `chance` | the network, the clocks, and all randomness |
//! | [`seeds`] | many runs, a process each |

mod chance;
pub mod coverage;
pub mod database;
mod instance;
pub mod mutation;
mod net;
mod node;
pub mod oracle;
mod ports;
pub mod row;
mod schema;
pub mod seeds;
mod services;
pub mod setup;
mod time;
pub mod topology;
pub mod world;
