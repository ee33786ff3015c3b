//! Decides from the times of its replies whether a database or another site is reachable from this node.
//!
//! The serving node and the other nodes use different thresholds. The serving node counts as cut off only
//! after a silence that a busy machine cannot explain. A node that wants to take over must have had steady
//! replies for longer than that. A dependency that is down or slow for all nodes therefore causes no
//! takeover, and after an outage the serving node sees it again before any other node may claim to do better.

use std::time::Duration;

/// The thresholds for one kind of dependency. All times are measured on the node's own monotonic clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HealthThresholds {
    /// The serving node has lost a dependency that is silent for this long.
    pub lost_after: Duration,
    /// Replies that are further apart than this are not steady. It must not exceed `lost_after`.
    pub pause_max: Duration,
    /// Any other node needs steady replies for this long.
    pub steady_for: Duration,
}

impl HealthThresholds {
    /// A database that is asked several times a second.
    pub const DATABASE: HealthThresholds = HealthThresholds {
        lost_after: Duration::from_millis(1600),
        pause_max: Duration::from_millis(900),
        // The serving node may have started an attempt just before the database returned, and must finish
        // that first.
        steady_for: Duration::from_millis(3000),
    };
    /// Another site, each node of which is asked once a second.
    pub const SITE: HealthThresholds = HealthThresholds {
        lost_after: Duration::from_millis(2600),
        pause_max: Duration::from_millis(2000),
        steady_for: Duration::from_millis(6000),
    };

    /// Another site behind a message broker. Each node is asked every two seconds, and a reply takes up to `delay_max`.
    pub fn site_behind_broker(delay_max: Duration) -> HealthThresholds {
        let pause_max = Duration::from_secs(3) + delay_max;
        HealthThresholds {
            // When an outage begins, the serving node's last reply may be a whole pause older than another node's. It
            // may also reconnect to the broker two seconds later.
            lost_after: 2 * pause_max + Duration::from_secs(2),
            pause_max,
            // After a long outage, the serving node must also open new connections to the other site.
            steady_for: Duration::from_secs(10) + 5 * delay_max,
        }
    }
}

/// Tracks the replies of one dependency.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DependencyHealth {
    thresholds: HealthThresholds,
    /// The time of the last reply, or when the node began to ask.
    last: Duration,
    /// Since when replies have been steady, or `None` if there has been no reply.
    steady_since: Option<Duration>,
}

impl DependencyHealth {
    /// Starts tracking. For a serving node, the dependency counts as reachable until it has had time to
    /// reply.
    pub fn new(thresholds: HealthThresholds, now: Duration) -> DependencyHealth {
        DependencyHealth { thresholds, last: now, steady_since: None }
    }

    /// Records a reply at `at`. The same reply may be recorded again.
    pub fn answered(&mut self, at: Duration) {
        if at <= self.last && self.steady_since.is_some() {
            return;
        }
        if at.saturating_sub(self.last) > self.thresholds.pause_max {
            self.steady_since = None;
        }
        self.steady_since.get_or_insert(at);
        self.last = at;
    }

    /// Returns whether the dependency counts as reachable. `serves` selects the serving node's thresholds.
    pub fn counts(&self, serves: bool, now: Duration) -> bool {
        let silent_for = now.saturating_sub(self.last);
        if serves {
            return silent_for < self.thresholds.lost_after;
        }
        let steady_for = self.steady_since.map(|since| now.saturating_sub(since));
        silent_for <= self.thresholds.pause_max && steady_for >= Some(self.thresholds.steady_for)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RHYTHM: HealthThresholds = HealthThresholds::DATABASE;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// Answered every 300 ms from `from` to `to`.
    fn answered(health: &mut DependencyHealth, from: u64, to: u64) {
        (from..=to).step_by(300).for_each(|at| health.answered(ms(at)));
    }

    #[test]
    fn who_serves_goes_on_over_a_pause_and_has_lost_what_stays_silent() {
        let mut health = DependencyHealth::new(RHYTHM, ms(0));
        assert!(health.counts(true, ms(1_000)), "it had no time to answer");
        answered(&mut health, 0, 3_000);
        assert!(health.counts(true, ms(4_500)) && !health.counts(true, ms(4_600)));
        health.answered(ms(5_000));
        assert!(health.counts(true, ms(5_000)), "it is back");
    }

    #[test]
    fn who_could_serve_must_have_been_answered_steadily() {
        let mut health = DependencyHealth::new(RHYTHM, ms(0));
        assert!(!health.counts(false, ms(100)), "nothing answered yet");
        answered(&mut health, 300, 3_000);
        assert!(!health.counts(false, ms(3_200)) && health.counts(false, ms(3_300)));
        answered(&mut health, 4_500, 7_200);
        assert!(!health.counts(false, ms(7_400)), "there was a pause");
        assert!(health.counts(false, ms(7_500)));
        assert!(!health.counts(false, ms(8_200)), "there is one now");
    }

    /// If a database behaves the same for all nodes, it never counts as reachable for another node while it
    /// is lost for the serving one. Their replies arrive up to half a second apart.
    #[test]
    fn a_database_that_is_down_or_slow_for_all_is_better_for_nobody() {
        for outage_ms in (0..8_000).step_by(50) {
            let mut serving = DependencyHealth::new(RHYTHM, ms(0));
            let mut other = DependencyHealth::new(RHYTHM, ms(0));
            for now in (0..20_000).step_by(50) {
                let is_up = |late: u64| !(6_000..6_000 + outage_ms + late).contains(&now);
                if now % 300 == 0 && is_up(500) {
                    serving.answered(ms(now));
                }
                if now % 300 == 100 && is_up(0) {
                    other.answered(ms(now));
                }
                let claims = other.counts(false, ms(now)) && !serving.counts(true, ms(now));
                assert!(!claims, "down for {outage_ms} ms, at {now}");
            }
        }
    }
}
