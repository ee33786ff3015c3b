//! The status and the metrics that a direction publishes about itself and its held tables.

pub mod held;
pub mod metrics;
pub mod status;
