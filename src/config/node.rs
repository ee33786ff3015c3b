//! Nodes: the processes that run Weft.

use std::path::{Path, PathBuf};

use super::address::Address;
use super::error::{ConfigError, ConfigProblem};
use super::raw::RawNode;
use super::template::{Template, process_environment};

/// A node, checked.
#[derive(Debug, Clone)]
pub struct Node {
    pub id: String,
    pub site: String,
    /// Where it listens for other nodes. Every node uses it, so its variables are resolved at once.
    pub peer: Address,
    /// Where other nodes call it, if not there.
    advertise: Option<Address>,
    /// What it fails together with: a rack, a power feed. Empty: nothing else.
    pub zone: String,
    /// Admin HTTP asks for credentials.
    guarded: bool,
    file: PathBuf,
    /// A node needs neither of another one.
    admin: Option<Template>,
    data: Option<Template>,
}

/// What the rest of the file says of every node.
pub(super) struct NodeDefaults<'a> {
    /// Where a node is that does not say it itself.
    pub zone_of_site: Option<&'a str>,
    /// Nodes prove to each other that they belong together.
    pub secured: bool,
    /// Admin HTTP asks for credentials.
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
        };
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

    /// Where other nodes call it.
    pub fn called_at(&self) -> &Address {
        self.advertise.as_ref().unwrap_or(&self.peer)
    }

    /// Key of that address.
    pub(super) fn called_at_key(&self) -> String {
        let name = if self.advertise.is_some() { "advertise" } else { "peer" };
        format!("sites.{}.nodes.{}.{name}", self.site, self.id)
    }

    /// The host that it runs on, by which two nodes are known to share a machine; None: behind a tunnel that
    /// ends at the machines of those who call.
    pub(super) fn machine(&self) -> Option<&str> {
        let address = self.called_at();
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

    /// Where it listens for admin HTTP.
    ///
    /// # Errors
    /// It is not there; a variable that is not set, or holds an address that must not be used.
    pub fn admin(&self) -> Result<Address, ConfigError> {
        let key = self.admin_key();
        resolved(self.admin.as_ref(), &key)
            .and_then(|text| checked_admin(&key, &text, self.guarded))
            .map_err(|problem| self.error(problem))
    }

    /// Its data directory; a relative one begins at the configuration file's directory.
    ///
    /// # Errors
    /// It is not there, or a variable that is not set.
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

/// Where the node listens for others, and where they call it if that is elsewhere.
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

/// Without credentials, admin HTTP is for programs of the same machine only.
fn checked_admin(key: &str, text: &str, guarded: bool) -> Result<Address, ConfigProblem> {
    let address = Address::parse(key, text)?;
    if guarded || address.is_loopback() {
        return Ok(address);
    }
    Err(ConfigProblem::Unguarded { key: key.to_owned(), address: address.to_string() })
}
