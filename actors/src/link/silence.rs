//! Measures how long a peer has sent nothing, so that a pull can give up a dead node.

use std::time::Duration;

use tokio::time::Instant;

/// How often the silence is measured.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Counts only the time during which this process was reading. If the process was suspended or its consumer
/// was slow, it first gets a chance to read what arrived meanwhile.
pub(super) struct Silence {
    looked_at: Instant,
    look_due: Instant,
    /// The bytes received until the last check. They also grow during a long message on a slow link.
    heard: u64,
    lasted: Duration,
}

impl Silence {
    pub(super) fn new() -> Silence {
        let now = Instant::now();
        Silence { looked_at: now, look_due: now + LOOK_EVERY, heard: 0, lasted: Duration::ZERO }
    }

    /// When to look next.
    pub(super) fn look_due(&self) -> Instant {
        self.look_due
    }

    /// Records that a message was received.
    pub(super) fn end(&mut self) {
        self.lasted = Duration::ZERO;
    }

    /// Returns how long the silence has lasted, given the total number of bytes received.
    pub(super) fn look(&mut self, bytes_received: u64) -> Duration {
        let passed = self.looked_at.elapsed().min(LOOK_EVERY);
        let is_silent = bytes_received == self.heard;
        let lasted = if is_silent { self.lasted + passed } else { Duration::ZERO };
        *self = Silence { heard: bytes_received, lasted, ..Silence::new() };
        lasted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn silence_counts_only_while_this_process_runs() {
        let mut silence = Silence::new();
        tokio::time::advance(Duration::from_secs(60)).await;
        assert_eq!(silence.look(0), LOOK_EVERY);
        tokio::time::advance(LOOK_EVERY).await;
        assert_eq!((silence.look(0), silence.look(7)), (2 * LOOK_EVERY, Duration::ZERO));
    }
}
