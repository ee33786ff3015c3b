//! Validates the section `[gateway]`, which has the settings of the sync gateway's listener on every node.

use std::path::Path;

use super::address::Address;
use super::error::ConfigProblem;
use super::raw::gateway::RawGateway;
use super::security::{AdminTlsFiles, path_template, resolve};
use super::template::Template;
use super::units::{Count, within};

/// The section before its variables are resolved.
#[derive(Debug, Clone)]
pub(super) struct GatewayOptions {
    connections: usize,
    /// The certificate and its key.
    tls: Option<[Template; 2]>,
}

/// Where and how one node listens for the clients of applications.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GatewayListener {
    /// The configuration key of the address.
    pub key: String,
    pub address: Address,
    pub tls: Option<AdminTlsFiles>,
    /// The most open connections of all applications together.
    pub connections: usize,
}

impl GatewayOptions {
    pub(super) fn check(raw: &RawGateway) -> Result<GatewayOptions, ConfigProblem> {
        let connections =
            within("gateway.connections", raw.connections, Count(50_000), Count(1), Count(1_000_000))?;
        let tls = match &raw.tls {
            Some(tls) => Some([
                path_template("gateway.tls.cert", &tls.cert)?,
                path_template("gateway.tls.key", &tls.key)?,
            ]),
            None => None,
        };
        Ok(GatewayOptions { connections: connections.0.unsigned_abs() as usize, tls })
    }

    /// Relative paths begin at the directory of the configuration `file`.
    pub(super) fn listener(
        &self,
        file: &Path,
        key: String,
        address: Address,
    ) -> Result<GatewayListener, ConfigProblem> {
        let tls = match &self.tls {
            Some([cert, key]) => {
                Some(AdminTlsFiles { cert: resolve(cert, file)?, key: resolve(key, file)?, ca: None })
            }
            None => None,
        };
        Ok(GatewayListener { key, address, tls, connections: self.connections })
    }
}
