//! The points and events of the history, as they are stored and as the HTTP API returns them. Times are
//! milliseconds since 1970.

use serde::{Deserialize, Serialize};

/// How far back the history reaches.
pub const DAY_MS: u64 = 86_400_000;

/// What a node observed during the last day. Times are milliseconds since 1970.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct HistoryReport {
    /// The current time on the node that responds.
    pub now_ms: u64,
    /// The figures of the requested channel, oldest first. There are none for periods in which this node was not
    /// running, or could not reach the node that applied the direction.
    pub points: Vec<HistoryPoint>,
    /// The events, oldest first.
    pub events: Vec<HistoryEvent>,
}

/// The figures of one direction for a period of about a minute.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct HistoryPoint {
    /// The full name of the direction's target.
    pub to: String,
    /// When the period began.
    pub time_ms: u64,
    /// The length of the period.
    pub span_ms: u64,
    /// The highest lag during the period.
    pub lag_ms: u64,
    /// The number of rows applied during the period.
    pub rows: u64,
    /// The number of conflicts during the period.
    pub conflicts: u64,
}

/// Something that happened, such as a stop or a configuration change.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, utoipa::ToSchema)]
pub struct HistoryEvent {
    pub time_ms: u64,
    pub kind: HistoryEventKind,
    /// The channels that the event concerns. If it is absent, the event concerns all channels.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub channels: Vec<String>,
    /// A one-line description.
    pub text: String,
    /// The reason, the statement, or the keys that were changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
}

/// The kind of an event. `stop` means that a direction stopped, tables were held, or a node or database became
/// unreachable, and `recovery` means that this ended. `failover` means that another node or server took over.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum HistoryEventKind {
    Pause,
    /// A direction stopped, tables are held, or a node or a database is gone.
    Stop,
    /// That has ended.
    Recovery,
    /// Another node or another server has taken over.
    Failover,
    Configuration,
    Statement,
}

impl HistoryEvent {
    /// Longest detail in characters.
    const DETAIL_MAX: usize = 500;

    pub fn new(time_ms: u64, kind: HistoryEventKind, text: String) -> HistoryEvent {
        HistoryEvent { time_ms, kind, channels: Vec::new(), text, detail: None }
    }

    #[must_use]
    pub fn about(self, channels: impl IntoIterator<Item = String>) -> HistoryEvent {
        HistoryEvent { channels: channels.into_iter().collect(), ..self }
    }

    #[must_use]
    pub fn with_detail(self, detail: Option<&str>) -> HistoryEvent {
        let cut = |text: &str| match text.char_indices().nth(HistoryEvent::DETAIL_MAX) {
            Some((end, _)) => format!("{}…", &text[..end]),
            None => text.to_owned(),
        };
        HistoryEvent { detail: detail.filter(|text| !text.is_empty()).map(cut), ..self }
    }

    pub fn concerns(&self, channel: &str) -> bool {
        self.channels.is_empty() || self.channels.iter().any(|own| own == channel)
    }
}
