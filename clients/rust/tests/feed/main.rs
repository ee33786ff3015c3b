//! Both clients against nodes that answer by a script.

#![allow(clippy::unwrap_used)]

mod failover;
mod failures;
mod python;
mod reading;
mod scripted;
