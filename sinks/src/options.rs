//! The settings of a sink, with their variables resolved and their files read.

use std::fmt;

use serde::Deserialize;

/// Where the messages of one feed go.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SinkOptions {
    /// Such as `kafkas://user@h1:9093,h2:9093` or `https://host/path`. It is never printed.
    pub url: String,
    /// Replaces the url's password. A webhook without a user in its url gets it as a bearer token.
    pub password: Option<String>,
    /// Certificates as PEM, which are trusted in addition to the public authorities and those of the system.
    pub ca: Option<Vec<u8>>,
    pub identity: Option<ClientIdentity>,
    /// The URL of an HTTP proxy. For Kafka, it applies only to the schema registry.
    pub proxy: Option<String>,
    /// A password may be sent to another machine without TLS.
    pub allow_plaintext: bool,
    /// RabbitMQ's exchange. If it is empty, the default exchange is used, where the routing key names a
    /// queue.
    pub exchange: String,
    /// This applies only to Kafka. Redis always delivers exactly once.
    pub exactly_once: bool,
    pub sasl: SaslMechanism,
    /// If it is set, Kafka topics that are missing are created.
    pub create_topics: Option<TopicLayout>,
    pub registry: Option<RegistryOptions>,
    /// More headers for a webhook's requests, by name and value.
    pub headers: Vec<(String, String)>,
    /// Signs a webhook's requests. It is base64, optionally after `whsec_`.
    pub signing_secret: Option<String>,
    pub cluster: String,
    pub feed: String,
}

/// A client certificate with its chain, and its private key. Both are PEM.
#[derive(Clone, PartialEq, Eq)]
pub struct ClientIdentity {
    pub cert: Vec<u8>,
    pub key: Vec<u8>,
}

/// How a user logs in to Kafka.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
pub enum SaslMechanism {
    #[default]
    #[serde(rename = "plain")]
    Plain,
    #[serde(rename = "scram-sha-256")]
    ScramSha256,
    #[serde(rename = "scram-sha-512")]
    ScramSha512,
}

/// The settings of a new Kafka topic. `None` means the broker's default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TopicLayout {
    pub partitions: Option<i32>,
    pub replication_factor: Option<i32>,
}

/// A schema registry with Confluent's API.
#[derive(Clone, PartialEq, Eq)]
pub struct RegistryOptions {
    pub url: String,
    /// As for a webhook, it is the password of the url's user, or else a bearer token.
    pub password: Option<String>,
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
