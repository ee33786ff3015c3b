//! Differential tests. They run random schemas and statements on two or three real sites that replicate to
//! each other, and any difference at the end is a bug.
//!
//! [`generate`] creates a [`case::Case`] from a seed. [`rig`] runs it on fresh tables, with servers and
//! nodes that stay up for many cases, and compares the sites with `SELECT`. [`shrink`] reduces a failing
//! case, and [`report`] prints what is left.

pub mod case;
pub mod generate;
pub mod report;
pub mod rig;
pub mod run;
pub mod shrink;
