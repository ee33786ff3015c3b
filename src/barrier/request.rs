//! The requests that a barrier sends to the nodes that serve instances, and their replies.

use std::time::Duration;

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use weft_core::common::scn::Scn;
use weft_core::outputs::feed::position::FeedPosition;

/// Sends a barrier's requests to the serving nodes.
pub trait BarrierSites: Send + Sync {
    /// Sends the request once to the node that serves the instance. An error says why no reply came.
    fn ask_serving_node<'a>(
        &'a self,
        instance: &'a str,
        request: BarrierRequest,
    ) -> BoxFuture<'a, Result<BarrierReply, String>>;
}

/// Transactions that a caller has seen at the source. The default names none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeenCommits {
    /// Everything up to this SCN (inclusive).
    pub scn: Option<Scn>,
    /// GTIDs as the server writes them.
    pub gtids: String,
}

/// A place in one server's binlog.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaptureGoal {
    pub server_id: u32,
    pub log_index: u32,
    pub log_pos: u64,
}

/// No request changes anything.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BarrierRequest {
    /// The SCN that covers everything that the instance has committed until now.
    Position {
        /// The instance must have these.
        seen: SeenCommits,
        /// From an earlier [`BarrierReply::Capturing`]. Without it, a capture that lags would chase the binlog's end forever.
        goal: Option<CaptureGoal>,
    },
    /// The position with this SCN, in the form that callers get.
    Describe(Scn),
    /// Waits, at most for `within`, until all tables of a direction into the instance are applied up to `wanted`.
    Watermark { channel: String, from: String, wanted: Scn, within: Duration },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BarrierReply {
    /// The position, or a watermark at or after the wanted one.
    Reached(Scn),
    Described(FeedPosition),
    /// The binlog ended at this place, and capture has not read that far yet.
    Capturing(CaptureGoal),
    /// Why the direction has not reached the wanted SCN yet.
    Behind(String),
    /// The instance does not have all of the seen commits.
    Missing,
}
