//! The items that a puller delivers to a direction: the source's transactions, its progress, and the state of
//! the connection.

use std::sync::Arc;

use weft_core::common::scn::Scn;
use weft_core::common::stop::Reason;
use weft_core::common::time::Micros;
use weft_core::transport::delivery::Delivery;

/// One item from a puller. `Begins` comes first, and again whenever the source's server id changes.
/// Deliveries follow in SCN order, with progress between them. The other items can come at any time.
#[derive(Debug, Clone)]
pub enum Pulled {
    /// The stream starts after this SCN (exclusive). `server_id` is that of the source's server, or 0 if it
    /// is not known yet.
    Begins { after: Scn, server_id: u32 },
    /// A frame, and the bytes of the window that it occupies until `PullControl::credit` returns them.
    Delivery(Arc<Delivery>, u64),
    /// All wanted changes up to `scn` (inclusive) were delivered. `source_time` is [`Micros::ZERO`] until the
    /// serving node has read something on this connection. `sent_at` is the time on that node's clock.
    /// `behind_bytes` is how far the source's binlog extends beyond `scn`.
    Progress { scn: Scn, source_time: Micros, sent_at: Micros, behind_bytes: u64 },
    /// All relayed changes that are older than `floor` at their origin are at or before `scn`.
    Floor { scn: Scn, floor: Micros },
    /// A large transaction was interrupted. Its delivered parts are invalid, and the stream restarts after
    /// `after`. The consumer must still return their credit.
    Restarted { after: Scn },
    /// The source's node is waiting for credit. Call `PullControl::widen` if a larger window is needed.
    OutOfCredit,
    /// The source's node cannot be reached, or the connection has ended. It is sent once, until the reason
    /// changes or frames arrive again.
    Disconnected { reason: Reason },
    /// The source's node has refused the pull, or cannot serve it at the moment if `retry` is true. It is
    /// sent once, like `Disconnected`, and the puller keeps retrying in both cases. A puller that panics also
    /// sends this, and then ends.
    Refused { reason: Reason, retry: bool },
}
