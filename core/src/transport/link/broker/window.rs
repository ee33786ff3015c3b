//! Decides how many bytes a connection may have on their way through a broker.
//!
//! A broker queues excess traffic instead of dropping it, so loss says nothing about congestion. The window follows the
//! queueing delay instead. That is the fastest round trip of the last round, minus the fastest of the last ten minutes.
//! Taking the fastest ignores messages that the broker happened to delay.

use std::time::Duration;

use super::message::DATAGRAM_BYTES_MAX;

/// The first and smallest window.
pub const WINDOW_BYTES_MIN: u64 = 12 * DATAGRAM_BYTES_MAX as u64;
/// QUIC discards a packet that more than 128 others have overtaken, so a larger window would cause loss.
pub const WINDOW_BYTES_MAX: u64 = 2 << 20;
/// A full window is doubled while the queueing delay is below this.
const GROW_BELOW: Duration = Duration::from_millis(50);
/// The window is halved while the queueing delay is above this.
const SHRINK_ABOVE: Duration = Duration::from_millis(250);
/// The baseline is the fastest round trip of the current period and the one before it.
const BASELINE_PERIOD: Duration = Duration::from_secs(5 * 60);

/// The congestion window of one connection. All times are measured from the connection's start.
#[derive(Debug, Clone)]
pub struct BrokerWindow {
    bytes: u64,
    /// The round ends when a packet that was sent at or after this time is acknowledged.
    round_began: Duration,
    round_fastest: Duration,
    /// The sender had more to send at some time in this round.
    was_full: bool,
    period_began: Duration,
    period_fastest: Duration,
    previous_fastest: Duration,
}

impl Default for BrokerWindow {
    fn default() -> BrokerWindow {
        BrokerWindow {
            bytes: WINDOW_BYTES_MIN,
            round_began: Duration::ZERO,
            round_fastest: Duration::MAX,
            was_full: false,
            period_began: Duration::ZERO,
            period_fastest: Duration::MAX,
            previous_fastest: Duration::MAX,
        }
    }
}

impl BrokerWindow {
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Records that a packet that was sent at `sent` is acknowledged at `now`. `is_full` says that the sender is waiting
    /// for the window.
    pub fn acknowledged(&mut self, sent: Duration, now: Duration, is_full: bool) {
        let round_trip = now.saturating_sub(sent);
        if now.saturating_sub(self.period_began) >= BASELINE_PERIOD {
            self.previous_fastest = std::mem::replace(&mut self.period_fastest, Duration::MAX);
            self.period_began = now;
        }
        self.period_fastest = self.period_fastest.min(round_trip);
        self.round_fastest = self.round_fastest.min(round_trip);
        self.was_full |= is_full;
        if sent < self.round_began {
            return;
        }
        let queued = self.round_fastest.saturating_sub(self.period_fastest.min(self.previous_fastest));
        if queued > SHRINK_ABOVE {
            self.bytes = (self.bytes / 2).max(WINDOW_BYTES_MIN);
        } else if queued < GROW_BELOW && self.was_full {
            self.bytes = (self.bytes * 2).min(WINDOW_BYTES_MAX);
        }
        (self.round_began, self.round_fastest, self.was_full) = (now, Duration::MAX, false);
    }
}
