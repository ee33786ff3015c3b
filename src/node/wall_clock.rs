//! Implements the actors' [`Clock`] port with the machine's real clock.

use std::time::{SystemTime, UNIX_EPOCH};

use weft_actors::ports::Clock;
use weft_core::common::time::Micros;

/// The machine's clock.
#[derive(Debug, Clone, Copy, Default)]
pub struct WallClock;

impl Clock for WallClock {
    fn now(&self) -> Micros {
        // A clock that is set before 1970 reads as zero.
        Micros(SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros() as u64))
    }
}
