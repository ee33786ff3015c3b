//! Exports the lost packets and the round-trip time of a connection through a broker.

use std::time::Duration;

use ::metrics::Gauge;
use quinn::Connection;
use tokio::time::timeout;

use crate::metrics;

const MEASURE_EVERY: Duration = Duration::from_secs(1);

/// Updates the metrics until the connection closes.
pub(super) async fn export_until_closed(broker: &str, connection: &Connection, round_trip: Option<Gauge>) {
    let (lost, mut counted) = (metrics::BROKER_LOST.counter(&[("broker", broker)]), 0);
    loop {
        let path = connection.stats().path;
        lost.increment(path.lost_packets.saturating_sub(counted));
        counted = path.lost_packets;
        if let Some(round_trip) = &round_trip {
            round_trip.set(path.rtt.as_secs_f64());
        }
        if let Ok(cause) = timeout(MEASURE_EVERY, connection.closed()).await {
            tracing::debug!(broker, %cause, "a connection through the broker ended");
            break;
        }
    }
    if let Some(round_trip) = round_trip {
        round_trip.set(f64::NAN);
    }
}
