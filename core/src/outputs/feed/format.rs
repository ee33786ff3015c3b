//! The formats in which a feed's changes can be encoded.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FeedFormat {
    #[default]
    Debezium,
    /// Each row also names the types of the values that JSON has no form for.
    #[serde(rename = "debezium-typed")]
    DebeziumTyped,
    /// Canal's flat messages.
    Canal,
    Maxwell,
    /// Debezium's envelope in Avro's binary encoding. It is not made of lines, so only a sink can use it.
    Avro,
}

impl FeedFormat {
    pub fn is_default(&self) -> bool {
        *self == FeedFormat::Debezium
    }

    /// Whether a delete is followed by a tombstone in Kafka. The consumers of Canal and Maxwell do not expect any.
    pub fn has_tombstones(self) -> bool {
        !matches!(self, FeedFormat::Canal | FeedFormat::Maxwell)
    }
}
