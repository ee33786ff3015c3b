//! Sites of several nodes, and what may happen to them. `make faults` measures each fault several times.

mod cuts;
mod databases;
mod far;
mod followers;
mod machines;
mod merge;
mod nodes;
mod operators;
mod removal;
mod settings;
mod support;
mod upgrade;
