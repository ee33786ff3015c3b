//! Decides when a direction that is waiting for a database or a network link is reported as stalled.

use std::time::Duration;

/// This is longer than a takeover by another node, which needs no operator.
pub const STALLED_AFTER: Duration = Duration::from_secs(10);

/// Times one direction's wait.
#[derive(Debug, Default)]
pub struct StallTimer<Progress> {
    progress: Progress,
    since: Option<Duration>,
}

impl<Progress: PartialEq> StallTimer<Progress> {
    /// Whether the direction has waited for [`STALLED_AFTER`] without any change of `progress`. It is not
    /// stalled while it still applies what it had fetched. `now` is from any monotonic clock.
    pub fn look(&mut self, waits: bool, progress: Progress, now: Duration) -> bool {
        let since = self.since.filter(|_| self.progress == progress).unwrap_or(now);
        *self = StallTimer { progress, since: waits.then_some(since) };
        waits && now - since >= STALLED_AFTER
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_wait_without_a_break_and_without_progress_is_a_stall() {
        let mut timer = StallTimer::default();
        for (second, waits, progress, is_stalled) in [
            (0, false, 1, false),
            (60, true, 1, false),
            (69, true, 2, false),
            (78, true, 2, false),
            (79, true, 2, true),
            (80, false, 2, false),
            (81, true, 2, false),
            (91, true, 2, true),
            (92, true, 3, false),
        ] {
            assert_eq!(timer.look(waits, progress, Duration::from_secs(second)), is_stalled, "at {second}");
        }
    }
}
