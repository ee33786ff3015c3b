//! Gives alerts the current values of the metrics that they watch.
//!
//! The Prometheus recorder can only render its values as text. [`SamplingRecorder`] therefore wraps it, and keeps a second
//! copy of the few counters and gauges that alerts need. All other metrics go straight to the wrapped recorder.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use metrics::{
    Counter, CounterFn, Gauge, GaugeFn, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit,
};
use weft_actors::metrics::{MetricKind, by_name};

/// The value of one series.
#[derive(Debug, Clone, PartialEq)]
pub struct MetricSample {
    pub metric: &'static str,
    pub labels: BTreeMap<String, String>,
    pub value: f64,
}

/// The name of a metric, and the labels of one of its series.
type SeriesId = (&'static str, BTreeMap<String, String>);

/// A counter's number, or the bits of a gauge's `f64`.
type SeriesValue = (MetricKind, Arc<AtomicU64>);

/// The watched series. Clones share them.
#[derive(Clone, Default)]
pub struct SampleStore(Arc<Mutex<BTreeMap<SeriesId, SeriesValue>>>);

impl SampleStore {
    /// The current value of every series that was ever recorded.
    pub fn samples(&self) -> Vec<MetricSample> {
        let series = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut samples = Vec::with_capacity(series.len());
        for ((metric, labels), (kind, value)) in series.iter() {
            let stored = value.load(Ordering::Acquire);
            let value = if *kind == MetricKind::Counter { stored as f64 } else { f64::from_bits(stored) };
            samples.push(MetricSample { metric, labels: labels.clone(), value });
        }
        samples
    }
}

/// Passes everything on to `inner`, and also records the watched counters and gauges in `store`.
pub struct SamplingRecorder<R> {
    pub inner: R,
    pub store: SampleStore,
    /// Receives the name of a metric.
    pub is_watched: fn(&str) -> bool,
}

impl<R> SamplingRecorder<R> {
    /// Returns the stored value of the series, or `None` if its metric is not watched.
    fn stored(&self, key: &Key) -> Option<Arc<AtomicU64>> {
        if !(self.is_watched)(key.name()) {
            return None;
        }
        let metric = by_name(key.name())?;
        let labels = key.labels().map(|label| (label.key().to_owned(), label.value().to_owned())).collect();
        let mut series = self.store.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (_, value) = series.entry((metric.name, labels)).or_insert_with(|| (metric.kind, Arc::default()));
        Some(value.clone())
    }
}

impl<R: Recorder> Recorder for SamplingRecorder<R> {
    fn describe_counter(&self, key: KeyName, unit: Option<Unit>, description: SharedString) {
        self.inner.describe_counter(key, unit, description);
    }

    fn describe_gauge(&self, key: KeyName, unit: Option<Unit>, description: SharedString) {
        self.inner.describe_gauge(key, unit, description);
    }

    fn describe_histogram(&self, key: KeyName, unit: Option<Unit>, description: SharedString) {
        self.inner.describe_histogram(key, unit, description);
    }

    fn register_counter(&self, key: &Key, metadata: &Metadata<'_>) -> Counter {
        let inner = self.inner.register_counter(key, metadata);
        let Some(stored) = self.stored(key) else { return inner };
        Counter::from_arc(Arc::new(BothHandles([inner, Counter::from_arc(stored)])))
    }

    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        let inner = self.inner.register_gauge(key, metadata);
        let Some(stored) = self.stored(key) else { return inner };
        Gauge::from_arc(Arc::new(BothHandles([inner, Gauge::from_arc(stored)])))
    }

    fn register_histogram(&self, key: &Key, metadata: &Metadata<'_>) -> Histogram {
        self.inner.register_histogram(key, metadata)
    }
}

/// Applies each update to both copies of a series.
struct BothHandles<T>([T; 2]);

impl CounterFn for BothHandles<Counter> {
    fn increment(&self, value: u64) {
        self.0.iter().for_each(|counter| counter.increment(value));
    }

    fn absolute(&self, value: u64) {
        self.0.iter().for_each(|counter| counter.absolute(value));
    }
}

impl GaugeFn for BothHandles<Gauge> {
    fn increment(&self, value: f64) {
        self.0.iter().for_each(|gauge| gauge.increment(value));
    }

    fn decrement(&self, value: f64) {
        self.0.iter().for_each(|gauge| gauge.decrement(value));
    }

    fn set(&self, value: f64) {
        self.0.iter().for_each(|gauge| gauge.set(value));
    }
}

#[cfg(test)]
mod tests {
    use metrics_exporter_prometheus::PrometheusBuilder;
    use weft_actors::metrics::{BUFFER_WRITE_FAILURES, NODE_CLOCK, NODE_DISK_FREE};

    use super::*;

    #[test]
    fn watched_series_are_sampled_and_prometheus_still_gets_all() {
        let recorder = SamplingRecorder {
            inner: PrometheusBuilder::new().build_recorder(),
            store: SampleStore::default(),
            is_watched: |name| name != NODE_CLOCK.name,
        };
        metrics::with_local_recorder(&recorder, || {
            for failures in [1, 2] {
                BUFFER_WRITE_FAILURES.counter(&[("database", "bj.main")]).increment(failures);
            }
            NODE_DISK_FREE.gauge(&[]).set(2.5);
            NODE_CLOCK.gauge(&[]).set(7.0);
        });
        let labels = BTreeMap::from([("database".to_owned(), "bj.main".to_owned())]);
        let expected = [
            MetricSample { metric: BUFFER_WRITE_FAILURES.name, labels, value: 3.0 },
            MetricSample { metric: NODE_DISK_FREE.name, labels: BTreeMap::new(), value: 2.5 },
        ];
        assert_eq!(recorder.store.samples(), expected);
        let text = recorder.inner.handle().render();
        for line in [
            "weft_buffer_write_failures_total{database=\"bj.main\"} 3\n",
            "weft_node_disk_free_bytes 2.5\n",
            "weft_node_clock_timestamp_seconds 7\n",
        ] {
            assert!(text.contains(line), "{text}");
        }
    }
}
