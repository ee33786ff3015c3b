//! What nodes tell each other of themselves.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use weft_actors::status::StatusReport;

/// A node that was not heard of for so long is shown as not alive.
pub const ALIVE_MAX: Duration = Duration::from_secs(4);

/// The last report of every other node by id, and when it came.
pub type Heard = Arc<Mutex<HashMap<String, (StatusReport, Instant)>>>;

/// What nodes tell each other of themselves.
#[derive(Serialize, Deserialize)]
pub struct NodeReport {
    #[serde(flatten)]
    pub report: StatusReport,
    /// The node's clock, in microseconds since 1970; None: an older release does not say.
    #[serde(default)]
    pub clock_us: Option<u64>,
}

/// A configuration's digest as the status has it.
pub fn config_text(digest: u64) -> String {
    format!("{digest:016x}")
}
