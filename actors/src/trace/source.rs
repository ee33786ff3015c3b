//! Emits the tracing spans on the source's side: those of capture, and those of the node that sends the
//! changes to a target.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::tables::WEFT_SCHEMA;
use weft_core::common::time::Micros;
use weft_core::common::transaction::{Body, Transaction};
use weft_core::outputs::trace::id::{TraceId, TraceSampler};
use weft_core::outputs::trace::times::committed;

use super::recent::Recent;
use super::{Span, Spans};
use crate::ports::Clock;

/// The arguments for tracing an instance.
pub struct SourceTraceArgs {
    pub draw: TraceSampler,
    pub spans: Arc<dyn Spans>,
    pub clock: Arc<dyn Clock>,
    /// The full name of the instance.
    pub instance: String,
    pub id: InstanceId,
    /// The instance relays changes from other instances. If it does not, such changes are not traced here.
    pub passes_on: bool,
    /// Full names of all instances.
    pub names: HashMap<InstanceId, String>,
}

/// Traces an instance. The default traces nothing.
#[derive(Clone, Default)]
pub struct SourceTrace(Option<Arc<SourceTracer>>);

struct SourceTracer {
    args: SourceTraceArgs,
    /// When the current batch of events was read from the binlog.
    read: AtomicU64,
    /// When each sampled transaction was stored in the event buffer.
    stored: Mutex<Recent<Micros>>,
}

/// Longest list of tables that a span names.
const TABLES_MAX: usize = 8;

impl SourceTrace {
    pub fn new(args: SourceTraceArgs) -> SourceTrace {
        SourceTrace(Some(Arc::new(SourceTracer { args, read: AtomicU64::new(0), stored: Mutex::default() })))
    }

    /// The change's trace id for log lines, or `None` if tracing is off.
    pub fn id(&self, change: Scn) -> Option<TraceId> {
        self.0.as_ref().map(|source| source.args.draw.id(change))
    }

    /// Records that a batch of events was read from the binlog.
    pub fn read(&self) {
        if let Some(source) = &self.0 {
            source.read.store(source.args.clock.now().0, Ordering::Relaxed);
        }
    }

    /// Records that the transaction, or a part of it, is in the event buffer. `ahead_us` returns the
    /// instance's clock minus the node's.
    pub fn stored(&self, transaction: &Transaction, ahead_us: impl FnOnce() -> i64) {
        let Some(source) = &self.0 else { return };
        let Some(trace) = source.args.draw.drawn(transaction.header.scn) else { return };
        if let Some(scn) = transaction.completes().filter(|_| source.is_asked_for(transaction)) {
            let now = source.args.clock.now();
            source.stored.lock().unwrap_or_else(PoisonError::into_inner).put(scn, now);
            source.tell(trace, transaction, ahead_us(), now);
        }
    }

    /// The transaction was sent to the node that serves a target. Its source committed it at `commit_time`.
    pub fn sent(&self, scn: Scn, commit_time: Micros, channel: &str, target: InstanceId) {
        let Some(source) = &self.0 else { return };
        let Some(trace) = source.args.draw.drawn(scn) else { return };
        let now = source.args.clock.now();
        let stored = source.stored.lock().unwrap_or_else(PoisonError::into_inner).get(scn).copied();
        let name = source.args.names.get(&target).map_or("", String::as_str);
        let span = Span::below(trace.root(), trace, "buffer", stored.unwrap_or(commit_time.min(now)), now);
        let span = span.with("weft.channel", channel).with("weft.target", name);
        source.args.spans.take(match stored {
            Some(_) => span,
            // Another node captured it, or this one before it was restarted.
            None => span.with("weft.from", "commit time"),
        });
    }
}

impl SourceTracer {
    fn is_asked_for(&self, transaction: &Transaction) -> bool {
        match &transaction.header.body {
            Body::Rows(rows) => {
                let mut sent = rows.rows.iter().filter(|row| !row.is_for_feeds_only());
                self.args.passes_on || sent.any(|row| row.version.origin == self.args.id)
            }
            // Weft creates its own tables as needed, and those statements are not replicated.
            Body::Ddl(ddl) => {
                ddl.tables.is_empty() || ddl.tables.iter().any(|name| name.schema != WEFT_SCHEMA)
            }
            Body::Heartbeat { .. } => false,
        }
    }

    fn tell(&self, trace: TraceId, transaction: &Transaction, ahead_us: i64, now: Micros) {
        let header = &transaction.header;
        let read = Micros(self.read.load(Ordering::Relaxed)).min(now);
        let committed = committed(header.commit_time, ahead_us, read);
        let scn = header.scn.transaction();
        tracing::debug!(instance = self.args.instance, %scn, trace_id = %trace, "captured");
        let mut change = Span {
            trace,
            id: trace.root(),
            parent: None,
            name: Cow::Borrowed("change"),
            from: committed.at,
            to: now.max(committed.at),
            facts: Vec::new(),
            trouble: None,
        };
        change = change.with("weft.scn", scn.to_string()).with("weft.source", self.args.instance.as_str());
        if let Some(gtid) = &header.gtid {
            change = change.with("weft.gtid", gtid.to_string());
        }
        if let Some(rows) = transaction.rows() {
            let names: Vec<String> =
                rows.tables.iter().take(TABLES_MAX).map(|table| table.name.to_string()).collect();
            let count = rows.rows.last().map_or(0, |row| u64::from(row.row));
            change = change.with("weft.tables", names.join(", ")).with("weft.rows", count);
        }
        if committed.earlier_us > 0 {
            change = change.with("weft.commit.uncertainty_us", committed.earlier_us);
        }
        if ahead_us != 0 {
            change = change.with("weft.database.clock_ahead_us", ahead_us);
        }
        let root = trace.root();
        self.args.spans.take(change);
        self.args.spans.take(Span::below(root, trace, "read", committed.at, read));
        self.args.spans.take(Span::below(root, trace, "store", read, now));
    }
}
