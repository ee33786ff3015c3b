//! Sets the metrics that no actor maintains: the node's clock and disk space, and the results of `weft
//! verify`. It also hides the series of channels, feeds and instances that are no longer configured.

use std::path::{Path, PathBuf};

use weft_actors::metrics;
use weft_core::common::time::Micros;

use crate::admin::{CommandError, Compared};
use crate::alerts::samples::MetricSample;
use crate::config::Deployment;

/// The metrics that are measured at each scrape.
pub struct NodeMetrics {
    /// The node's data directory.
    data: PathBuf,
}

impl NodeMetrics {
    /// Call this at startup, because it records `now` as the node's start time.
    pub fn new(data: &Path, now: Micros) -> NodeMetrics {
        let version = [("version", env!("CARGO_PKG_VERSION"))];
        metrics::NODE_START.gauge(&version).set(seconds(now));
        NodeMetrics { data: data.to_owned() }
    }

    /// Measures the disk space, and the clock so that Prometheus can compare it with its own. Neither needs
    /// disk I/O.
    pub fn measure(&self, now: Micros) {
        metrics::NODE_CLOCK.gauge(&[]).set(seconds(now));
        match rustix::fs::statvfs(&self.data) {
            Ok(disk) => {
                metrics::NODE_DISK_FREE.gauge(&[]).set((disk.f_bavail * disk.f_frsize) as f64);
                metrics::NODE_DISK_SIZE.gauge(&[]).set((disk.f_blocks * disk.f_frsize) as f64);
            }
            Err(error) => {
                tracing::warn!(path = %self.data.display(), %error, "the free space on the disk of the data directory could not be measured");
            }
        }
    }
}

/// Publishes the results of `weft verify` as metrics.
///
/// # Errors
/// A result names a direction that the configuration does not have. Nothing is published then.
pub fn show_compared(deployment: &Deployment, found: &[Compared], now: Micros) -> Result<(), CommandError> {
    let is_known = |one: &&Compared| {
        deployment.directions().any(|(channel, direction)| {
            (&channel.name, &direction.from, &direction.to) == (&one.channel, &one.left, &one.right)
        })
    };
    if let Some(Compared { channel, left, right, .. }) = found.iter().find(|one| !is_known(one)) {
        return Err(CommandError::NotFound(format!(
            "this node has no channel {channel} from {left} to {right}. Run weft verify with the \
             configuration that the node is running"
        )));
    }
    for one in found {
        let of = [("channel", &*one.channel), ("source", &*one.left), ("target", &*one.right)];
        metrics::VERIFY_DIFFERENT.gauge(&of).set(one.different as f64);
        metrics::VERIFY_END.gauge(&of).set(seconds(now));
    }
    Ok(())
}

/// Returns the Prometheus text without the series of channels, feeds, applications and instances that are no
/// longer configured, because the recorder never drops a series. The result of a comparison becomes NaN instead,
/// because its alert looks back for a day.
pub fn without_removed(deployment: &Deployment, text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for line in text.lines() {
        if !is_removed(deployment, |name| label(line, name)) {
            shown.extend([line, "\n"]);
        } else if line.starts_with(metrics::VERIFY_DIFFERENT.name)
            && let Some((series, _)) = line.rsplit_once(' ')
        {
            shown.extend([series, " NaN\n"]);
        }
    }
    shown
}

/// Does the same as [`without_removed`] for the samples that alerts read.
pub fn samples_without_removed(deployment: &Deployment, mut samples: Vec<MetricSample>) -> Vec<MetricSample> {
    samples.retain_mut(|sample| {
        if !is_removed(deployment, |name| sample.labels.get(name).map(String::as_str)) {
            return true;
        }
        sample.value = f64::NAN;
        sample.metric == metrics::VERIFY_DIFFERENT.name
    });
    samples
}

/// Whether a series belongs to something that is no longer configured. `label` looks up the value of one of its labels.
fn is_removed<'a>(deployment: &Deployment, label: impl Fn(&'static str) -> Option<&'a str>) -> bool {
    label("channel").is_some_and(|name| !deployment.channels.contains_key(name))
        || label("feed").is_some_and(|name| !deployment.feeds.contains_key(name))
        || label("app").is_some_and(|name| !deployment.apps.contains_key(name))
        || label("database").is_some_and(|name| !deployment.instances.contains_key(name))
}

