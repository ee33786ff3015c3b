//! The serde types of the `[alerts]` section, before validation.

use std::fmt;

use serde::Deserialize;

/// `Debug` is not derived, because the path of a webhook's URL is often its secret.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawAlerts {
    pub webhook: Option<String>,
    pub format: Option<AlertFormat>,
    pub secret: Option<String>,
    pub heartbeat: Option<String>,
    pub ca: Option<String>,
    pub proxy: Option<String>,
    pub email: Option<RawEmail>,
}

/// The request format that a webhook expects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AlertFormat {
    Alertmanager,
    Slack,
    Dingtalk,
    Wecom,
    Feishu,
}

impl fmt::Debug for RawAlerts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RawAlerts").finish_non_exhaustive()
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawEmail {
    pub relay: String,
    pub from: String,
    pub to: Vec<String>,
    pub user: Option<String>,
    pub password: Option<String>,
}
