//! What a direction tells of itself.

pub mod held;
pub mod metrics;
pub mod status;
