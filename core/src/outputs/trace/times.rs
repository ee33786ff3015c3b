//! Estimates the times in a trace from binlog timestamps and the clocks of different machines. The estimates
//! are conservative, so a span never shows a wait that may not have happened.

use crate::common::time::Micros;

/// The time of a commit, by the clock of the node that read it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Committed {
    /// The latest possible time of the commit. It is never after the commit was read.
    pub at: Micros,
    /// How much earlier it may have been, in microseconds.
    pub earlier_us: u64,
}

const SECOND_US: u64 = 1_000_000;

/// Estimates the time of a commit that was read from the binlog at `read`. `ahead_us` is the server's clock
/// minus the node's.
///
/// MariaDB logs the whole second in which the last statement began, and MySQL logs the microsecond. A MySQL
/// commit that falls exactly on a second is treated like one of MariaDB.
pub fn committed(commit_time: Micros, ahead_us: i64, read: Micros) -> Committed {
    let earlier_us = if commit_time.0.is_multiple_of(SECOND_US) { SECOND_US } else { 0 };
    let latest = moved(commit_time, ahead_us.saturating_neg()).plus(earlier_us);
    let at = latest.min(read);
    Committed { at, earlier_us: earlier_us.saturating_sub(latest.since(at)) }
}

/// Shifts a time by a signed number of microseconds.
pub fn moved(time: Micros, by_us: i64) -> Micros {
    Micros(time.0.saturating_add_signed(by_us))
}

/// How far the clock of another node is ahead of this one's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockOffset {
    pub ahead_us: i64,
    /// The uncertainty of `ahead_us` in either direction, in microseconds.
    pub within_us: u64,
}

impl ClockOffset {
    /// Computes the offset from one round trip. `asked` and `answered` are by this node's clock, and `theirs`
    /// is the other node's reading in between.
    pub fn measured(asked: Micros, answered: Micros, theirs: Micros) -> ClockOffset {
        let took_us = answered.since(asked);
        let middle = asked.plus(took_us / 2);
        let ahead_us = i64::try_from(i128::from(theirs.0) - i128::from(middle.0));
        ClockOffset { ahead_us: ahead_us.unwrap_or_default(), within_us: took_us.div_ceil(2) }
    }
}

/// Estimates when a message was sent from when it was `received`, both by the sender's clock. `took_us` is
/// the previous message's time of receipt by the receiver's clock, minus its time of sending by the sender's
/// clock. `apart` is the sender's clock minus the receiver's.
pub fn sent(received: Micros, took_us: i64, apart: ClockOffset) -> Micros {
    let took_us = u64::try_from(took_us.saturating_add(apart.ahead_us)).unwrap_or_default();
    received.minus(took_us)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Micros = Micros(1_700_000_000_400_000);

    #[test]
    fn a_commit_in_whole_seconds_shows_no_wait_that_may_not_have_been() {
        let second = Micros::from_secs(1_700_000_000);
        assert_eq!(committed(second, 0, NOW), Committed { at: NOW, earlier_us: 400_000 });
        let long_ago = committed(second.minus(5 * SECOND_US), 0, NOW);
        assert_eq!(long_ago, Committed { at: second.minus(4 * SECOND_US), earlier_us: SECOND_US });
    }

    #[test]
    fn a_commit_to_the_microsecond_is_exact_and_never_after_it_was_read() {
        assert_eq!(committed(NOW.minus(1_500), 0, NOW), Committed { at: NOW.minus(1_500), earlier_us: 0 });
        assert_eq!(committed(NOW.plus(7), 0, NOW), Committed { at: NOW, earlier_us: 0 });
    }

    #[test]
    fn a_server_whose_clock_is_known_to_be_wrong_is_not_believed() {
        let by_server = NOW.minus(1_500).plus(9_000_000);
        assert_eq!(committed(by_server, 9_000_000, NOW), Committed { at: NOW.minus(1_500), earlier_us: 0 });
        let by_server = NOW.minus(1_500).minus(9_000_000);
        assert_eq!(committed(by_server, -9_000_000, NOW), Committed { at: NOW.minus(1_500), earlier_us: 0 });
    }

    #[test]
    fn clocks_are_compared_by_a_question_and_its_answer() {
        let apart = ClockOffset::measured(NOW, NOW.plus(30_000), NOW.plus(15_000).minus(3_600_000_000));
        assert_eq!(apart, ClockOffset { ahead_us: -3_600_000_000, within_us: 15_000 });
    }

    #[test]
    fn a_message_was_under_way_as_long_as_the_one_before_it_however_far_the_clocks_are_apart() {
        let apart = |ahead_us| ClockOffset { ahead_us, within_us: 0 };
        assert_eq!(sent(NOW, 20_000, apart(0)), NOW.minus(20_000));
        // The sender's clock is an hour behind: the message seems to have taken an hour.
        assert_eq!(sent(NOW, 3_600_020_000, apart(-3_600_000_000)), NOW.minus(20_000));
        assert_eq!(sent(NOW, -5_000, apart(0)), NOW, "no message comes before it was sent");
    }
}
