//! Decides when the error that stopped capture counts as fixed.
//!
//! After such an error, capture starts again at its last frame. It may read far before it meets the same error, so a
//! successful start proves nothing. The error is reported until capture has passed the position where it occurred.

use crate::common::scn::LogPosition;

/// The position that capture must pass before its last error counts as fixed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnclearedStop {
    stopped_at: LogPosition,
}

/// What one read of the binlog shows about the last error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopProgress {
    /// Capture is beyond the position of the error, so the error is fixed.
    Passed,
    /// Capture has advanced, but can still meet the error.
    Approaching,
    /// Capture is where it was.
    Unmoved,
}

impl UnclearedStop {
    /// For a capture that starts at `start` in `epoch`. `failed_after` is the epoch and position of the last error.
    /// A position of another epoch belongs to another server's binlog, and is ignored.
    pub fn new(epoch: u32, start: LogPosition, failed_after: Option<(u32, LogPosition)>) -> UnclearedStop {
        let failed_after = failed_after.filter(|(failed_in, _)| *failed_in == epoch);
        UnclearedStop { stopped_at: failed_after.map_or(start, |(_, position)| position.max(start)) }
    }

    /// Judges a read that has moved capture from `before` to `after` without an error.
    pub fn progress(self, before: LogPosition, after: LogPosition) -> StopProgress {
        if after > self.stopped_at {
            StopProgress::Passed
        } else if after > before {
            StopProgress::Approaching
        } else {
            StopProgress::Unmoved
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(log_pos: u64) -> LogPosition {
        LogPosition { log_index: 1, log_pos }
    }

    #[test]
    fn an_error_is_fixed_only_beyond_its_position() {
        let stop = UnclearedStop::new(2, at(100), Some((2, at(900))));
        assert_eq!(stop.progress(at(100), at(100)), StopProgress::Unmoved);
        assert_eq!(stop.progress(at(100), at(900)), StopProgress::Approaching);
        assert_eq!(stop.progress(at(900), at(901)), StopProgress::Passed);
    }

    #[test]
    fn the_position_of_an_error_on_a_former_primary_is_ignored() {
        let stop = UnclearedStop::new(3, at(100), Some((2, at(900))));
        assert_eq!(stop.progress(at(100), at(101)), StopProgress::Passed);
    }
}
