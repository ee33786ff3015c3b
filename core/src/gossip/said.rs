//! The state that a node announces to all others, and its encoding as gossip's pairs of keys and values.

use std::collections::BTreeMap;

use crate::formats::Formats;
use crate::scn::Scn;
use crate::site::Reach;

const LOAD: &str = "load";
const CONFIG: &str = "config";
const FORMATS: &str = "formats";
/// The value of [`FORMATS`] in this release. Release e7a59f37 does not send the key.
const FORMATS_VERSION: &str = "2";
const SOURCE: &str = "source:";
const UNKNOWN: &str = "-";

/// What a node is to an instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Role {
    /// It captures the instance and applies what comes into it.
    Master,
    /// It copies the master's history.
    Follower,
}

/// What a node holds of an instance's history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Holding {
    pub role: Role,
    /// Newest and oldest SCN in its event buffer; both [`Scn::ZERO`] while that is empty.
    pub newest: Scn,
    pub oldest: Scn,
    /// How well it could serve the instance; None: it did not look.
    pub reach: Option<Reach>,
}

/// What a node says of itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeAnnouncement {
    /// By the instances' full names, for example `sh.main`.
    pub sources: BTreeMap<String, Holding>,
    /// CPU time that the node uses, in percent of one core.
    pub load_percent: u32,
    /// Digest of the configuration that it runs; 0: none yet.
    pub config: u64,
    /// The newest formats that it can read.
    pub formats: Formats,
}

impl NodeAnnouncement {
    /// The pairs, each key once.
    pub fn to_pairs(&self) -> BTreeMap<String, String> {
        let sources = self.sources.iter().map(|(name, Holding { role, newest, oldest, reach })| {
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

    /// Reads the pairs of another node. What is not known here, or cannot be read, is skipped: a newer
    /// release may say more, and puts it behind what there is.
    pub fn from_pairs<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> NodeAnnouncement {
        let mut said = NodeAnnouncement::default();
        for (key, value) in pairs {
            if let Some(name) = key.strip_prefix(SOURCE) {
                said.sources.extend(holding(value).map(|holding| (name.to_owned(), holding)));
            } else if key == LOAD {
                said.load_percent = value.parse().unwrap_or_default();
            } else if key == FORMATS {
                said.formats = Formats::Current;
            } else if key == CONFIG {
                said.config = value.parse().unwrap_or_default();
            }
        }
        said
    }
}

fn holding(text: &str) -> Option<Holding> {
    let mut words = text.split(' ');
    let role = match words.next()? {
        "master" => Role::Master,
        "follower" => Role::Follower,
        _ => return None,
    };
    let (newest, oldest) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    let reach = words.next().and_then(|word| word.parse().ok());
    Some(Holding { role, newest, oldest, reach })
}
