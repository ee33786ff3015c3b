//! Computes a direction's backlog for its status: how many bytes of the source's binlog it has not applied
//! yet.

use crate::common::scn::Scn;

/// A capture that is further behind its server than this may have much left to read.
const CAPTURE_LAG_MAX_MS: u64 = 10_000;

/// What is known of a direction and of its source.
#[derive(Debug, Clone, Copy)]
pub struct BacklogFacts {
    /// What the direction counted while it pulled changes.
    pub pulled_bytes: u64,
    /// It pulls and applies the changes of all its tables, so its own count is up to date.
    pub is_flowing: bool,
    /// Everything up to here is applied, in held tables too.
    pub watermark: Option<Scn>,
    /// The newest change that the source is known to have, or `None` if the source is not being read.
    pub source_end: Option<Scn>,
    /// How far the source's capture is behind its server.
    pub capture_lag_ms: u64,
}

impl BacklogFacts {
    /// Returns `None` if the backlog is unknown. That is also so if a stopped direction is in an earlier
    /// binlog file than its source, because positions do not give the sizes of the files between them.
    pub fn bytes(self) -> Option<u64> {
        let end = self.source_end?;
        let bytes = if self.is_flowing { self.pulled_bytes } else { distance(self.watermark?, end)? };
        (bytes > 0 || self.capture_lag_ms <= CAPTURE_LAG_MAX_MS).then_some(bytes)
    }
}

fn distance(from: Scn, to: Scn) -> Option<u64> {
    if to <= from {
        return Some(0);
    }
    ((from.epoch, from.log_index) == (to.epoch, to.log_index)).then(|| to.log_pos - from.log_pos)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(log_index: u32, log_pos: u64) -> Option<Scn> {
        Some(Scn { log_index, log_pos, ..Scn::ZERO })
    }

    #[test]
    fn the_backlog_is_measured_from_the_source_or_is_unknown() {
        let stopped = BacklogFacts {
            pulled_bytes: 0,
            is_flowing: false,
            watermark: at(2, 100),
            source_end: at(2, 900),
            capture_lag_ms: 0,
        };
        let flowing = BacklogFacts { is_flowing: true, ..stopped };
        for (facts, expected) in [
            (stopped, Some(800)),
            (BacklogFacts { source_end: at(2, 100), ..stopped }, Some(0)),
            (BacklogFacts { source_end: at(3, 4), ..stopped }, None),
            (BacklogFacts { watermark: None, ..stopped }, None),
            (flowing, Some(0)),
            (BacklogFacts { source_end: None, ..flowing }, None),
            (BacklogFacts { capture_lag_ms: 60_000, ..flowing }, None),
            (BacklogFacts { capture_lag_ms: 60_000, pulled_bytes: 5, ..flowing }, Some(5)),
        ] {
            assert_eq!(facts.bytes(), expected, "{facts:?}");
        }
    }
}
