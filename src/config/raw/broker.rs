//! The serde type of a `[brokers.NAME]` section, before validation.

use std::fmt;

use serde::Deserialize;

use crate::config::units::Span;

/// `Debug` is not derived, because the URL may contain a password.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawBroker {
    pub url: String,
    pub sites: Vec<String>,
    pub password_file: Option<String>,
    pub ca: Option<String>,
    pub cert: Option<String>,
    pub key: Option<String>,
    pub allow_plaintext: Option<bool>,
    pub credentials_file: Option<String>,
    pub region: Option<String>,
    pub prefix: Option<String>,
    pub delay_max: Option<Span>,
}

impl fmt::Debug for RawBroker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RawBroker").finish_non_exhaustive()
    }
}
