//! The serde types of the sections `[gateway]` and `[apps.NAME]`.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::config::units::{ByteSize, Count};

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawGateway {
    pub connections: Option<Count>,
    pub tls: Option<RawGatewayTls>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawGatewayTls {
    pub cert: String,
    pub key: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawApp {
    pub instances: Vec<String>,
    #[serde(default)]
    pub origins: Vec<String>,
    pub tokens: Option<RawAppTokens>,
    pub account: Option<RawAppAccount>,
    #[serde(default)]
    pub limits: RawAppLimits,
    #[serde(default)]
    pub tables: BTreeMap<String, RawAppTable>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawAppTokens {
    pub jwks: String,
    pub audience: String,
    pub issuer: Option<String>,
    pub ca: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawAppAccount {
    pub user: String,
    pub password_file: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawAppLimits {
    pub window: Option<ByteSize>,
    pub sessions: Option<Count>,
    pub subscriptions: Option<Count>,
    pub subscriptions_per_user: Option<Count>,
    pub writes_per_user: Option<Count>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawAppTable {
    pub columns: Vec<String>,
    pub read: String,
    pub write: Option<String>,
    pub write_columns: Option<Vec<String>>,
    pub index: Option<Vec<String>>,
    pub document: Option<String>,
}
