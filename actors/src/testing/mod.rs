//! In-memory implementations of the ports, for the tests of this crate and others, and for the simulator.

pub mod broker;
pub mod buffer;
pub mod captured;
pub mod clock;
pub mod group;
pub mod peers;
pub mod site;
pub mod store;
pub mod transactions;
