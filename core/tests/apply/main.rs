//! Tests of the scheduler and of the applier's state machine, against scripted and model targets.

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
