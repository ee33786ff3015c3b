//! The serde types of a `[sinks.NAME]` section, before validation.

use std::collections::BTreeMap;
use std::fmt;

use serde::Deserialize;
use weft_core::outputs::feed::format::FeedFormat;
use weft_sinks::SaslMechanism;

use crate::config::units::Count;

/// `Debug` is not derived, because the URL may contain a password.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawSink {
    pub url: String,
    pub password_file: Option<String>,
    pub ca: Option<String>,
    pub cert: Option<String>,
    pub key: Option<String>,
    #[serde(default)]
    pub allow_plaintext: bool,
    pub proxy: Option<String>,
    #[serde(default)]
    pub format: FeedFormat,
    pub exchange: Option<String>,
    pub topic: Option<String>,
    pub statements_topic: Option<String>,
    pub transactions_topic: Option<String>,
    pub exactly_once: Option<bool>,
    pub schema: Option<bool>,
    pub sasl: Option<SaslMechanism>,
    pub create_topics: Option<RawTopicLayout>,
    pub schema_registry: Option<RawSchemaRegistry>,
    #[serde(default)]
    pub headers: BTreeMap<String, String>,
    pub secret_file: Option<String>,
}

impl fmt::Debug for RawSink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RawSink").finish_non_exhaustive()
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawTopicLayout {
    pub partitions: Option<Count>,
    pub replication_factor: Option<Count>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawSchemaRegistry {
    pub url: String,
    pub password_file: Option<String>,
}
