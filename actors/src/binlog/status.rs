//! What a replicator shows of itself. Written by its tasks, read by the admin API.

use weft_core::scn::Scn;
use weft_core::stop::Reason;
use weft_core::time::Micros;

/// One source now.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SourceHealth {
    /// This node captures the instance, or tries to; else it copies what another one captures.
    pub captures: bool,
    /// Capture runs, or the copy does.
    pub running: bool,
    /// Why not; what to do.
    pub reason: Option<Reason>,
    /// The same, if it does not come right before a person has seen to it.
    pub standstill: Option<Reason>,
    /// What keeps it from running is this node's own: what is kept here cannot be read or written.
    pub fails_here: bool,
    /// The server has purged what comes next here: only a node that had come further could go on.
    pub lacks_history: bool,
    /// What is held here is another history than the site's, or too old to go on with, and is being replaced.
    pub is_superseded: bool,
    /// An operator has the capture give up what it cannot read, and go on where the binlog ends.
    pub begins_anew: bool,
    pub scn: Option<Scn>,
    /// GTID position captured, as the server writes it.
    pub gtid: String,
    /// Of the server that answers, asked with each heartbeat; 0: not known yet.
    pub server_id: u32,
    /// `file:position` read last.
    pub file: String,
    /// The newest heartbeat read, and when it was read; both by the node's clock.
    pub heartbeat: Option<(Micros, Micros)>,
    /// Since when it [is unread](SourceHealth::is_unread), as far as somebody has looked.
    pub unread_since: Option<Micros>,
    /// The instance's clock less this node's, in microseconds, as far as the last heartbeat shows it.
    pub clock_skew_us: i64,
    /// The greatest time that was stamped above its commit time.
    pub raised_stamp: Micros,
}

/// The instance's clock less the node's, in microseconds: from what the node wrote and when the instance
/// says that it was. MariaDB says whole seconds, so that less than one second behind is none.
pub fn clock_skew_us(written: Micros, committed: Micros) -> i64 {
    const SECOND_US: u64 = 1_000_000;
    if committed > written {
        return i64::try_from(committed.since(written)).unwrap_or(i64::MAX);
    }
    let behind_us = written.since(committed).saturating_sub(SECOND_US);
    i64::try_from(behind_us).map_or(i64::MIN, |behind_us| -behind_us)
}

/// The error text for a request that needs everything that the instance has committed.
pub fn capture_is_behind(instance: &str) -> String {
    format!("Weft has not yet read the binlog of {instance} to its end. If this persists, check weft status")
}

impl SourceHealth {
    /// Whether no changes come into what this node keeps. Until something has failed, there is no `reason` for that.
    pub fn is_interrupted(&self) -> bool {
        // Capture that waits for a full disk runs, and holds what it read last.
        !self.running || self.fails_here
    }

    /// Whether it stands still as changes were lost.
    pub fn is_at_gap(&self) -> bool {
        self.standstill.as_ref().is_some_and(Reason::is_gap)
    }

    /// Whether nothing has shown yet that the instance is read: a heartbeat, or where it has none, that reading runs.
    pub fn is_unread(&self, has_heartbeats: bool) -> bool {
        self.heartbeat.is_none() && (has_heartbeats || !self.running || self.fails_here)
    }

    /// Has the lag of an instance that is unread count from the first look at it.
    pub fn look(&mut self, has_heartbeats: bool, now: Micros) {
        self.unread_since = self.is_unread(has_heartbeats).then(|| self.unread_since.unwrap_or(now));
    }

    /// Lag of capture in microseconds: from writing to reading a heartbeat, and growing with the
    /// clock when none come.
    pub fn lag_us(&self, now: Micros) -> u64 {
        const LATE_US: u64 = 2_000_000;
        match self.heartbeat {
            Some((written, read)) if now.since(read) <= LATE_US => read.since(written),
            Some((written, _)) => now.since(written),
            None => self.unread_since.map_or(0, |since| now.since(since)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capture_that_waits_for_its_disk_stands_still_though_it_runs() {
        let mut status = SourceHealth { running: true, ..SourceHealth::default() };
        assert!(!status.is_interrupted());
        status.fails_here = true;
        assert!(status.is_interrupted() && SourceHealth::default().is_interrupted());
    }

    /// A node that began beside a dead database showed a lag of 0, and the alert never came.
    #[test]
    fn the_lag_grows_while_nothing_shows_that_the_instance_is_read() {
        let lag_s = |running, has_heartbeats| {
            let mut status = SourceHealth::default();
            status.look(has_heartbeats, Micros::from_secs(100));
            status.running = running;
            status.look(has_heartbeats, Micros::from_secs(190));
            status.lag_us(Micros::from_secs(190)) / 1_000_000
        };
        assert_eq!([lag_s(false, true), lag_s(true, true), lag_s(false, false)], [90; 3]);
        assert_eq!(lag_s(true, false), 0, "without heartbeats nothing more can show it");
    }

    #[test]
    fn whole_seconds_of_the_instance_are_no_skew_but_more_is() {
        let at = |us| Micros(us);
        assert_eq!(clock_skew_us(at(5_900_000), at(5_000_000)), 0);
        assert_eq!(clock_skew_us(at(5_900_000), at(8_000_000)), 2_100_000);
        assert_eq!(clock_skew_us(at(5_900_000), at(2_000_000)), -2_900_000);
    }
}