/// This simple parser suffices, because names in the configuration contain neither commas nor quotes.
fn label<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    let (_, labels) = line.split_once('{').filter(|_| !line.starts_with('#'))?;
    let value = labels.split(',').find_map(|label| label.strip_prefix(name)?.strip_prefix("=\""))?;
    value.split('"').next()
}

fn seconds(time: Micros) -> f64 {
    time.0 as f64 / 1e6
}

#[cfg(test)]
mod tests {
    use metrics_exporter_prometheus::PrometheusBuilder;

    use super::*;

    const DEPLOYMENT: &str = include_str!("../../tests/data/two-sites.toml");

    fn recorded(run: impl FnOnce()) -> String {
        let recorder = PrometheusBuilder::new().build_recorder();
        ::metrics::with_local_recorder(&recorder, run);
        recorder.handle().render()
    }

    #[test]
    fn a_scrape_brings_the_clock_and_the_room_on_the_disk() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        // The disk may hold nothing else.
        std::fs::write(directory.path().join("used"), [7; 4096]).expect("writable");
        let text = recorded(|| {
            NodeMetrics::new(directory.path(), Micros::from_secs(5)).measure(Micros::from_secs(7))
        });
        let value = |name: &str| {
            let line = text.lines().find(|line| line.starts_with(name)).expect(name);
            line.rsplit(' ').next().and_then(|value| value.parse::<f64>().ok()).expect("a number")
        };
        assert_eq!((value("weft_node_start_"), value("weft_node_clock_")), (5.0, 7.0));
        let (free, size) = (value("weft_node_disk_free_bytes"), value("weft_node_disk_size_bytes"));
        assert!(0.0 < free && free < size, "{text}");
    }

    #[test]
    fn what_verify_found_is_shown_for_channels_of_the_configuration_alone() {
        let deployment = Deployment::parse(Path::new("weft.toml"), DEPLOYMENT).expect("it is an example");
        let found = |channel: &str| Compared {
            channel: channel.to_owned(),
            left: "sh.main".to_owned(),
            right: "bj.main".to_owned(),
            different: 3,
        };
        let text = recorded(|| {
            show_compared(&deployment, &[found("orders")], Micros::from_secs(9)).expect("it is there");
            let refused =
                show_compared(&deployment, &[found("orders"), found("other")], Micros::from_secs(99));
            assert!(matches!(refused, Err(CommandError::NotFound(_))), "{refused:?}");
        });
        let of = "{channel=\"orders\",source=\"sh.main\",target=\"bj.main\"}";
        assert!(text.contains(&format!("weft_verify_different_keys{of} 3\n")), "{text}");
        assert!(text.contains(&format!("weft_verify_end_timestamp_seconds{of} 9\n")), "{text}");
        assert!(!text.contains("other"), "{text}");
    }

    /// If a channel with differences is removed, its alert must end.
    #[test]
    fn series_end_with_their_channel_feed_or_instance() {
        let deployment = Deployment::parse(Path::new("weft.toml"), DEPLOYMENT).expect("it is an example");
        let stay = "# TYPE a gauge\na 1\nb{channel=\"orders\",database=\"sh.main\"} 2\n";
        let differs = "weft_verify_different_keys{channel=\"old\",source=\"sh.main\",target=\"bj.main\"}";
        let gone =
            "c{channel=\"old\"} 1\nd{feed=\"old\",code=\"410\"} 1\ne{kind=\"x\",database=\"gz.main\"} 1\n";
        let shown = without_removed(&deployment, &format!("{stay}{gone}{differs} 3\n"));
        assert_eq!(shown, format!("{stay}{differs} NaN\n"));

        let sample = |(metric, channel): (&'static str, &str)| MetricSample {
            metric,
            labels: [("channel".to_owned(), channel.to_owned())].into(),
            value: 3.0,
        };
        let differs = metrics::VERIFY_DIFFERENT.name;
        let samples = [("b", "orders"), ("c", "old"), (differs, "old")].map(sample);
        let kept = samples_without_removed(&deployment, samples.into());
        let kept = Vec::from_iter(kept.iter().map(|one| (one.metric, one.value.is_nan())));
        assert_eq!(kept, [("b", false), (differs, true)]);
    }
}
