//! The state that a node announces to all others, and its encoding as gossip's pairs of keys and values.

use std::collections::BTreeMap;

use crate::cluster::site::Reach;
use crate::common::formats::Formats;
use crate::common::scn::Scn;

const LOAD: &str = "load";
const CONFIG: &str = "config";
const FORMATS: &str = "formats";
/// The value of [`FORMATS`] in this release. Release e7a59f37 does not send the key.
const FORMATS_VERSION: &str = "2";
const SOURCE: &str = "source:";
const UNKNOWN: &str = "-";

/// A node's role for an instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Role {
    /// The node serves the instance: it captures it and applies changes to it.
    Master,
    /// The node copies the serving node's history.
    Follower,
}

/// A node's role for an instance, and how much of the instance's history it has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InstanceHolding {
    pub role: Role,
    /// The newest and oldest SCN in the node's event buffer. Both are [`Scn::ZERO`] while the buffer is
    /// empty.
    pub newest: Scn,
    pub oldest: Scn,
    /// How well the node could serve the instance, or `None` if it reports nothing about that.
    pub reach: Option<Reach>,
}

/// The state that a node announces about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeAnnouncement {
    /// The state for each instance, by its full name, such as `sh.main`.
    pub sources: BTreeMap<String, InstanceHolding>,
    /// CPU time that the node uses, in percent of one core.
    pub load_percent: u32,
    /// The digest of the configuration that the node runs, or 0 if it has none yet.
    pub config: u64,
    /// The newest formats that it can read.
    pub formats: Formats,
}

impl NodeAnnouncement {
    /// Encodes the announcement as pairs of keys and values.
    pub fn to_pairs(&self) -> BTreeMap<String, String> {
        let sources = self.sources.iter().map(|(name, InstanceHolding { role, newest, oldest, reach })| {
            let role = match role {
                Role::Master => "master",
                Role::Follower => "follower",
            };
            let reach = reach.map_or_else(|| UNKNOWN.to_owned(), |reach| reach.to_string());
            (format!("{SOURCE}{name}"), format!("{role} {newest} {oldest} {reach}"))
        });
        let own = [(LOAD, self.load_percent.to_string()), (CONFIG, self.config.to_string())];
        let formats = (self.formats == Formats::Current).then(|| (FORMATS, FORMATS_VERSION.to_owned()));
        let own = own.into_iter().chain(formats);
        sources.chain(own.map(|(key, value)| (key.to_owned(), value))).collect()
    }

    /// Decodes the pairs of another node. Unknown keys and unreadable values are skipped, because a newer
    /// release may add keys, or append fields to a value.
    pub fn from_pairs<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> NodeAnnouncement {
        let mut announcement = NodeAnnouncement::default();
        for (key, value) in pairs {
            if let Some(name) = key.strip_prefix(SOURCE) {
                announcement.sources.extend(holding(value).map(|holding| (name.to_owned(), holding)));
            } else if key == LOAD {
                announcement.load_percent = value.parse().unwrap_or_default();
            } else if key == FORMATS {
                announcement.formats = Formats::Current;
            } else if key == CONFIG {
                announcement.config = value.parse().unwrap_or_default();
            }
        }
        announcement
    }
}

fn holding(text: &str) -> Option<InstanceHolding> {
    let mut words = text.split(' ');
    let role = match words.next()? {
        "master" => Role::Master,
        "follower" => Role::Follower,
        _ => return None,
    };
    let (newest, oldest) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    let reach = words.next().and_then(|word| word.parse().ok());
    Some(InstanceHolding { role, newest, oldest, reach })
}
