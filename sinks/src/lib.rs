//! Puts the messages of a feed into a broker. What the messages say, when they are sent and where their position is
//! kept is the caller's: a [`Publisher`] takes a batch, and says that the broker has it, or why not.
//!
//! | file | what |
//! |---|---|
//! | `url` | a sink's url, taken apart |
//! | `error` | error messages, without passwords |
//! | `socket` | TCP and TLS, the same for every sink |
//! | `http` | the HTTP client, which the webhooks of alerts and conflict rules use too |
//! | `kafka/` | an idempotent producer; exactly once by transactions |
//! | `rabbitmq/` | persistent messages, each confirmed |
//! | `webhook` | a POST a batch |
//! | `redis` | a script a batch, which adds to streams and moves the progress |
//! | `testing/` | brokers for tests, with the feature of that name |

mod error;
mod http;
#[cfg(feature = "kafka")]
mod kafka;
mod rabbitmq;
mod redis;
mod socket;
#[cfg(feature = "testing")]
pub mod testing;
mod url;
mod webhook;

use std::fmt;
use std::time::Duration;

pub use weft_actors::ports::sink::Publisher;
pub use weft_core::feed::outbox::QueueMessage as Message;

pub use error::SinkError;
pub use http::{http_client, webhook_client};
pub use url::SinkKind;
use url::SinkUrl;

/// How long [`connect`] and its publishers wait for a broker that does not answer.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// Where the messages of one feed go.
#[derive(Clone, PartialEq, Eq)]
pub struct SinkOptions {
    /// `kafka://[user:password@]h1:9092,h2:9092`, `amqp(s)://…`, `http(s)://…` or `redis(s)://…`, its variables
    /// resolved. Never shown.
    pub url: String,
    /// Replaces the url's password. A webhook without a user in its url gets it as a bearer token.
    pub password: Option<String>,
    /// PEM of an authority, trusted beside the public ones (`amqps`, `https`, `rediss`).
    pub ca: Option<Vec<u8>>,
    /// RabbitMQ only. Empty: the default exchange, where the routing key names a queue.
    pub exchange: String,
    /// Kafka only; Redis always is.
    pub exactly_once: bool,
    pub cluster: String,
    pub feed: String,
}

impl fmt::Debug for SinkOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SinkOptions")
            .field("exchange", &self.exchange)
            .field("exactly_once", &self.exactly_once)
            .field("cluster", &self.cluster)
            .field("feed", &self.feed)
            .finish_non_exhaustive()
    }
}

/// Connects to the sink. A webhook is not asked anything before its first batch.
///
/// `epoch` rises with each owner of the feed, and is stored beside the progress for whoever looks. It decides
/// nothing: epochs begin again when a site has lost its disks, and a sink that remembered a higher one would refuse
/// the feed for ever. The last to [`recover`](Publisher::recover) owns the sink. So the rightful owner may be
/// [`SinkError::Fenced`] by a late predecessor, and then connects again; nothing is lost or doubled by that.
///
/// # Errors
/// [`SinkError::Unreachable`] or [`SinkError::Stopped`].
pub async fn connect(options: &SinkOptions, epoch: u64) -> Result<Box<dyn Publisher>, SinkError> {
    connect_with_timeout(options, epoch, TIMEOUT).await
}

/// [`connect`], with `timeout` in the place of [`TIMEOUT`].
///
/// # Errors
/// The same.
pub async fn connect_with_timeout(
    options: &SinkOptions,
    epoch: u64,
    timeout: Duration,
) -> Result<Box<dyn Publisher>, SinkError> {
    let mut url =
        SinkUrl::parse(&options.url).map_err(|why| SinkError::Stopped(format!("the sink's url {why}")))?;
    url.password = options.password.clone().or(url.password);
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

/// The time for a request of so many bytes, which shows no progress until it is through: a second more for each MiB,
/// or a large batch would never pass a slow line.
fn timeout_for(timeout: Duration, bytes: usize) -> Duration {
    timeout + Duration::from_secs((bytes >> 20) as u64)
}
