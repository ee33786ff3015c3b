//! Installs the process's metrics recorder, from which `/metrics` is rendered for Prometheus.

use std::sync::{LazyLock, OnceLock};
use std::time::Duration;

use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};

use crate::alerts::samples::{SampleStore, SamplingRecorder};
use crate::alerts::symptoms::is_watched;

/// The bucket bounds of every histogram, in seconds, from a short wait for a fence to a long outage. Without
/// bounds, the exporter would turn histograms into summaries.
const BUCKETS_S: [f64; 16] =
    [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0];

/// How often the samples of histograms are aggregated. They take memory until then.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);

/// The series that alerts watch. They are recorded once [`install`] has been called.
pub fn sample_store() -> SampleStore {
    static STORE: LazyLock<SampleStore> = LazyLock::new(SampleStore::default);
    STORE.clone()
}

/// Returns the recorder's handle. The first call installs the recorder for the process.
///
/// # Errors
/// Another recorder is already installed in this process.
pub fn install() -> Result<PrometheusHandle, super::AdminError> {
    static HANDLE: OnceLock<Option<PrometheusHandle>> = OnceLock::new();
    let installed = HANDLE.get_or_init(|| {
        let builder = PrometheusBuilder::new().set_buckets(&BUCKETS_S).expect("there are bounds");
        let inner = builder.build_recorder();
        let handle = inner.handle();
        ::metrics::set_global_recorder(SamplingRecorder { inner, store: sample_store(), is_watched }).ok()?;
        // Descriptions are lost unless the recorder is installed first.
        weft_actors::metrics::describe_all();
        Some(handle)
    });
    installed.clone().ok_or(super::AdminError::OtherRecorder)
}

/// Keeps the recorder's memory bounded. It is spawned together with the server, and runs until it is dropped.
pub(super) async fn upkeep(handle: PrometheusHandle) {
    let mut ticks = tokio::time::interval(UPKEEP_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        handle.run_upkeep();
    }
}
