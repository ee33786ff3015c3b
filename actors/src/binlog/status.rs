//! The status of an instance's capture on this node. The replicator or the follower writes it. The admin API,
//! the readers and the choice of the serving node use it.

use weft_core::common::scn::{LogPosition, Scn};
use weft_core::common::stop::Reason;
use weft_core::common::time::Micros;

/// The current state of one instance's capture.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SourceHealth {
    /// This node captures the instance, or is trying to. Otherwise it follows the serving node.
    pub captures: bool,
    /// Capture is running, or the follower is copying.
    pub running: bool,
    /// Why it is not running, and what to do.
    pub reason: Option<Reason>,
    /// The same reason, if the problem needs an operator.
    pub stop_reason: Option<Reason>,
    /// The epoch and the position after which capture last failed to process an event.
    pub failed_after: Option<(u32, LogPosition)>,
    /// The problem is local: this node cannot read or write its own data.
    pub fails_here: bool,
    /// The server has purged the binlog that this node needs next. Only a node that has captured further
    /// could continue.
    pub lacks_history: bool,
    /// This node's history differs from the site's or is too old to continue, and is being replaced.
    pub is_superseded: bool,
    /// An operator has told capture to give up the lost changes and restart at the end of the binlog.
    pub is_resync_requested: bool,
    pub scn: Option<Scn>,
    /// The captured GTID position, in the server's format.
    pub gtid: String,
    /// The id of the current server, which is read with each heartbeat. It is 0 until it is known.
    pub server_id: u32,
    /// The last position read, as `file:position`.
    pub file: String,
    /// When the newest heartbeat was written and when it was read, both by the node's clock.
    pub heartbeat: Option<(Micros, Micros)>,
    /// When the instance was first seen to be [unread](SourceHealth::is_unread).
    pub unread_since: Option<Micros>,
    /// The instance's clock minus this node's clock, in microseconds, according to the last heartbeat.
    pub clock_skew_us: i64,
    /// The latest version time that was raised above its commit time.
    pub raised_stamp: Micros,
}

/// The instance's clock minus the node's clock, in microseconds. It compares the time that the node wrote
/// into a heartbeat with its commit time. MariaDB logs whole seconds, so being less than a second behind
/// counts as no skew.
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
    /// Whether no changes are arriving at this node. There is no `reason` until something has failed.
    pub fn is_interrupted(&self) -> bool {
        // A capture that waits for a full disk still counts as running.
        !self.running || self.fails_here
    }

    /// Whether capture is stopped because changes were lost.
    pub fn is_at_gap(&self) -> bool {
        self.stop_reason.as_ref().is_some_and(Reason::is_gap)
    }

    /// Whether there is no sign yet that the binlog is read. The sign is a heartbeat, or a running capture if
    /// heartbeats are off.
    pub fn is_unread(&self, has_heartbeats: bool) -> bool {
        self.heartbeat.is_none() && (has_heartbeats || !self.running || self.fails_here)
    }

    /// Records when the instance was first seen to be unread, so that its lag counts from then.
    pub fn look(&mut self, has_heartbeats: bool, now: Micros) {
        self.unread_since = self.is_unread(has_heartbeats).then(|| self.unread_since.unwrap_or(now));
    }

    /// The lag of capture in microseconds: the time from writing a heartbeat to reading it. It grows with the
    /// clock if none arrive.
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

    /// A node that started while its database was down once showed a lag of 0, so the alert never fired.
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
