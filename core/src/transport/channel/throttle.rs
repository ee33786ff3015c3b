//! Slows a direction down to protect its target, according to the settings `limit` and `replica_lag_max`.
//!
//! Times are from any monotonic clock.

use std::collections::VecDeque;
use std::time::Duration;

use crate::common::gtid::GtidPosition;

/// Up to this much unused time is made up for afterwards, because timers fire late.
const BURST: Duration = Duration::from_millis(250);

/// The most that is handed to the shards in a second. Each limit is at least 1, and `None` means unlimited.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RateLimit {
    pub rows: Option<u64>,
    /// The size of the row events in the binlog.
    pub bytes: Option<u64>,
}

/// Enforces a rate limit. A transaction is never split. It is handed out whole, and the next one waits
/// longer.
#[derive(Debug, Default)]
pub struct Throttle {
    limit: RateLimit,
    now: Duration,
    /// The time at which the limit has caught up with what was handed out.
    paid_at: Duration,
    /// Nothing is handed out, whatever the limit.
    pub is_shut: bool,
}

impl Throttle {
    pub fn new(limit: RateLimit) -> Throttle {
        Throttle { limit, ..Throttle::default() }
    }

    pub fn clock_reads(&mut self, now: Duration) {
        self.now = now;
    }

    pub(super) fn is_open(&self) -> bool {
        !self.is_shut && self.paid_at <= self.now
    }

    pub(super) fn spend(&mut self, rows: usize, bytes: usize) {
        let time =
            |count: usize, rate: Option<u64>| Some(Duration::from_secs_f64(count as f64 / rate? as f64));
        if let Some(cost) = time(rows, self.limit.rows).max(time(bytes, self.limit.bytes)) {
            self.paid_at = self.paid_at.max(self.now.saturating_sub(BURST)) + cost;
        }
    }
}

/// The recent GTID positions of a primary, for measuring the lag of its replicas. A replica does not report
/// its own lag while it is stopped or disconnected.
#[derive(Debug, Default)]
pub struct PrimaryTrail(VecDeque<(Duration, GtidPosition)>);

impl PrimaryTrail {
    /// Records the primary's position `now`. Returns its position `lag_max` ago, which its replicas must have
    /// reached, or `None` if that is not known yet.
    pub fn note(&mut self, now: Duration, gtids: GtidPosition, lag_max: Duration) -> Option<&GtidPosition> {
        self.0.push_back((now, gtids));
        let due = self.0.partition_point(|(at, _)| *at + lag_max <= now).checked_sub(1)?;
        self.0.drain(..due);
        self.0.front().map(|(_, gtids)| gtids)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_tighter_limit_holds_over_ten_seconds_also_after_a_pause(
            rows in 1..200_usize, row_bytes in 1..400_usize, every_ms in 1..200_usize, idle_ms in 0..100_000_u64,
        ) {
            let mut throttle = Throttle::new(RateLimit { rows: Some(1_000), bytes: Some(200_000) });
            let mut handed = 0;
            for ms in (idle_ms..=idle_ms + 10_000).step_by(every_ms) {
                throttle.clock_reads(Duration::from_millis(ms));
                while throttle.is_open() {
                    throttle.spend(rows, rows * row_bytes);
                    handed += rows;
                }
            }
            let allowed = 10_000.min(2_000_000 / row_bytes);
            prop_assert!(handed.abs_diff(allowed) < allowed / 10, "{handed} of {allowed}");
        }
    }

    #[test]
    fn replicas_must_have_what_the_primary_had_so_long_ago() {
        let mut trail = PrimaryTrail::default();
        let due = [1, 2, 4, 5, 60].map(|second| {
            let gtids = format!("1-1-{second}").parse().expect("a position");
            trail
                .note(Duration::from_secs(second), gtids, Duration::from_secs(3))
                .map(ToString::to_string)
                .unwrap_or_default()
        });
        assert_eq!((due, trail.0.len()), (["", "", "1-1-1", "1-1-2", "1-1-5"].map(str::to_owned), 2));
    }
}
