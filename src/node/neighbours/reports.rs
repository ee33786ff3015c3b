//! The reports that nodes send each other about themselves once a second, and the storage for the latest
//! ones.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use weft_actors::shared_cell::SharedCell;
use weft_actors::status::StatusReport;
use weft_core::cluster::gossip::relayed::RelayedMember;

use crate::alerts::episodes::AlertNews;
use crate::history::report::HistoryEvent;

/// A node that has not responded for this long is shown as not alive.
const ALIVE_MAX: Duration = Duration::from_secs(4);

/// The last report of every other node by id, and when it came.
pub type PeerReports = Arc<Mutex<HashMap<String, (StatusReport, ReportTime)>>>;

/// When a report came, and for how long it shows that its node is alive.
#[derive(Debug, Clone, Copy)]
pub struct ReportTime {
    pub received: Instant,
    pub lifetime: Duration,
}

impl ReportTime {
    /// For a report that has just come over a path whose round trips may take `delay_max`.
    pub fn now(delay_max: Duration) -> ReportTime {
        ReportTime { received: Instant::now(), lifetime: ALIVE_MAX + delay_max }
    }

    pub fn elapsed(&self) -> Duration {
        self.received.elapsed()
    }

    /// Whether the node counts as alive.
    pub fn is_recent(&self) -> bool {
        self.elapsed() < self.lifetime
    }
}

/// A node's reply to a status request.
#[derive(Serialize, Deserialize)]
pub struct NodeReport {
    #[serde(flatten)]
    pub report: StatusReport,
    /// The node's clock, in microseconds since 1970.
    pub clock_us: u64,
    /// The [`NodeNews`]. They are parsed separately, so that the report is still accepted if a later release
    /// changes them.
    pub news: serde_json::Value,
    /// The members of the node's site, if the site uses a message broker.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<RelayedMember>,
}

/// The part of a node's report that is not in the public status.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeNews {
    pub alerts: AlertNews,
    /// The DDL statements that the node has recently read in the binlogs of its instances.
    pub statements: Vec<HistoryEvent>,
}

/// This node's news, and the latest news of every other node by id.
#[derive(Default)]
pub struct SharedNews {
    pub own: SharedCell<NodeNews>,
    pub others: SharedCell<HashMap<String, Arc<NodeNews>>>,
}

impl SharedNews {
    pub fn own_json(&self) -> serde_json::Value {
        serde_json::to_value(self.own.get()).expect("plain data is always JSON")
    }

    /// Stores the news from another node's report.
    pub fn heard(&self, id: &str, news: serde_json::Value) {
        let news = Arc::new(NodeNews::deserialize(news).unwrap_or_default());
        self.others.update(|others| drop(others.insert(id.to_owned(), news)));
    }
}

/// Formats a configuration's digest as the status shows it.
pub fn config_text(digest: u64) -> String {
    format!("{digest:016x}")
}
