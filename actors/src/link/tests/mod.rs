//! The fixture for testing both sides of the peer link together, over in-memory pipes and on paused time.

mod calls;
mod connection;
mod elsewhere;
mod followers;
mod pull;
mod receipts;
mod refusals;
mod resume;
mod serving;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_core::capture::binlog::primary::Candidate;
use weft_core::capture::buffer::row_filter::RowFilter;
use weft_core::capture::ledger::Ledger;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::stop::Reason;
use weft_core::common::tables::{TableFilter, TableName};
use weft_core::common::time::Micros;
use weft_core::transport::link::handshake::LocalIdentity;
use weft_core::transport::link::message::{Hello, PROTOCOL, Pull, Purpose};

use super::addresses::Addresses;
use super::puller::PullerConfig;
use super::server::LinkServer;
use super::{SourceHandle, SourceState, Sources};
use crate::binlog::ledger::SharedLedger;
use crate::ports::FrameStream;
use crate::ports::Refill;
use crate::ports::{EventBuffer, FrameRef, SourceError};
use crate::pulled::Pulled;
use crate::shared_cell::SharedCell;
use crate::testing::buffer::ModelBuffer;
use crate::testing::clock::ModelClock;
use crate::testing::transactions::{format_entry, inserts, scn, table_entry};
use crate::trace::source::SourceTrace;

pub(super) const SOURCE: &str = "sh.main";
pub(super) const LOCAL: InstanceId = InstanceId(1);
pub(super) const TARGET: InstanceId = InstanceId(2);

/// A source instance's node with tables `shop.a`, `shop.b` and `shop.audit_x` (catalog 1, 2, 3).
pub(super) struct Fixture {
    pub(super) buffer: ModelBuffer,
    pub(super) history: SourceHistory,
    pub(super) server: LinkServer,
}

/// A mock of the source instance, which serves refills and the starts of channels.
#[derive(Clone, Default)]
pub(super) struct SourceHistory {
    pub(super) forgotten: Arc<Mutex<Vec<FrameRef>>>,
    /// The source does not answer.
    pub(super) failing: Arc<Mutex<Option<SourceError>>>,
    pub(super) server_id: Arc<AtomicU32>,
    /// The node copies the source and does not capture it.
    pub(super) follows: Arc<AtomicBool>,
    /// The source passes on what others changed.
    pub(super) passes_on: Arc<AtomicBool>,
    pub(super) stop_reason: SharedCell<Option<Reason>>,
    /// So long a refill takes to begin, or to fail.
    pub(super) slow: SharedCell<Duration>,
    /// A refill panics.
    pub(super) breaks: SharedCell<bool>,
    /// Where pulls began.
    pub(super) readers: SharedCell<Vec<Scn>>,
    /// None: it does not answer.
    pub(super) primary: SharedCell<Option<Candidate>>,
}

struct OneSource(HashMap<String, Arc<SourceHandle>>);

impl Sources for OneSource {
    fn source(&self, full_name: &str) -> Option<Arc<SourceHandle>> {
        self.0.get(full_name).cloned()
    }
}

impl SourceState for SourceHistory {
    fn channel_start<'a>(&'a self, _channel: &'a str) -> BoxFuture<'a, Result<Scn, SourceError>> {
        async { Ok(scn(2)) }.boxed()
    }

    fn server_id(&self) -> u32 {
        self.server_id.load(Ordering::Relaxed)
    }

    fn primary(&self) -> BoxFuture<'_, Result<Candidate, SourceError>> {
        async { self.primary.get().ok_or(SourceError::Unreachable("the server is down".into())) }.boxed()
    }

    fn note_reader(&self, place: Scn) {
        self.readers.update(|readers| readers.push(place));
    }

    fn stop_reason(&self) -> Option<Reason> {
        self.stop_reason.get()
    }

    fn follows(&self) -> bool {
        self.follows.load(Ordering::Relaxed)
    }

    fn passed_on(&self, _channel: &str, _target: InstanceId) -> Option<Micros> {
        self.passes_on.load(Ordering::Relaxed).then_some(Micros(7))
    }
}

