//! The serde types that mirror the TOML file. They check only key names and value types, and the other
//! modules of `config` validate the values.

pub mod alerts;
pub mod broker;
pub mod gateway;
pub mod global;
pub mod home;
mod reader;
pub(super) mod retired;
pub mod sink;
pub mod verify;

use std::collections::BTreeMap;
use std::fmt;

use serde::Deserialize;
use serde::de::value::MapAccessDeserializer;
use serde::de::{self, Deserializer, MapAccess, Visitor};
use weft_core::capture::ddl::DdlPolicy;
use weft_core::transport::delivery::Consistency;

use super::error::ConfigProblem;
use super::line_numbers::syntax_error;
use super::role::Role;
use super::units::{ByteSize, Count, Percent, Span};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawDeployment {
    pub cluster: String,
    pub token_file: Option<String>,
    pub tls: Option<RawPeerTls>,
    #[serde(default)]
    pub admin: RawAdmin,
    pub alerts: Option<alerts::RawAlerts>,
    pub tracing: Option<RawTracing>,
    #[serde(default)]
    pub sites: BTreeMap<String, RawSite>,
    #[serde(default)]
    pub brokers: BTreeMap<String, broker::RawBroker>,
    #[serde(default)]
    pub channels: BTreeMap<String, RawChannel>,
    #[serde(default)]
    pub homes: BTreeMap<String, home::RawHome>,
    #[serde(default)]
    pub feeds: BTreeMap<String, RawFeed>,
    #[serde(default)]
    pub sinks: BTreeMap<String, sink::RawSink>,
    #[serde(default)]
    pub gateway: gateway::RawGateway,
    #[serde(default)]
    pub apps: BTreeMap<String, gateway::RawApp>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawPeerTls {
    pub ca: String,
    pub cert: String,
    pub key: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawAdmin {
    pub bind_without_credentials: Option<RawBind>,
    pub tls: Option<RawAdminTls>,
    pub tokens: Option<Vec<RawToken>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RawBind {
    Loopback,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawAdminTls {
    pub cert: String,
    pub key: String,
    pub ca: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawToken {
    pub name: String,
    pub role: Role,
    pub hash: Option<String>,
    pub feeds: Option<Vec<String>>,
}

/// `Debug` is not derived, because the URL and the headers may contain secrets.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawTracing {
    pub url: String,
    pub one_in: Option<Count>,
    pub service: Option<String>,
    #[serde(default)]
    pub headers: BTreeMap<String, String>,
    pub token_file: Option<String>,
    pub ca: Option<String>,
}

impl fmt::Debug for RawTracing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RawTracing").finish_non_exhaustive()
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawSite {
    pub zone: Option<String>,
    #[serde(default)]
    pub instances: BTreeMap<String, RawInstance>,
    #[serde(default)]
    pub nodes: BTreeMap<String, RawNode>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawInstance {
    pub url: Option<String>,
    pub urls: Option<Vec<String>>,
    pub password_file: Option<String>,
    pub apply: Option<RawApply>,
    pub tls: Option<RawInstanceTls>,
    pub buffer: Option<ByteSize>,
    pub segment: Option<ByteSize>,
    pub conflict_window: Option<Span>,
    pub heartbeat: Option<RawHeartbeat>,
    pub binlog: Option<RawBinlog>,
    pub global: Option<global::RawGlobal>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawBinlog {
    pub keep: Option<ByteSize>,
    pub listen: Option<RawListen>,
    #[serde(default)]
    pub accounts: Vec<RawBinlogAccount>,
    pub tls: Option<RawBinlogTls>,
    #[serde(default)]
    pub allow_plaintext: bool,
}

#[derive(Debug)]
pub enum RawListen {
    Port(u16),
    Address(String),
}

impl<'de> Deserialize<'de> for RawListen {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<RawListen, D::Error> {
        struct ListenVisitor;
        impl Visitor<'_> for ListenVisitor {
            type Value = RawListen;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a port such as 7306, or host:port in quotes")
            }

            fn visit_i64<E: de::Error>(self, port: i64) -> Result<RawListen, E> {
                let invalid = |_| E::invalid_value(de::Unexpected::Signed(port), &self);
                u16::try_from(port).map(RawListen::Port).map_err(invalid)
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<RawListen, E> {
                Ok(RawListen::Address(text.to_owned()))
            }
        }
        deserializer.deserialize_any(ListenVisitor)
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawBinlogAccount {
    pub user: String,
    pub password_file: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawBinlogTls {
    pub cert: String,
    pub key: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawApply {
    pub user: String,
    pub password_file: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawInstanceTls {
    pub mode: RawTlsMode,
    pub ca: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RawTlsMode {
    Off,
    Required,
    VerifyCa,
    VerifyIdentity,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawNode {
    pub peer: String,
    pub advertise: Option<String>,
    pub admin: Option<String>,
    pub gateway: Option<String>,
    pub data: Option<String>,
    pub zone: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawChannel {
    pub between: Option<Vec<String>>,
    pub from: Option<String>,
    pub to: Option<String>,
    pub tables: Vec<String>,
    pub start: Option<RawStart>,
    pub consistency: Option<Consistency>,
    pub conflict: Option<RawConflict>,
    pub column: Option<String>,
    pub site_priority: Option<Vec<String>>,
    pub webhook: Option<RawWebhook>,
    pub sums: Option<Vec<String>>,
    pub decides: Option<String>,
    pub alert_losses: Option<Vec<String>>,
    pub accept: Option<Vec<String>>,
    pub shards: Option<Count>,
    pub in_flight: Option<ByteSize>,
    pub batch_rows_max: Option<Count>,
    pub fence_timeout: Option<Span>,
    pub limit: Option<RawLimit>,
    pub replica_lag_max: Option<Span>,
    pub ddl: Option<DdlPolicy>,
    pub ddl_rows_max: Option<Count>,
    pub stored_objects: Option<bool>,
    pub migration_tables: Option<Vec<String>>,
    pub fuse: Option<RawFuse>,
    pub delay: Option<Span>,
    pub verify: Option<verify::RawVerify>,
    pub transform: Option<Vec<RawTransform>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RawConflict {
    LastWriteWins,
    Column,
    SitePriority,
    Webhook,
    Merge,
    Home,
    None,
}

/// `Debug` is not derived, because the URL may contain a password.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawWebhook {
    pub url: String,
    pub ca: Option<String>,
    pub timeout: Option<Span>,
    pub retries: Option<Count>,
    pub concurrency: Option<Count>,
    pub fallback: Option<RawFallback>,
}

/// Both limits are per second.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawLimit {
    pub rows: Option<Count>,
    pub bytes: Option<ByteSize>,
}

impl fmt::Debug for RawWebhook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RawWebhook").finish_non_exhaustive()
    }
}

/// The rule that applies if a webhook does not decide.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RawFallback {
    LastWriteWins,
    Column,
    SitePriority,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawFuse {
    pub share: Option<Percent>,
    pub rows: Option<Count>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawTransform {
    pub table: String,
    pub rename_table: Option<String>,
    #[serde(default)]
    pub rename_columns: BTreeMap<String, String>,
    #[serde(rename = "where")]
    pub condition: Option<String>,
    #[serde(default)]
    pub mask: BTreeMap<String, String>,
    pub reviewed_at: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawFeed {
    pub from: String,
    pub tables: Vec<String>,
    pub to: Option<String>,
    pub start: Option<RawFeedStart>,
    pub transform: Option<Vec<RawTransform>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RawFeedStart {
    Now,
    Copy,
}

/// How often the heartbeat row is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RawHeartbeat {
    Off,
    Every(Span),
}

impl<'de> Deserialize<'de> for RawHeartbeat {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<RawHeartbeat, D::Error> {
        struct Heartbeat;
        impl Visitor<'_> for Heartbeat {
            type Value = RawHeartbeat;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("\"off\" or a time in quotes, such as \"1s\"")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<RawHeartbeat, E> {
                match text {
                    "off" => Ok(RawHeartbeat::Off),
                    _ => text
                        .parse()
                        .map(RawHeartbeat::Every)
                        .map_err(|_| E::invalid_value(de::Unexpected::Str(text), &self)),
                }
            }
        }
        deserializer.deserialize_str(Heartbeat)
    }
}

/// Where a channel begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RawStart {
    Now,
    Copy,
    /// By full instance name: `gtid:…` or `file:binlog.000007:1234`.
    Positions(BTreeMap<String, String>),
}

impl<'de> Deserialize<'de> for RawStart {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<RawStart, D::Error> {
        struct Start;
        impl<'de> Visitor<'de> for Start {
            type Value = RawStart;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("\"now\", \"copy\" or a table of positions by instance")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<RawStart, E> {
                match text {
                    "now" => Ok(RawStart::Now),
                    "copy" => Ok(RawStart::Copy),
                    _ => Err(E::invalid_value(de::Unexpected::Str(text), &self)),
                }
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<RawStart, A::Error> {
                Deserialize::deserialize(MapAccessDeserializer::new(map)).map(RawStart::Positions)
            }
        }
        deserializer.deserialize_any(Start)
    }
}

impl RawDeployment {
    /// Reads the text of a configuration file.
    ///
    /// # Errors
    /// Text that is not TOML, unknown keys, wrong types. Never quotes a line of the file: there may
    /// be a password in it.
    pub fn parse(text: &str) -> Result<RawDeployment, ConfigProblem> {
        let syntax = |error: toml::de::Error| {
            let (line, cause) = syntax_error(text, &error);
            ConfigProblem::Syntax { line, cause }
        };
        let mut document = toml::de::DeTable::parse(text).map_err(syntax)?.into_inner();
        retired::remove(&mut document);
        reader::read(document)
    }
}
