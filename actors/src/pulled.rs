//! What a puller hands over.

use std::sync::Arc;

use weft_core::delivery::Delivery;
use weft_core::scn::Scn;
use weft_core::stop::Reason;
use weft_core::time::Micros;

/// What a puller hands over, in this order: `Begins` once, and again when another server id is heard of,
/// then deliveries in SCN order and progress between them; the others whenever they happen.
#[derive(Debug, Clone)]
pub enum Pulled {
    /// What follows begins after this (exclusive); server id of the source's server, 0: not known yet.
    Begins { after: Scn, server_id: u32 },
    /// A frame; the bytes that it takes of the window until they are given back by
    /// [`PullControl::credit`].
    Delivery(Arc<Delivery>, u64),
    /// Everything up to `scn` (inclusive) was handed over, as far as it was wanted. `source_time` is
    /// [`Micros::ZERO`] while the server has not read anything on this connection; `sent_at` is the
    /// serving node's clock; `behind_bytes` what the source's binlog is ahead of `scn`.
    Progress { scn: Scn, source_time: Micros, sent_at: Micros, behind_bytes: u64 },
    /// Everything that the source passes on and that was older than `floor` at its origin was handed over
    /// up to `scn`.
    Floor { scn: Scn, floor: Micros },
    /// A large transaction was cut off: the parts of it that were handed over are void and come again,
    /// after `after`. Their bytes are still the consumer's to give back.
    Restarted { after: Scn },
    /// The source's node stands still until it gets credit: [`PullControl::widen`] if more is needed.
    OutOfCredit,
    /// The source's node cannot be reached or the connection ended; said once until the reason
    /// changes or frames come again.
    Disconnected { reason: Reason },
    /// The source's node refused, or (`retry`) cannot serve this pull now; said as `Disconnected` is. Both
    /// are tried again for ever. A puller that panics says so this way too, and ends.
    Refused { reason: Reason, retry: bool },
}
