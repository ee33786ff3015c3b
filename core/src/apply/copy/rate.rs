//! Estimates the recent speed of a copy in rows per second, and the time that remains.

use std::collections::VecDeque;
use std::time::Duration;

/// Long enough to even out chunks, short enough to follow a target that slows down.
const SPAN: Duration = Duration::from_secs(20);

/// Recent samples of the number of finished rows. Times are measured from any fixed moment.
#[derive(Debug, Clone, Default)]
pub struct RowRate(VecDeque<(Duration, u64)>);

impl RowRate {
    /// Records that `rows` rows are finished. A lower number than before means that the work has restarted.
    pub fn note(&mut self, now: Duration, rows: u64) {
        self.0.retain(|(at, before)| *at + SPAN >= now && *before <= rows);
        self.0.push_back((now, rows));
    }

    pub fn per_second(&self) -> u64 {
        let (Some(first), Some(last)) = (self.0.front(), self.0.back()) else { return 0 };
        ((last.1 - first.1) * 1_000)
            .checked_div(last.0.saturating_sub(first.0).as_millis() as u64)
            .unwrap_or(0)
    }

    /// Returns how many seconds `rows` more rows will take, or `None` if there is no progress.
    pub fn seconds_for(&self, rows: u64) -> Option<u64> {
        rows.checked_div(self.per_second())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_follows_a_new_pace_and_is_unknown_at_a_standstill() {
        let (mut rate, mut rows, mut now) = (RowRate::default(), 0, Duration::ZERO);
        for (pace, left) in [(1_000, Some(5)), (50, Some(100)), (0, None)] {
            for _ in 0..30 {
                (rows, now) = (rows + pace, now + Duration::from_secs(1));
                rate.note(now, rows);
            }
            assert_eq!(rate.seconds_for(5_000), left);
        }
        rate.note(now, 0);
        assert_eq!(rate.per_second(), 0);
    }
}
