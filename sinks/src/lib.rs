//! The clients with which Weft sends a feed to Kafka, RabbitMQ, Redis or a webhook.
//!
//! A [`Publisher`] takes a batch of messages, and reports either that the broker has it or why not. The
//! caller decides what the messages contain, when they are sent, and where their position is stored.
//!
//! | Module | Purpose |
//! |---|---|
//! | `options` | The settings of a sink. |
//! | `url` | Parses a sink's URL. |
//! | `error` | Builds error messages without passwords. |
//! | `tls` | Trusted authorities and client certificates. |
//! | `proxy` | Tunnels through an HTTP proxy. |
//! | `socket` | Opens TCP and TLS connections for all sinks. |
//! | `http` | The HTTP client, which the webhooks of alerts and conflict rules also use. |
//! | `kafka/` | An idempotent producer, with transactions for exactly-once delivery, and the schema registry. |
//! | `rabbitmq/` | Persistent messages with publisher confirms. |
//! | `webhook` | One POST request for each batch. |
//! | `redis/` | One script for each batch, which appends to streams and stores the progress. |
//! | `brokers/` | RabbitMQ, NATS and Amazon SQS as the link between sites. |
//! | `testing/` | Brokers for tests, behind the feature of that name. |

pub mod brokers;
mod error;
mod http;
#[cfg(feature = "kafka")]
mod kafka;
mod options;
mod proxy;
mod rabbitmq;
mod redis;
mod socket;
#[cfg(feature = "testing")]
pub mod testing;
mod tls;
mod url;
mod webhook;

use std::time::Duration;

pub use weft_actors::ports::sink::Publisher;
pub use weft_core::outputs::feed::outbox::QueueMessage as Message;

pub use error::SinkError;
pub use http::{http_client, webhook_client};
pub use options::{ClientIdentity, RegistryOptions, SaslMechanism, SinkOptions, TopicLayout};
pub use proxy::check_proxy_url;
pub use url::SinkKind;
use url::SinkUrl;

/// How long [`connect`] and its publishers wait for a broker that does not answer.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// Connects to the sink. A webhook gets no request before its first batch.
///
/// `epoch` increases with each owner of the feed, and is stored with the progress for information only.
/// Epochs restart when a site has lost its disks, so a sink that enforced them would refuse the feed for
/// ever. Instead, the last publisher to call [`recover`](Publisher::recover) owns the sink. A late
/// predecessor may therefore cause [`SinkError::Fenced`] for the rightful owner, which then reconnects
/// without losing or duplicating messages.
///
/// # Errors
/// [`SinkError::Unreachable`] or [`SinkError::Stopped`].
pub async fn connect(options: &SinkOptions, epoch: u64) -> Result<Box<dyn Publisher>, SinkError> {
    connect_with_timeout(options, epoch, TIMEOUT).await
}

/// Like [`connect`], with `timeout` in place of [`TIMEOUT`].
///
/// # Errors
/// See [`connect`].
pub async fn connect_with_timeout(
    options: &SinkOptions,
    epoch: u64,
    timeout: Duration,
) -> Result<Box<dyn Publisher>, SinkError> {
    let mut url =
        SinkUrl::parse(&options.url).map_err(|why| SinkError::Stopped(format!("the sink's url {why}")))?;
    url.password = options.password.clone().or(url.password);
    error::Broker::at(&url).require_safe_password(&url, options)?;
    Ok(match url.kind {
        #[cfg(feature = "kafka")]
        SinkKind::Kafka => Box::new(kafka::KafkaPublisher::connect(url, options, epoch, timeout).await?),
        #[cfg(not(feature = "kafka"))]
        SinkKind::Kafka => unreachable!("a build without Kafka refuses its urls"),
        SinkKind::RabbitMq => Box::new(rabbitmq::RabbitMqPublisher::connect(&url, options, timeout).await?),
        SinkKind::Webhook => Box::new(webhook::WebhookPublisher::new(&url, options, timeout)?),
        SinkKind::Redis => Box::new(redis::RedisPublisher::connect(&url, options, epoch, timeout).await?),
    })
}

/// Returns the timeout for a request of this size, which shows no progress until it completes. It adds a
/// second for each MiB, so that a large batch can pass over a slow network.
fn timeout_for(timeout: Duration, bytes: usize) -> Duration {
    timeout + Duration::from_secs((bytes >> 20) as u64)
}
