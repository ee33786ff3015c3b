//! The Prometheus metrics of one instance's capture. Their handles are looked up once, so that capture does
//! no lookup per event.

use ::metrics::{Counter, Gauge};
use weft_core::capture::buffer::frame;
use weft_core::capture::ledger::LedgerView;
use weft_core::common::scn::Scn;
use weft_core::common::time::Micros;
use weft_core::common::transaction::{Body, RowKind, Transaction};

use super::args::ReplicatorArgs;
use crate::metrics;

/// The counters that capture increments.
#[derive(Clone)]
pub struct CaptureMetrics {
    events: Counter,
    bytes: Counter,
    transactions: Counter,
    /// In the order of [`kind_index`].
    rows: [Counter; 4],
    bumps: Counter,
    write_failures: Counter,
}

impl CaptureMetrics {
    /// `instance` is the full name of the instance.
    pub fn new(instance: &str) -> CaptureMetrics {
        let of = [("database", instance)];
        let rows = ["insert", "update", "delete", "evict"]
            .map(|kind| metrics::BINLOG_ROWS.counter(&[("database", instance), ("kind", kind)]));
        CaptureMetrics {
            events: metrics::BINLOG_EVENTS.counter(&of),
            bytes: metrics::BINLOG_BYTES.counter(&of),
            transactions: metrics::BINLOG_TRANSACTIONS.counter(&of),
            rows,
            bumps: metrics::STAMP_BUMPS.counter(&of),
            write_failures: metrics::BUFFER_WRITE_FAILURES.counter(&of),
        }
    }

    /// A batch of events was read.
    pub fn read(&self, events: usize, bytes: usize) {
        self.events.increment(events as u64);
        self.bytes.increment(bytes as u64);
    }

    /// A transaction, or a part of one, is in the buffer.
    pub fn captured(&self, transaction: &Transaction) {
        self.transactions.increment(u64::from(transaction.completes().is_some()));
        if let Body::Rows(rows) = &transaction.header.body {
            let mut counts = [0; 4];
            rows.rows.iter().for_each(|row| counts[kind_index(row.kind)] += 1);
            let counted = self.rows.iter().zip(counts).filter(|(_, count)| *count > 0);
            counted.for_each(|(counter, count)| counter.increment(count));
        }
    }

    /// The event buffer could not be written.
    pub fn write_failed(&self) {
        self.write_failures.increment(1);
    }

    /// A stamp was raised above its commit time.
    pub fn bumped(&self) {
        self.bumps.increment(1);
    }
}

fn kind_index(kind: RowKind) -> usize {
    match kind {
        RowKind::Insert => 0,
        RowKind::Update => 1,
        RowKind::Delete => 2,
        RowKind::Evict => 3,
    }
}

/// The gauges that are sampled periodically from an instance's event buffer and ledger.
pub struct SourceGauges {
    lag: Gauge,
    keys: Gauge,
    horizon: Gauge,
    buffer_bytes: Gauge,
    buffer_transactions: Gauge,
    buffer_limit: Gauge,
    buffer_oldest_age: Gauge,
    clock_skew: Gauge,
    stamp_ahead: Gauge,
    /// The buffer's first SCN when it was last sampled, and the commit time of its oldest transaction.
    oldest: Option<(Scn, Micros)>,
}

impl SourceGauges {
    /// `instance` is the full name of the instance.
    pub fn new(instance: &str) -> SourceGauges {
        let of = [("database", instance)];
        // The counters are exported at zero, or Prometheus would miss their first increment.
        metrics::BINLOG_RECONNECTS.counter(&of).increment(0);
        metrics::BINLOG_SOURCE_SWITCHES.counter(&of).increment(0);
        SourceGauges {
            lag: metrics::BINLOG_LAG.gauge(&of),
            keys: metrics::LEDGER_KEYS.gauge(&of),
            horizon: metrics::LEDGER_HORIZON.gauge(&of),
            buffer_bytes: metrics::BUFFER_BYTES.gauge(&of),
            buffer_transactions: metrics::BUFFER_TRANSACTIONS.gauge(&of),
            buffer_limit: metrics::BUFFER_LIMIT.gauge(&of),
            buffer_oldest_age: metrics::BUFFER_OLDEST_AGE.gauge(&of),
            clock_skew: metrics::BINLOG_CLOCK_SKEW.gauge(&of),
            stamp_ahead: metrics::STAMP_AHEAD.gauge(&of),
            oldest: None,
        }
    }

    /// Resets the gauges when this node no longer has the instance, so that they do not contradict those of
    /// other nodes.
    pub fn rest(&self) {
        for age in [&self.lag, &self.horizon, &self.buffer_oldest_age, &self.clock_skew, &self.stamp_ahead] {
            age.set(f64::NAN);
        }
        for size in [&self.keys, &self.buffer_bytes, &self.buffer_transactions, &self.buffer_limit] {
            size.set(0.0);
        }
    }

    /// Updates the gauges.
    pub fn show(&mut self, args: &ReplicatorArgs) {
        let (keys, horizon) = {
            let ledger = args.ledger.read();
            (ledger.len(), ledger.horizon())
        };
        let (bytes, transactions) = args.buffer.size();
        let now = args.clock.now();
        args.status_cell.update(|status| status.look(args.heartbeat.is_some(), now));
        let status = args.status_cell.get();
        self.lag.set(status.lag_us(now) as f64 / 1e6);
        self.clock_skew.set(status.clock_skew_us as f64 / 1e6);
        let ahead_us = status.heartbeat.map_or(0, |(written, _)| status.raised_stamp.since(written));
        self.stamp_ahead.set(ahead_us as f64 / 1e6);
        self.buffer_limit.set(args.buffer.limit_bytes() as f64);
        let oldest = self.oldest_time(args);
        self.buffer_oldest_age.set(oldest.map_or(0.0, |oldest| now.since(oldest) as f64 / 1e6));
        self.keys.set(keys as f64);
        self.horizon.set(horizon.0 as f64 / 1e6);
        self.buffer_bytes.set(bytes as f64);
        self.buffer_transactions.set(transactions as f64);
    }

    /// The commit time of the buffer's oldest transaction. It is read again only when the start of the buffer
    /// has moved.
    fn oldest_time(&mut self, args: &ReplicatorArgs) -> Option<Micros> {
        let begins = args.buffer.oldest()?;
        if let Some((_, time)) = self.oldest.filter(|(at, _)| *at == begins) {
            return Some(time);
        }
        let frame = args.buffer.reader(begins).ok()?.next().ok()??;
        let time = frame::decode(&frame).ok()?.header.commit_time;
        self.oldest = Some((begins, time));
        Some(time)
    }
}
