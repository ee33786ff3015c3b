//! Counts the connections of an application's tree, and limits the memory that they hold together.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use metrics::{Counter, Gauge};

const UNSENT_BYTES_MAX: usize = 64 << 20;
const RECEIVED_BYTES_MAX: usize = 64 << 20;
const QUERY_ROWS_BYTES_MAX: usize = 256 << 20;

/// What the tree of one application uses on this node.
pub struct TreeUsage {
    pub(super) sockets: Arc<ConnectionCount>,
    pub(super) streams: Arc<ConnectionCount>,
    /// Messages that wait for their clients to read.
    pub(super) unsent: Arc<ByteBudget>,
    /// Messages of which only a part has arrived.
    pub(super) received: Arc<ByteBudget>,
    /// The rows that listeners with bounds or limits keep.
    pub(super) query_rows: Arc<ByteBudget>,
    pub(super) slow_clients_closed: Counter,
}

impl TreeUsage {
    pub fn new(app: &str) -> TreeUsage {
        let count = |kind: &str| {
            let gauge = weft_actors::metrics::GATEWAY_CONNECTIONS.gauge(&[("app", app), ("kind", kind)]);
            Arc::new(ConnectionCount { open: AtomicUsize::new(0), gauge })
        };
        let budget = |bytes_max| Arc::new(ByteBudget { bytes: AtomicUsize::new(0), bytes_max });
        TreeUsage {
            sockets: count("websocket"),
            streams: count("event_stream"),
            unsent: budget(UNSENT_BYTES_MAX),
            received: budget(RECEIVED_BYTES_MAX),
            query_rows: budget(QUERY_ROWS_BYTES_MAX),
            slow_clients_closed: weft_actors::metrics::GATEWAY_SLOW_CLIENTS.counter(&[("app", app)]),
        }
    }

    /// Returns the number of open WebSockets and event streams.
    pub fn connections(&self) -> usize {
        self.sockets.open.load(Ordering::Relaxed) + self.streams.open.load(Ordering::Relaxed)
    }
}

/// The open connections of one kind.
pub(super) struct ConnectionCount {
    open: AtomicUsize,
    gauge: Gauge,
}

/// Counts a connection until it is dropped.
pub(super) struct CountedConnection(Arc<ConnectionCount>);

impl CountedConnection {
    pub fn new(count: &Arc<ConnectionCount>) -> CountedConnection {
        count.open.fetch_add(1, Ordering::Relaxed);
        count.gauge.increment(1.0);
        CountedConnection(count.clone())
    }
}

impl Drop for CountedConnection {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Ordering::Relaxed);
        self.0.gauge.decrement(1.0);
    }
}

/// Memory that many connections share.
pub(super) struct ByteBudget {
    bytes: AtomicUsize,
    bytes_max: usize,
}

/// One holder's part of a [`ByteBudget`]. It is given back when dropped.
pub(super) struct ByteShare {
    budget: Arc<ByteBudget>,
    bytes: usize,
}

impl ByteShare {
    pub fn new(budget: &Arc<ByteBudget>) -> ByteShare {
        ByteShare { budget: budget.clone(), bytes: 0 }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Records how much the holder has now. Returns false if that is more than before and exceeds the budget.
    pub fn set(&mut self, bytes: usize) -> bool {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes > before {
            self.budget.bytes.fetch_add(bytes - before, Ordering::Relaxed);
        } else if bytes < before {
            self.budget.bytes.fetch_sub(before - bytes, Ordering::Relaxed);
        }
        bytes <= before || !self.is_over_budget()
    }

    pub fn is_over_budget(&self) -> bool {
        self.budget.bytes.load(Ordering::Relaxed) > self.budget.bytes_max
    }
}

impl Drop for ByteShare {
    fn drop(&mut self) {
        self.set(0);
    }
}
