//! The timeouts of a site's Raft group. They determine how quickly a failed node is detected and replaced.

use std::time::Duration;

/// These values must be the same on all nodes of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// The leader sends a message at least once in one and a half of these intervals.
    pub heartbeat: Duration,
    /// A node that has heard a leader votes for no other node within this time. An election starts after
    /// twice this time, or up to 10 ms earlier.
    pub leader_stickiness: Duration,
    /// How long a node may act on the agreed state without a confirmation.
    pub lease: Duration,
    /// The leader considers a node dead after this much silence. It must be longer than `lease`.
    pub dead_after: Duration,
    /// The leader plans at least this often.
    pub plan_every: Duration,
    /// How long a command or a read waits for a leader.
    pub order_max: Duration,
    /// How long new nodes wait for all configured nodes, before a majority of them bootstraps the group.
    pub patience: Duration,
}

impl Default for Timing {
    fn default() -> Timing {
        Timing {
            heartbeat: Duration::from_millis(100),
            leader_stickiness: Duration::from_millis(450),
            lease: Duration::from_millis(1200),
            dead_after: Duration::from_millis(1800),
            plan_every: Duration::from_millis(200),
            order_max: Duration::from_secs(5),
            patience: Duration::from_secs(10),
        }
    }
}

impl Timing {
    /// How long a new leader waits before it plans, so that the leases from before its election have expired.
    /// Those were granted while a majority still heard the previous leader, and no vote was cast within
    /// `leader_stickiness` after that.
    pub fn settle(&self) -> Duration {
        self.lease.saturating_sub(self.leader_stickiness) + self.heartbeat
    }
}
