//! What nodes tell each other of themselves.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use weft_actors::board::Board;
use weft_actors::status::StatusReport;

use crate::alerts::episodes::AlertNews;
use crate::history::report::HistoryEvent;

/// A node that was not heard of for so long is shown as not alive.
pub const ALIVE_MAX: Duration = Duration::from_secs(4);

/// The last report of every other node by id, and when it came.
pub type Heard = Arc<Mutex<HashMap<String, (StatusReport, Instant)>>>;

/// What nodes tell each other of themselves.
#[derive(Serialize, Deserialize)]
pub struct NodeReport {
    #[serde(flatten)]
    pub report: StatusReport,
    /// The node's clock, in microseconds since 1970.
    pub clock_us: u64,
    /// [`NodeNews`], read apart: a node whose news are of a later release is still heard.
    pub news: serde_json::Value,
}

/// What nodes tell each other beside their status.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeNews {
    pub alerts: AlertNews,
    /// Those that it has just read in the binlogs of its instances.
    pub statements: Vec<HistoryEvent>,
}

/// This node's news, and the last of every other one by id.
#[derive(Default)]
pub struct NewsBoards {
    pub own: Board<NodeNews>,
    pub others: Board<HashMap<String, Arc<NodeNews>>>,
}

impl NewsBoards {
    pub fn own_json(&self) -> serde_json::Value {
        serde_json::to_value(self.own.get()).expect("plain data is always JSON")
    }

    /// Another node answered.
    pub fn heard(&self, id: &str, news: serde_json::Value) {
        let news = Arc::new(NodeNews::deserialize(news).unwrap_or_default());
        self.others.update(|others| drop(others.insert(id.to_owned(), news)));
    }
}

/// A configuration's digest as the status has it.
pub fn config_text(digest: u64) -> String {
    format!("{digest:016x}")
}
