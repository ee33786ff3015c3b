//! Replication between sites that have no route to each other, and share only a message broker.

mod commands;
mod drivers;
mod faults;
mod guide;
mod outages;
mod refusals;
mod support;
mod topologies;
mod untrusted;
