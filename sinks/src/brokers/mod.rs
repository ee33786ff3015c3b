//! The drivers of the message brokers that carry the traffic between sites. Each implements the port
//! [`Broker`](weft_actors::ports::broker::Broker). Their errors name the configuration key to change.
//!
//! | Module | Purpose |
//! |---|---|
//! | `credentials` | The keys for SQS, from a file or the environment. |
//! | `target` | Parses a broker's URL, and holds the settings that all drivers share. |
//! | `rabbitmq` | A queue for each node, behind the default exchange. |
//! | `nats` | A subject for each node, without JetStream. |
//! | `sqs/` | A standard queue of Amazon SQS for each node. |

mod credentials;
mod nats;
mod rabbitmq;
mod sqs;
mod target;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use weft_actors::ports::broker::{Broker as BrokerPort, BrokerError, BrokerSession};

pub use credentials::{AwsCredentials, AwsKeys};
use target::BrokerTarget;
pub use target::{BrokerKind, BrokerOptions};

/// A broker drops a message that nobody has received within this time.
const MESSAGE_LIFETIME: Duration = Duration::from_secs(60);
/// The timeout for logging in and preparing a queue.
const CONNECT_MAX: Duration = Duration::from_secs(10);

/// A broker as one node uses it.
pub struct BrokerDriver(Arc<BrokerTarget>);

impl BrokerDriver {
    /// Checks the settings without connecting.
    ///
    /// # Errors
    /// The URL is not valid, or a password would cross the network in plain text.
    pub fn new(options: BrokerOptions, node: &str) -> Result<BrokerDriver, BrokerError> {
        BrokerTarget::new(options, node).map(|target| BrokerDriver(Arc::new(target)))
    }

    /// Logs in and creates the node's queue if it is missing. It takes no message away from a running node.
    ///
    /// # Errors
    /// The broker cannot be reached, or refuses.
    pub async fn check(&self) -> Result<(), BrokerError> {
        let target = &self.0;
        let checking = async {
            match target.kind {
                BrokerKind::RabbitMq => rabbitmq::check(target).await,
                BrokerKind::Nats => nats::connect(target.clone()).await.map(drop),
                BrokerKind::Sqs => sqs::connect(target.clone()).await.map(drop),
            }
        };
        target.within(CONNECT_MAX, checking).await
    }
}

impl BrokerPort for BrokerDriver {
    fn connect(&self) -> BoxFuture<'_, Result<Box<dyn BrokerSession>, BrokerError>> {
        let target = self.0.clone();
        Box::pin(self.0.within(CONNECT_MAX, async move {
            match target.kind {
                BrokerKind::RabbitMq => rabbitmq::connect(target).await,
                BrokerKind::Nats => nats::connect(target).await,
                BrokerKind::Sqs => sqs::connect(target).await,
            }
        }))
    }
}
