//! Brokers for tests. Debian's Redis and RabbitMQ run as child processes on free loopback ports, and die with
//! the test however it ends. librdkafka's mock cluster runs inside the test's process.
//!
//! Starting, killing and restarting block until they are done. Any failure panics with a description of what
//! was observed.

mod child;
mod http;
#[cfg(feature = "kafka")]
mod kafka;
#[cfg(feature = "kafka")]
mod kafka_gate;
mod port;
mod rabbitmq;
mod redis;
mod registry;
#[cfg(feature = "kafka")]
mod sasl;

pub use http::{HttpRequest, serve_http};
#[cfg(feature = "kafka")]
pub use kafka::{KafkaRecord, MockKafka};
#[cfg(feature = "kafka")]
pub use kafka_gate::{CreatedTopic, GateOptions, KafkaGate};
pub use port::FreePort;
pub use rabbitmq::{QueuedMessage, RabbitMqServer};
pub use redis::RedisServer;
pub use registry::{MockRegistry, RegistryContents};
