//! The roles that determine what a caller of the HTTP API may do.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A caller's role. The roles are `reader`, `viewer`, `operator` and `admin`, and each includes the privileges of the
/// ones before it.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    clap::ValueEnum,
    utoipa::ToSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// Can read the feeds that the token names and home maps, and wait for changes.
    Reader,
    /// Can view the state of the deployment, but cannot change anything.
    Viewer,
    /// Can also control replication: pause, resume, skip changes and drain nodes.
    Operator,
    /// Can do everything, including changing the configuration.
    Admin,
}

impl Role {
    pub const fn as_str(self) -> &'static str {
        match self {
            Role::Reader => "reader",
            Role::Viewer => "viewer",
            Role::Operator => "operator",
            Role::Admin => "admin",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
