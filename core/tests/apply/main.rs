//! Scheduling and applying, each engine against its promises.

mod answers;
mod cascades;
mod converge;
mod gaps;
mod handouts;
mod keyless;
mod keys;
mod moves;
mod paths;
mod queue;
mod repeats;
mod schedule;
mod script;
mod server;
mod source;
mod support;
mod unique;
mod waits;
mod world;
