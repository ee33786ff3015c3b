//! Brokers for tests. Debian's Redis and RabbitMQ run as child processes on free loopback ports, and die with
//! the test however it ends. librdkafka's mock cluster runs inside the test's process.
//!
//! Starting, killing and restarting block until they are done. Any failure panics with a description of what
//! was observed.

mod child;
#[cfg(feature = "kafka")]
mod kafka;
mod port;
mod rabbitmq;
mod redis;

#[cfg(feature = "kafka")]
pub use kafka::{KafkaRecord, MockKafka};
pub use port::FreePort;
pub use rabbitmq::{QueuedMessage, RabbitMqServer};
pub use redis::RedisServer;
