//! The Prometheus metrics of one direction and its shards. The handles that are used often are looked up only
//! once.

use std::time::Duration;

use ::metrics::{Counter, Gauge, Histogram};
use weft_core::apply::applier::step::{Report, RetryCause};
use weft_core::common::stop::StopKind;
use weft_core::common::time::Micros;
use weft_core::transport::filter::verdict::Verdict;

use crate::direction_report::status::DirectionStatus;
use crate::direction_report::status::Phase;
use crate::metrics;

/// Labels of one direction, and the metrics that are touched often.
#[derive(Clone)]
pub struct DirectionMetrics {
    labels: [(&'static str, String); 3],
    batches: Counter,
    applied: Counter,
    skipped: Counter,
    adjusted: Counter,
    transactions: Counter,
    batch_duration: Histogram,
    fence_wait: Histogram,
    lag: Gauge,
    held: Gauge,
    stalled: Gauge,
    queued: Gauge,
    behind: Gauge,
    watermark_age: Gauge,
}

impl DirectionMetrics {
    pub fn new(channel: &str, source: &str, target: &str) -> DirectionMetrics {
        let of = [("channel", channel), ("source", source), ("target", target)];
        let metrics = DirectionMetrics {
            labels: of.map(|(name, value)| (name, value.to_owned())),
            batches: metrics::SHARD_BATCHES.counter(&of),
            applied: metrics::SHARD_ROWS_APPLIED.counter(&of),
            skipped: metrics::SHARD_ROWS_SKIPPED.counter(&of),
            adjusted: metrics::SHARD_ROWS_ADJUSTED.counter(&of),
            transactions: metrics::CHANNEL_TRANSACTIONS.counter(&of),
            batch_duration: metrics::SHARD_BATCH_DURATION.histogram(&of),
            fence_wait: metrics::SHARD_FENCE_WAIT.histogram(&of),
            lag: metrics::CHANNEL_LAG.gauge(&of),
            held: metrics::CHANNEL_HELD.gauge(&of),
            stalled: metrics::CHANNEL_STALLED.gauge(&of),
            queued: metrics::CHANNEL_QUEUED.gauge(&of),
            behind: metrics::CHANNEL_BEHIND.gauge(&of),
            watermark_age: metrics::CHANNEL_WATERMARK_AGE.gauge(&of),
        };
        metrics.begin_at_zero();
        metrics.rest();
        metrics
    }

    /// Resets the gauges while this node does not apply the direction. Their old values would otherwise be
    /// taken for the current lag and state, next to those of the node that does.
    pub fn rest(&self) {
        self.lag.set(f64::NAN);
        self.watermark_age.set(f64::NAN);
        self.held.set(0.0);
        self.stalled.set(0.0);
        self.queued.set(0.0);
        self.behind.set(0.0);
        self.show_phase(None);
    }

    /// Exports the counters at zero, because Prometheus would otherwise miss their first increment.
    fn begin_at_zero(&self) {
        for cause in [
            RetryCause::Raced,
            RetryCause::FenceTimedOut,
            RetryCause::Deadlock,
            RetryCause::Contested,
            RetryCause::AheadOfRemoval,
        ] {
            metrics::SHARD_RETRIES.counter(&self.with("cause", cause_label(cause))).increment(0);
        }
        for losses in [
            &metrics::SHARD_INSERTS_MET,
            &metrics::SHARD_LOSSES,
            &metrics::SHARD_MERGES_UNFIT,
            &metrics::SHARD_ORPHANING_EVICTIONS,
        ] {
            losses.counter(&self.borrowed()).increment(0);
        }
        for kind in STOPS {
            metrics::SHARD_STOPS.counter(&self.with("reason", stop_label(kind))).increment(0);
        }
        for verdict in VERDICTS {
            metrics::SHARD_CONFLICTS.counter(&self.with("verdict", verdict.as_str())).increment(0);
        }
        metrics::CHANNEL_RECOVERIES.counter(&self.borrowed()).increment(0);
    }

    /// A batch was committed.
    pub fn applied(&self, report: &Report, transactions: u64, took: Duration) {
        self.batches.increment(1);
        self.applied.increment(report.rows_applied);
        self.skipped.increment(report.rows_skipped);
        self.adjusted.increment(report.rows_adjusted);
        self.transactions.increment(transactions);
        self.batch_duration.record(took.as_secs_f64());
        for (verdict, count) in &report.conflicts {
            metrics::SHARD_CONFLICTS.counter(&self.with("verdict", verdict.as_str())).increment(*count);
        }
    }

    /// Counts rows that were left out by an operator's skip, or because their table was dropped.
    pub fn discarded(&self, rows: u64) {
        self.skipped.increment(rows);
    }

    pub fn fence_waited(&self, waited: Duration) {
        self.fence_wait.record(waited.as_secs_f64());
    }

    pub fn retried(&self, cause: RetryCause) {
        metrics::SHARD_RETRIES.counter(&self.with("cause", cause_label(cause))).increment(1);
    }

    pub fn stopped(&self, kind: StopKind) {
        metrics::SHARD_STOPS.counter(&self.with("reason", stop_label(kind))).increment(1);
    }

    pub fn recovered(&self) {
        metrics::CHANNEL_RECOVERIES.counter(&self.borrowed()).increment(1);
    }

    /// Updates the gauges. It is called twice a second, and `now` is the node's clock.
    pub fn show(&self, status: &DirectionStatus, now: Micros) {
        self.lag.set(status.greatest_lag_us() as f64 / 1e6);
        let waiting = status.held.iter().filter(|held| held.shown.number.is_some());
        self.held.set(waiting.map(|held| held.line.tables.len()).sum::<usize>() as f64);
        let queued = status.lag_bytes.saturating_sub(status.behind_bytes);
        self.queued.set(queued as f64);
        self.behind.set(status.backlog_bytes.map_or(f64::NAN, |bytes| bytes.saturating_sub(queued) as f64));
        self.watermark_age.set(now.since(status.watermark_moved) as f64 / 1e6);
        self.stalled.set(u8::from(status.stall().is_some()));
        self.show_phase(Some(status.shown_phase()));
    }

    fn show_phase(&self, now: Option<Phase>) {
        for (phase, state) in [
            (Phase::Starting, "starting"),
            (Phase::Copying, "copying"),
            (Phase::Running, "running"),
            (Phase::Paused, "paused"),
            (Phase::Stopped, "stopped"),
        ] {
            let is_now = f64::from(u8::from(now == Some(phase)));
            metrics::CHANNEL_STATE.gauge(&self.with("state", state)).set(is_now);
        }
    }

    fn borrowed(&self) -> [(&'static str, &str); 3] {
        let [a, b, c] = &self.labels;
        [(a.0, &a.1), (b.0, &b.1), (c.0, &c.1)]
    }

    fn with<'a>(&'a self, name: &'static str, value: &'a str) -> [(&'static str, &'a str); 4] {
        let [a, b, c] = self.borrowed();
        [a, b, c, (name, value)]
    }
}

const STOPS: [StopKind; 10] = [
    StopKind::DoesNotFit,
    StopKind::Fenced,
    StopKind::ConnectionLost,
    StopKind::TooOld,
    StopKind::Ddl,
    StopKind::Refused,
    StopKind::SameServer,
    StopKind::Broken,
    StopKind::InDoubt,
    StopKind::Unordered,
];

const VERDICTS: [Verdict; 7] = [
    Verdict::IncomingWon,
    Verdict::LocalWon,
    Verdict::IncomingEvicted,
    Verdict::LocalEvicted,
    Verdict::Merged,
    Verdict::ParentDeleted,
    Verdict::Restricted,
];

fn stop_label(kind: StopKind) -> &'static str {
    match kind {
        StopKind::DoesNotFit => "does-not-fit",
        StopKind::Fenced => "fenced",
        StopKind::ConnectionLost => "connection-lost",
        StopKind::TooOld => "too-old",
        StopKind::Ddl => "ddl",
        StopKind::Refused => "refused",
        StopKind::SameServer => "same-server",
        StopKind::Broken => "broken",
        StopKind::InDoubt => "in-doubt",
        StopKind::Unordered => "unordered",
    }
}

fn cause_label(cause: RetryCause) -> &'static str {
    match cause {
        RetryCause::Raced => "raced",
        RetryCause::FenceTimedOut => "fence-timed-out",
        RetryCause::Deadlock => "deadlock",
        RetryCause::Contested => "contested",
        RetryCause::AheadOfRemoval => "ahead-of-removal",
    }
}
