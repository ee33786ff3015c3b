//! Global transaction identifiers (GTIDs) of MySQL and MariaDB. A [`Gtid`] identifies one transaction, and a
//! [`GtidPosition`] a point in a server's history. Weft uses them to resume capture on another server after a
//! failover.

mod encoding;
mod intervals;
mod mariadb;
mod mysql;
mod set;
mod state;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use rkyv::{Archive, Deserialize, Serialize};

pub(crate) use encoding::decode_tag;
pub use intervals::{Interval, Intervals, NUMBER_MAX};
pub use mariadb::MariaDbGtid;
pub use mysql::{GtidSource, MySqlGtid, TAG_CHARS_MAX, Tag, Uuid};
pub use set::GtidSet;
pub use state::GtidState;

/// Identifies one transaction.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Hash)]
#[rkyv(derive(Debug))]
pub enum Gtid {
    MariaDb(MariaDbGtid),
    /// This is boxed, because it is larger.
    MySql(Box<MySqlGtid>),
}

impl Gtid {
    /// MariaDB's `domain-server_id-sequence`.
    pub const fn mariadb(domain: u32, server_id: u32, sequence: u64) -> Gtid {
        Gtid::MariaDb(MariaDbGtid { domain, server_id, sequence })
    }

    /// Whether a server could have assigned this GTID. One that was deserialized from a frame must be
    /// checked.
    pub(crate) fn is_valid(&self) -> bool {
        match self {
            Gtid::MariaDb(_) => true,
            Gtid::MySql(gtid) => (1..=NUMBER_MAX).contains(&gtid.number) && gtid.source.tag.is_valid(),
        }
    }
}

impl fmt::Display for Gtid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Gtid::MariaDb(gtid) => gtid.fmt(f),
            Gtid::MySql(gtid) => gtid.fmt(f),
        }
    }
}

/// The text is not a GTID or a list of them.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "'{0}' is not a GTID position; write domain-server_id-sequence for MariaDB, or uuid:1-5 or \
     uuid:tag:1-5 for MySQL, and separate several with commas"
)]
pub struct NotAGtid(pub String);

/// A place in a server's history: on MariaDB the newest GTID of each replication domain, on MySQL the
/// set of all GTIDs up to it. One of the two is empty, as a server has one flavour.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct GtidPosition {
    domains: BTreeMap<u32, MariaDbGtid>,
    set: GtidSet,
}

impl GtidPosition {
    /// The newest GTID of each of MariaDB's domains.
    pub fn domains(&self) -> &BTreeMap<u32, MariaDbGtid> {
        &self.domains
    }

    /// MySQL's GTIDs.
    pub fn set(&self) -> &GtidSet {
        &self.set
    }

    pub fn is_empty(&self) -> bool {
        self.domains.is_empty() && self.set.is_empty()
    }

    /// Moves the position past the GTID.
    pub fn advance(&mut self, gtid: &Gtid) {
        match gtid {
            Gtid::MariaDb(gtid) => {
                self.domains.insert(gtid.domain, *gtid);
            }
            Gtid::MySql(gtid) => self.set.advance(gtid),
        }
    }

    /// Moves to the position of `later` in each of its domains, and adds its GTID set.
    pub fn follow(&mut self, later: &GtidPosition) {
        self.domains.extend(&later.domains);
        self.set.unite(&later.set);
    }

    /// Whether a server at this position has everything that one at `other` has: on MariaDB judged by
    /// the sequence numbers in each domain.
    pub fn contains(&self, other: &GtidPosition) -> bool {
        let has = |theirs: &MariaDbGtid| {
            self.domains.get(&theirs.domain).is_some_and(|ours| ours.sequence >= theirs.sequence)
        };
        other.domains.values().all(has) && self.set.contains(&other.set)
    }

    /// Whether a server at this position has the transaction: on MariaDB judged by the sequence number in
    /// its domain.
    pub fn has(&self, gtid: &Gtid) -> bool {
        match gtid {
            Gtid::MariaDb(gtid) => {
                self.domains.get(&gtid.domain).is_some_and(|ours| ours.sequence >= gtid.sequence)
            }
            Gtid::MySql(gtid) => self.set.contains_gtid(gtid),
        }
    }

    /// This position without the transaction and those that directly follow it in its numbering. None if the position does
    /// not have the transaction, or nothing would be left to start a dump from.
    pub fn rewound_to_before(&self, gtid: &Gtid) -> Option<GtidPosition> {
        let mut before = self.has(gtid).then(|| self.clone())?;
        match gtid {
            Gtid::MariaDb(gtid) => {
                let sequence = gtid.sequence.checked_sub(1).filter(|sequence| *sequence > 0)?;
                before.domains.insert(gtid.domain, MariaDbGtid { sequence, ..*gtid });
            }
            Gtid::MySql(gtid) => {
                let (_, numbers) = self.set.sources().find(|(source, _)| **source == gtid.source)?;
                let last = numbers.iter().find(|interval| interval.last >= gtid.number)?.last;
                let mut later = GtidSet::default();
                later.add(&gtid.source, Interval::new(gtid.number, last)?);
                before.set.subtract(&later);
            }
        }
        Some(before).filter(|before| !before.is_empty())
    }

    /// The part of this position in the domains, or from the servers, that `other` also has.
    pub fn shared_with(&self, other: &GtidPosition) -> GtidPosition {
        let domains = self.domains.iter().filter(|(domain, _)| other.domains.contains_key(domain));
        GtidPosition {
            domains: domains.map(|(domain, gtid)| (*domain, *gtid)).collect(),
            set: self.set.of_sources_in(&other.set),
        }
    }

    /// What a server at `other` lacks to reach this position: on MariaDB the newest GTID of each domain, and
    /// on MySQL all missing GTIDs.
    pub fn beyond(&self, other: &GtidPosition) -> GtidPosition {
        let mut set = self.set.clone();
        set.subtract(&other.set);
        let lacked = self.domains.iter().filter(|(_, gtid)| !other.has(&Gtid::MariaDb(**gtid)));
        GtidPosition { domains: lacked.map(|(domain, gtid)| (*domain, *gtid)).collect(), set }
    }

    /// Whether a server that is at this position now can have been at `before` earlier. Sequences of
    /// MariaDB rise for each server id of a domain; between server ids they need not where GTIDs are
    /// not strict.
    pub fn can_follow(&self, before: &GtidPosition) -> bool {
        let rose = |before: &MariaDbGtid| {
            self.domains
                .get(&before.domain)
                .is_some_and(|now| now.server_id != before.server_id || now.sequence >= before.sequence)
        };
        before.domains.values().all(rose) && self.set.contains(&before.set)
    }
}

impl From<GtidSet> for GtidPosition {
    fn from(set: GtidSet) -> GtidPosition {
        GtidPosition { set, ..GtidPosition::default() }
    }
}

impl fmt::Display for GtidPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut comma = "";
        for gtid in self.domains.values() {
            write!(f, "{comma}{gtid}")?;
            comma = ",";
        }
        if self.set.is_empty() { Ok(()) } else { write!(f, "{comma}{}", self.set) }
    }
}

impl FromStr for GtidPosition {
    type Err = NotAGtid;

    fn from_str(text: &str) -> Result<GtidPosition, NotAGtid> {
        let mut position = GtidPosition::default();
        for part in text.split(',').filter(|part| !part.trim().is_empty()) {
            if part.contains(':') {
                position.set.add_text(part)?;
            } else {
                position.advance(&Gtid::MariaDb(part.parse()?));
            }
        }
        Ok(position)
    }
}
