//! Random schemas and statements, applied on two or three sides that replicate to each other: whatever differs
//! in the end is a fault.
//!
//! [`generate`] draws a [`case::Case`] from a seed, [`bench`] runs it on fresh tables of servers
//! and nodes that stay up for many cases, and compares by the servers' own `SELECT`; [`shrink`] leaves
//! out what a difference does not need; [`report`] prints what is left.

pub mod bench;
pub mod case;
pub mod generate;
pub mod report;
pub mod run;
pub mod shrink;
