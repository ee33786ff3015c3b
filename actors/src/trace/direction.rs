//! Emits the tracing spans of the node that applies a direction, from the receipt of a transaction to its
//! commit at the target.

mod batch;

use std::borrow::Cow;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use weft_core::common::scn::Scn;
use weft_core::common::stop::Stop;
use weft_core::common::time::Micros;
use weft_core::common::transaction::{Body, Transaction};
use weft_core::outputs::trace::id::{SpanId, TraceId, TraceSampler};
use weft_core::outputs::trace::times::{ClockOffset, moved, sent};
use weft_core::transport::delivery::Unit;

use super::recent::Recent;
use super::{Span, Spans};
use crate::ports::Clock;
use crate::pulled::Pulled;
pub use batch::BatchTrace;

/// The arguments for tracing a direction.
pub struct DirectionTraceArgs {
    /// The source's sampler, so that both nodes trace the same transactions.
    pub draw: TraceSampler,
    pub spans: Arc<dyn Spans>,
    pub clock: Arc<dyn Clock>,
    pub channel: String,
    /// Full names of the instances.
    pub source: String,
    pub target: String,
    /// Returns the clock of the source's node minus this node's clock, or `None` if that is not known yet.
    pub apart: Arc<dyn Fn() -> Option<ClockOffset> + Send + Sync>,
}

/// Traces a direction. The default traces nothing.
#[derive(Clone, Default)]
pub struct DirectionTrace(Option<Arc<DirectionTracer>>);

struct DirectionTracer {
    pub args: DirectionTraceArgs,
    /// The name of the span that covers the whole way to the target.
    name: String,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    pub passages: Recent<TracedTransaction>,
    /// The receive time of the last progress message minus its send time, each by its own node's clock.
    took_us: Option<i64>,
}

/// A sampled transaction on its way to the target. Times are by the clock of the source's node.
struct TracedTransaction {
    pub trace: TraceId,
    /// The span that covers the whole way.
    pub span: SpanId,
    /// The clock offset. If it is unknown, the clocks are assumed to agree.
    pub apart: Option<ClockOffset>,
    sent: Micros,
    received: Micros,
    /// When a shard was given the transaction, or its last part.
    pub handed: Micros,
    /// The number of rows that are not committed yet, or `None` if no shard was given any.
    rows_left: Option<usize>,
    /// How often the transaction was received again, because the direction recovered meanwhile.
    repeats: u64,
}

impl TracedTransaction {
    /// Converts a time from this node's clock to that of the source's node.
    pub fn at(&self, time: Micros) -> Micros {
        moved(time, self.apart.map_or(0, |apart| apart.ahead_us))
    }
}

impl DirectionTrace {
    pub fn new(args: DirectionTraceArgs) -> DirectionTrace {
        let name = format!("to {}", args.target);
        DirectionTrace(Some(Arc::new(DirectionTracer { args, name, state: Mutex::default() })))
    }

    /// The change's trace id for log lines, or `None` if tracing is off.
    pub fn id(&self, change: Scn) -> Option<TraceId> {
        self.0.as_ref().map(|direction| direction.args.draw.id(change))
    }

    /// These messages came from the source's node.
    pub fn pulled(&self, pulled: &[Pulled]) {
        let Some(direction) = &self.0 else { return };
        let now = direction.args.clock.now();
        let mut state = direction.state();
        for one in pulled {
            match one {
                Pulled::Progress { sent_at, .. } => {
                    state.took_us = i64::try_from(i128::from(now.0) - i128::from(sent_at.0)).ok();
                }
                Pulled::Delivery(delivery, _) => direction.received(&mut state, &delivery.transaction, now),
                _ => {}
            }
        }
    }

    /// A shard was given these units.
    pub fn handed(&self, units: &[Unit]) {
        let Some(direction) = &self.0 else { return };
        let mut state = direction.state();
        if state.passages.is_empty() {
            return;
        }
        let now = direction.args.clock.now();
        for (unit, _) in by_transaction(units) {
            if direction.args.draw.drawn(unit.scn).is_some()
                && let Some(passage) = state.passages.get_mut(unit.scn.transaction())
            {
                direction.give(passage, unit, now);
            }
        }
    }

