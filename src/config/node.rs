//! Validates a `[sites.SITE.nodes.ID]` section: the addresses, data directory and zone of one `weft node`
//! process.

use std::path::{Path, PathBuf};

use super::address::Address;
use super::error::{ConfigError, ConfigProblem};
use super::raw::RawNode;
use super::template::{Template, process_environment};

/// A validated node.
#[derive(Debug, Clone)]
pub struct Node {
    pub id: String,
    pub site: String,
    /// The address on which the node listens for other nodes. Every node needs it, so its variables are
    /// resolved at once.
    pub peer: Address,
    /// The address to which other nodes connect, if it differs from `peer`.
    advertise: Option<Address>,
    /// The node's failure domain, such as a rack or a power feed. Empty if it shares none with other nodes.
    pub zone: String,
    /// Whether the HTTP API requires credentials.
    guarded: bool,
    file: PathBuf,
    /// `admin` and `data` are optional, because only the node itself needs them.
    admin: Option<Template>,
    data: Option<Template>,
    /// `None` if the node does not serve the clients of applications.
    gateway: Option<Template>,
}

/// Settings from the rest of the file that apply to every node.
pub(super) struct NodeDefaults<'a> {
    /// The zone of a node that does not set its own.
    pub zone_of_site: Option<&'a str>,
    /// Whether nodes authenticate each other.
    pub secured: bool,
    /// Whether the HTTP API requires credentials.
    pub guarded: bool,
}

impl Node {
    pub(super) fn check(
        file: &Path,
        site: &str,
        id: &str,
        raw: &RawNode,
        NodeDefaults { zone_of_site, secured, guarded }: NodeDefaults<'_>,
    ) -> Result<Node, ConfigProblem> {
        let key = |name: &str| format!("sites.{site}.nodes.{id}.{name}");
        let (peer, advertise) = peer_addresses(&key, raw, secured)?;
        let template = |name: &str, text: &Option<String>| {
            text.as_ref().map(|text| Template::parse(&key(name), text)).transpose()
        };
        let node = Node {
            id: id.to_owned(),
            site: site.to_owned(),
            peer,
            advertise,
            zone: raw.zone.as_deref().or(zone_of_site).unwrap_or_default().to_owned(),
            guarded,
            file: file.to_owned(),
            admin: template("admin", &raw.admin)?,
            data: template("data", &raw.data)?,
            gateway: template("gateway", &raw.gateway)?,
        };
        if let Some(text) = node.gateway.as_ref().and_then(Template::literal) {
            node.checked_gateway(text)?;
        }
        if let Some(text) = node.admin.as_ref().and_then(Template::literal) {
            checked_admin(&key("admin"), text, guarded)?;
        }
        if node.data.as_ref().and_then(Template::literal) == Some("") {
            return Err(ConfigProblem::Malformed {
                key: key("data"),
                cause: "it is empty".to_owned(),
                allowed: "the path of a directory".to_owned(),
            });
        }
        Ok(node)
    }

    /// Returns the address to which other nodes connect.
    pub fn advertised_address(&self) -> &Address {
        self.advertise.as_ref().unwrap_or(&self.peer)
    }

    /// Returns the configuration key that sets [`Node::advertised_address`].
    pub(super) fn advertised_address_key(&self) -> String {
        let name = if self.advertise.is_some() { "advertise" } else { "peer" };
        format!("sites.{}.nodes.{}.{name}", self.site, self.id)
    }

    /// Returns the node's host, which shows whether two nodes share a machine. `None` if the node advertises
    /// a loopback address, which is the local end of a tunnel.
    pub(super) fn machine(&self) -> Option<&str> {
        let address = self.advertised_address();
        match (address.is_loopback(), &self.advertise) {
            (true, Some(_)) => None,
            (true, None) => Some("localhost"),
            (false, _) => Some(&address.host),
        }
    }

    /// Key of the peer address, for errors of those who bind it.
    pub fn peer_key(&self) -> String {
        format!("sites.{}.nodes.{}.peer", self.site, self.id)
    }

    /// Key of the admin address.
    pub fn admin_key(&self) -> String {
        format!("sites.{}.nodes.{}.admin", self.site, self.id)
    }

    /// Key of the data directory.
    pub fn data_key(&self) -> String {
        format!("sites.{}.nodes.{}.data", self.site, self.id)
    }

