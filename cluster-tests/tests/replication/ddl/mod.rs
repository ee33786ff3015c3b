//! Tests of DDL replication, of tables that are held while the others keep replicating, and of the continuous
//! comparison.

mod at_both;
mod crashes;
mod delay;
mod deployments;
mod entering;
mod frameworks;
mod fuse;
mod hard;
mod kinds;
mod lines;
mod losses;
mod objects;
mod parents;
mod sessions;
mod sites;
mod skips;
pub mod support;
mod tools;
mod unattended;
mod unverified;
mod watch;
mod zones;
