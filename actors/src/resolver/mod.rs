//! The conflict resolver of a deciding instance. It takes the open conflicts key by key, locks each row, and
//! carries out what `weft_core::transport::filter::resolver` decides.
//!
//! [`actor`] tracks which keys are being resolved. Each attempt runs in its own task, so a slow webhook
//! delays only its own conflicts. All state is in the database, so after a crash an open conflict is found
//! again and its webhook is asked again. [`replay`] restores a losing row in the same way, at an operator's
//! request.

pub mod actor;
pub mod args;
mod attempt;
pub mod message;
mod metrics;
pub mod ports;
pub mod replay;
#[cfg(test)]
mod tests;