    /// Returns the address of the node's HTTP API.
    ///
    /// # Errors
    /// The key is missing, or a variable is not set or holds an address that is not allowed.
    pub fn admin(&self) -> Result<Address, ConfigError> {
        let key = self.admin_key();
        resolved(self.admin.as_ref(), &key)
            .and_then(|text| checked_admin(&key, &text, self.guarded))
            .map_err(|problem| self.error(problem))
    }

    /// Key of the sync gateway's address.
    pub(super) fn gateway_key(&self) -> String {
        format!("sites.{}.nodes.{}.gateway", self.site, self.id)
    }

    pub fn has_gateway(&self) -> bool {
        self.gateway.is_some()
    }

    /// Returns the address of the node's sync gateway, or `None` if it has none.
    pub(super) fn gateway(&self) -> Result<Option<Address>, ConfigError> {
        let address = |template: &Template| self.checked_gateway(&template.resolve(&process_environment)?);
        self.gateway.as_ref().map(address).transpose().map_err(|problem| self.error(problem))
    }

    /// The gateway faces the internet, so it never shares a port with the node's other addresses.
    fn checked_gateway(&self, text: &str) -> Result<Address, ConfigProblem> {
        let address = Address::parse(&self.gateway_key(), text)?;
        let own = [(self.peer_key(), Some(self.peer.clone())), (self.admin_key(), self.admin().ok())];
        match own.into_iter().find(|(_, other)| other.as_ref().is_some_and(|other| other.overlaps(&address)))
        {
            Some((other, _)) => Err(ConfigProblem::Clash {
                key: self.gateway_key(),
                other,
                what: format!("both listen at {address}"),
                fix: "use a different port for each".to_owned(),
            }),
            None => Ok(address),
        }
    }

    /// Returns the node's data directory. A relative path starts at the configuration file's directory.
    ///
    /// # Errors
    /// The key is missing, or a variable is not set.
    pub fn data(&self) -> Result<PathBuf, ConfigError> {
        let path = resolved(self.data.as_ref(), &self.data_key()).map_err(|problem| self.error(problem))?;
        Ok(self.file.parent().unwrap_or(Path::new("")).join(path))
    }

    /// Admin address and data directory as the file has them, for comparison between nodes.
    pub(super) fn as_written(&self) -> (Option<String>, Option<String>) {
        let written = |template: &Option<Template>| template.as_ref().map(ToString::to_string);
        (written(&self.admin), written(&self.data))
    }

    fn error(&self, problem: ConfigProblem) -> ConfigError {
        ConfigError { file: self.file.clone(), problem }
    }
}

fn resolved(template: Option<&Template>, key: &str) -> Result<String, ConfigProblem> {
    template.ok_or_else(|| ConfigProblem::Missing { key: key.to_owned() })?.resolve(&process_environment)
}

/// Returns the node's listen address, and its advertised address if it has one.
fn peer_addresses(
    key: &dyn Fn(&str) -> String,
    raw: &RawNode,
    secured: bool,
) -> Result<(Address, Option<Address>), ConfigProblem> {
    let resolved = |name: &str, text: &str| {
        let text = Template::parse(&key(name), text)?.resolve(&process_environment)?;
        let address = Address::parse(&key(name), &text)?;
        if secured || address.is_loopback() {
            return Ok(address);
        }
        Err(ConfigProblem::Unsecured { key: key(name), address: address.to_string() })
    };
    let peer = resolved("peer", &raw.peer)?;
    let advertise = raw.advertise.as_ref().map(|text| resolved("advertise", text)).transpose()?;
    let (called, name) = match &advertise {
        Some(advertise) => (advertise, "advertise"),
        None => (&peer, "peer"),
    };
    if called.is_wildcard() {
        return Err(ConfigProblem::Malformed {
            key: key(name),
            cause: format!("other nodes cannot connect to the wildcard address {called}"),
            allowed: "an address that they can reach, either in peer or in advertise".to_owned(),
        });
    }
    Ok((peer, advertise))
}

/// Without credentials, the HTTP API may listen only on a loopback address.
fn checked_admin(key: &str, text: &str, guarded: bool) -> Result<Address, ConfigProblem> {
    let address = Address::parse(key, text)?;
    if guarded || address.is_loopback() {
        return Ok(address);
    }
    Err(ConfigProblem::Unguarded { key: key.to_owned(), address: address.to_string() })
}
