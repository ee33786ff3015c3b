//! The shape of `[sites.SITE.instances.NAME.global]`.

use serde::Deserialize;

use crate::config::units::{Count, Span};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawGlobal {
    pub members: Vec<String>,
    pub tables: Vec<String>,
    pub server_id: Count,
    pub barrier_interval: Option<Span>,
    #[serde(default)]
    pub route: Vec<RawRoute>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawRoute {
    pub tables: Vec<String>,
    pub to: Option<String>,
    pub only_from: Option<String>,
}
