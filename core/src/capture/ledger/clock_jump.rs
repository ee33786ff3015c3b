//! Protects the ledger's horizon against a clock that jumps forward.
//!
//! Heartbeats raise the horizon, and it never decreases. If a clock that is briefly days ahead raised it, all
//! writes of those days would be rejected. A jump of minutes would make the clock look wrong once it is
//! corrected. The other sites' times do not always prevent this, because their clocks may have the same
//! faulty source. A heartbeat that is far ahead therefore counts only after the clock has stayed there for
//! ten minutes. After an outage, entries expire that much later.

use super::{Ledger, LedgerView};
use crate::common::time::{JUMP_MAX_US, Micros};

/// Watches the heartbeats of one reading of a binlog.
#[derive(Debug, Default)]
pub struct ClockJumpGuard {
    /// The first of the heartbeats that are far ahead.
    jumped_to: Option<Micros>,
}

impl ClockJumpGuard {
    /// The time that may be used to raise the horizon after this heartbeat, or `None` if the heartbeat is not
    /// trusted yet. A ledger without a horizon compares it with its first heartbeat.
    pub fn trusted(&mut self, heartbeat: Micros, ledger: &Ledger, window_us: u64) -> Option<Micros> {
        let reached = match ledger.horizon() {
            Micros::ZERO => ledger.first_heartbeat.unwrap_or(heartbeat),
            horizon => horizon.plus(window_us),
        };
        if heartbeat.since(reached) <= JUMP_MAX_US {
            self.jumped_to = None;
            return Some(heartbeat);
        }
        let jumped_to = self.jumped_to.map_or(heartbeat, |first| first.min(heartbeat));
        let has_stayed = heartbeat.since(jumped_to) >= JUMP_MAX_US;
        self.jumped_to = (!has_stayed).then_some(jumped_to);
        // The heartbeat itself is not returned, because it may be another jump.
        has_stayed.then(|| jumped_to.plus(JUMP_MAX_US))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_S: u64 = 1_700_000_000;
    const DAYS_S: u64 = 12 * 86_400;
    const WINDOW_US: u64 = 7 * 86_400_000_000;

    /// A ledger after heartbeats at these seconds from now, whose horizon no other site holds back.
    fn after(seconds: impl IntoIterator<Item = u64>) -> Ledger {
        let (mut ledger, mut guard) = (Ledger::default(), ClockJumpGuard::default());
        ledger.set_window(WINDOW_US);
        for heartbeat in seconds.into_iter().map(at) {
            ledger.note_heartbeat(heartbeat);
            if let Some(trusted) = guard.trusted(heartbeat, &ledger, WINDOW_US) {
                ledger.raise_horizon(trusted.minus(WINDOW_US));
            }
        }
        ledger
    }

    fn at(second: u64) -> Micros {
        Micros::from_secs(NOW_S + second)
    }

    /// The clocks of two sites were twelve days ahead for seconds. The horizon went five days into the future, and the
    /// direction stopped at the next change, as older than the conflict window.
    #[test]
    fn a_clock_that_is_ahead_for_a_moment_raises_no_horizon_and_counts_again_once_it_is_right() {
        let ledger = after([0, 1, DAYS_S + 2, DAYS_S + 3, 4]);
        assert_eq!((ledger.horizon(), ledger.heartbeat()), (at(4).minus(WINDOW_US), Some(at(4))));
    }

    /// A ledger has no horizon if it was rebuilt from the event buffer, or if a direction has not started
    /// yet.
    #[test]
    fn a_ledger_without_a_horizon_sees_a_leap_too() {
        let (mut ledger, mut guard) = (Ledger::default(), ClockJumpGuard::default());
        let trusted = [0, DAYS_S, DAYS_S + 1, 3].map(at).map(|heartbeat| {
            ledger.note_heartbeat(heartbeat);
            guard.trusted(heartbeat, &ledger, WINDOW_US)
        });
        assert_eq!(trusted, [Some(at(0)), None, None, Some(at(3))]);
    }

    #[test]
    fn ten_minutes_after_an_outage_entries_expire_again() {
        let horizon = |seconds| after([0].into_iter().chain(DAYS_S..=DAYS_S + seconds)).horizon();
        assert_eq!(horizon(599), at(0).minus(WINDOW_US));
        assert_eq!(horizon(601), at(DAYS_S + 601).minus(WINDOW_US));
    }

    #[test]
    fn a_leap_does_not_prove_itself_by_following_an_outage() {
        assert_eq!(after([0, 3_600, DAYS_S]).horizon(), at(4_200).minus(WINDOW_US));
    }
}
