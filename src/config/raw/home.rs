//! The serde types of a `[homes.NAME]` section, before validation.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::config::units::{Count, Span};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawHome {
    pub channel: String,
    pub tables: BTreeMap<String, String>,
    pub by: RawBucketRule,
    pub buckets: Option<Count>,
    pub bounds: Option<Vec<Count>>,
    pub values: Option<Vec<String>>,
    pub initial: BTreeMap<String, String>,
    pub drain: Option<Span>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RawBucketRule {
    Modulo,
    Crc32,
    Range,
    Value,
}
