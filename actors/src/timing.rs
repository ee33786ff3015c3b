//! The timing of connections between nodes, and the backoff that all retries use.

use std::time::Duration;

/// The client sends something at least this often.
pub const KEEPALIVE: Duration = Duration::from_secs(2);
/// The server of a pull sends something at least this often.
pub const PROGRESS_EVERY: Duration = Duration::from_millis(500);
/// A peer that has been silent for this long is considered dead.
pub const DEAD_AFTER: Duration = Duration::from_secs(10);

/// The timeout for authentication.
pub const PROOF_MAX: Duration = Duration::from_secs(5);

/// A pause that doubles with each failure, up to a maximum.
#[derive(Debug, Clone, Copy)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    failures: u32,
}

/// The backoff for reconnections: from 25 ms to 5 s.
impl Default for Backoff {
    fn default() -> Backoff {
        Backoff::new(Duration::from_millis(25), Duration::from_secs(5))
    }
}

impl Backoff {
    /// The pause is never shorter than `first`, even if `max` is.
    pub const fn new(first: Duration, max: Duration) -> Backoff {
        Backoff { first, max, failures: 0 }
    }

    /// The pause after this many doublings, for a caller that counts the failures itself.
    pub fn after(&self, doublings: u32) -> Duration {
        self.first.saturating_mul(1 << doublings.min(31)).min(self.max).max(self.first)
    }

    /// Counts a failure, and returns the pause before the next attempt.
    pub fn next_pause(&mut self) -> Duration {
        let pause = self.after(self.failures);
        self.failures = self.failures.saturating_add(1);
        pause
    }

    /// Like [`next_pause`](Self::next_pause), but the second half of the pause is random, so that many channels do not
    /// call a restarted node at once. `chance` is uniformly distributed over 0..1.
    pub fn next(&mut self, chance: f64) -> Duration {
        self.next_pause().mul_f64(0.5 + 0.5 * chance.clamp(0.0, 1.0))
    }

    /// Whether a failure was counted since the last reset.
    pub fn has_failed(&self) -> bool {
        self.failures > 0
    }

    /// Makes the next pause the shortest one again.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_from_25_ms_to_5_s_and_begin_anew_after_success() {
        let mut backoff = Backoff::default();
        let waits: Vec<u128> = (0..10).map(|_| backoff.next(1.0).as_millis()).collect();
        assert_eq!(waits, [25, 50, 100, 200, 400, 800, 1600, 3200, 5000, 5000]);
        backoff.reset();
        assert_eq!(backoff.next(0.0), Duration::from_micros(12_500));
    }

    #[test]
    fn a_pause_stays_between_the_first_and_the_maximum_after_any_number_of_failures() {
        let (second, minute) = (Duration::from_secs(1), Duration::from_secs(60));
        assert_eq!(Backoff::new(second, minute).after(u32::MAX), minute);
        assert_eq!(Backoff::new(minute, second).after(3), minute);
    }
}
