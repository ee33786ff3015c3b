//! Fault tests of sites with several real nodes each. `make faults` repeats each fault and measures the
//! recovery time.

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