impl Refill for SourceHistory {
    fn refill(&self, after: Scn, until: Scn) -> BoxFuture<'_, Result<Box<dyn FrameStream>, SourceError>> {
        async move {
            tokio::time::sleep(self.slow.get()).await;
            assert!(!self.breaks.get(), "an invariant is broken");
            if let Some(cause) = self.failing.lock().expect("no panic").clone() {
                return Err(cause);
            }
            let frames = self.forgotten.lock().expect("no panic").clone();
            let wanted = frames.into_iter().filter(move |frame| {
                let at =
                    weft_core::capture::buffer::frame::peek(frame).expect("a sound frame").scn.transaction();
                at > after && at <= until
            });
            Ok(Box::new(BufferedFrames(wanted.collect::<Vec<_>>().into_iter())) as Box<dyn FrameStream>)
        }
        .boxed()
    }
}

struct BufferedFrames(std::vec::IntoIter<FrameRef>);

impl FrameStream for BufferedFrames {
    fn next(&mut self) -> BoxFuture<'_, Result<Option<FrameRef>, SourceError>> {
        async { Ok(self.0.next()) }.boxed()
    }
}

impl Fixture {
    pub(super) fn new() -> Fixture {
        let buffer = ModelBuffer::default();
        let entries = [
            format_entry(),
            table_entry(1, "shop", "a"),
            table_entry(2, "shop", "b"),
            table_entry(3, "shop", "audit_x"),
        ];
        for entry in entries {
            buffer.add_catalog(entry).expect("memory takes it");
        }
        let history = SourceHistory::default();
        let handle = SourceHandle {
            buffer: Arc::new(buffer.clone()),
            newest: buffer.watch(),
            starts: Arc::new(history.clone()),
            refill: Arc::new(history.clone()),
            ledger: Arc::new(SharedLedger::new(Ledger::default())),
            trace: SourceTrace::default(),
            backlog_sent: Default::default(),
        };
        let server = LinkServer {
            own: LocalIdentity::new("shop", "sh-1"),
            sources: Arc::new(OneSource([(SOURCE.to_owned(), Arc::new(handle))].into())),
            clock: Arc::new(ModelClock::at(Micros::from_secs(1000))),
            status: Arc::new(|| r#"{"node":"sh-1"}"#.to_owned()),
            answers: None,
        };
        Fixture { buffer, history, server }
    }

    /// Appends transactions `from..=to`, one row of `image_bytes` in `shop.a` each.
    pub(super) fn append(&self, numbers: std::ops::RangeInclusive<u64>, image_bytes: u32) {
        for n in numbers {
            let row = (1, TableName::new("shop", "a"), LOCAL);
            self.buffer.append(&inserts(scn(n), &[row], image_bytes)).expect("rising");
        }
    }
}

pub(super) fn filter() -> RowFilter {
    RowFilter { tables: TableFilter::new(["shop.*", "!shop.audit_*"]), target: TARGET, direct: Vec::new() }
}

pub(super) fn hello(purpose: Purpose) -> Hello {
    Hello { protocol: PROTOCOL, cluster: "shop".into(), node: "bj-1".into(), purpose }
}

pub(super) fn pull_hello(after: Option<Scn>, credit_bytes: u64) -> Hello {
    hello(Purpose::Pull(Pull {
        source: SOURCE.into(),
        channel: "orders".into(),
        filter: filter(),
        after,
        renews_to: None,
        credit_bytes,
        packed: false,
    }))
}

pub(super) fn config(after: Option<Scn>, window_bytes: u64) -> PullerConfig {
    PullerConfig {
        addresses: Addresses::fixed(vec!["sh-1".into()]),
        cluster: "shop".into(),
        node: "bj-1".into(),
        source: SOURCE.into(),
        channel: "orders".into(),
        filter: filter(),
        after,
        renews_to: None,
        receipts: None,
        window_bytes,
        packed: false,
    }
}

/// SCN of a delivery; None for anything else.
pub(super) fn delivered(pulled: &Pulled) -> Option<Scn> {
    match pulled {
        Pulled::Delivery(delivery, _) => Some(delivery.transaction.header.scn),
        _ => None,
    }
}