    /// Emits a span for a stop. It does so even if the change was not sampled, because an operator will
    /// search for the trace id in the log.
    pub fn stopped(&self, stop: &Stop) {
        let (Some(direction), Some(scn)) = (&self.0, stop.scn) else { return };
        let (args, now) = (&direction.args, direction.args.clock.now());
        let trace = args.draw.id(scn);
        let span = Span::below(trace.root(), trace, "stopped", now, now);
        let mut span = direction.described(span).with("weft.scn", scn.to_string());
        span.parent = span.parent.filter(|_| args.draw.drawn(scn).is_some());
        span.trouble = Some(stop.reason.to_string());
        args.spans.take(span);
    }

    /// Returns the tracer for one of the direction's shards.
    pub fn shard(&self, shard: u16) -> BatchTrace {
        self.0
            .as_ref()
            .map_or_else(BatchTrace::default, |direction| BatchTrace::new(direction.clone(), shard))
    }
}

/// Groups adjacent units by transaction, and returns each group's first unit and its total number of rows.
fn by_transaction(units: &[Unit]) -> impl Iterator<Item = (&Unit, usize)> {
    let together = units.chunk_by(|a, b| a.scn.transaction() == b.scn.transaction());
    together.filter_map(|units| Some((units.first()?, units.iter().map(|unit| unit.rows.len()).sum())))
}

impl DirectionTracer {
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn received(&self, state: &mut State, transaction: &Transaction, now: Micros) {
        let Body::Rows(rows) = &transaction.header.body else { return };
        if rows.rows.is_empty() || rows.part.is_some_and(|part| part.index > 0) {
            return;
        }
        let Some(trace) = self.args.draw.drawn(transaction.header.scn) else { return };
        let scn = transaction.header.scn.transaction();
        if let Some(passage) = state.passages.get_mut(scn) {
            passage.received = passage.at(now);
            passage.rows_left = None;
            passage.repeats += 1;
            return;
        }
        let apart = (self.args.apart)();
        let known = apart.unwrap_or(ClockOffset { ahead_us: 0, within_us: 0 });
        let received = moved(now, known.ahead_us);
        let sent = state.took_us.map_or(received, |took_us| sent(received, took_us, known));
        let span = trace.span(&format!("{} {}", self.args.channel, self.name));
        let (handed, rows_left, repeats) = (received, None, 0);
        state
            .passages
            .put(scn, TracedTransaction { trace, span, apart, sent, received, handed, rows_left, repeats });
    }

    fn give(&self, passage: &mut TracedTransaction, unit: &Unit, now: Micros) {
        let now = passage.at(now);
        passage.handed = now;
        if passage.rows_left.is_some() {
            return;
        }
        passage.rows_left = Some(unit.delivery.transaction.rows().map_or(0, |rows| rows.rows.len()));
        let stage = |name, from, to| Span::below(passage.span, passage.trace, name, from, to);
        if passage.repeats == 0 {
            let link = stage("link", passage.sent, passage.received);
            self.args.spans.take(link.with("weft.from", "estimated from the previous message"));
        }
        self.args.spans.take(stage("keys", passage.received, now));
    }

    /// Records that this many rows of the transaction are committed. `None` means all of them.
    pub fn committed(&self, state: &mut State, scn: Scn, rows: Option<usize>, now: Micros) {
        let Some(passage) = state.passages.get_mut(scn) else { return };
        let left = passage.rows_left.unwrap_or(0).saturating_sub(rows.unwrap_or(usize::MAX));
        passage.rows_left = Some(left);
        if left > 0 {
            return;
        }
        let Some(passage) = state.passages.remove(scn) else { return };
        let trace = passage.trace;
        let now = passage.at(now);
        let direction = format!("{}:{}>{}", self.args.channel, self.args.source, self.args.target);
        tracing::debug!(direction, %scn, trace_id = %trace, "applied");
        let mut span = Span::below(trace.root(), trace, "", passage.sent, now);
        (span.id, span.name) = (passage.span, Cow::Owned(self.name.clone()));
        span = self.described(span).with("weft.scn", scn.to_string());
        if passage.repeats > 0 {
            span = span.with("weft.received_again", passage.repeats);
        }
        if let Some(ClockOffset { ahead_us, within_us }) = passage.apart {
            span = span.with("weft.clock_moved_us", ahead_us).with("weft.clock_uncertainty_us", within_us);
        }
        self.args.spans.take(span);
    }

    fn described(&self, span: Span) -> Span {
        let args = &self.args;
        let span = span.with("weft.channel", args.channel.as_str());
        span.with("weft.source", args.source.as_str()).with("weft.target", args.target.as_str())
    }
}
