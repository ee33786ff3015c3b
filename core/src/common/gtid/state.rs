//! The complete record of which transactions a binlog has contained. On MariaDB that is more than a GTID
//! position, and corresponds to `gtid_binlog_state`.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::{Gtid, GtidPosition, MariaDbGtid, NotAGtid};

/// A position, and on MariaDB the newest sequence of each server in each domain, as in `gtid_binlog_state`: a promoted
/// replica gives the numbers that it lacks to other transactions, and the position alone does not tell them apart.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct GtidState {
    position: GtidPosition,
    /// By domain and server id.
    written: BTreeMap<(u32, u32), u64>,
}

impl GtidState {
    pub fn position(&self) -> &GtidPosition {
        &self.position
    }

    pub fn advance(&mut self, gtid: &Gtid) {
        self.position.advance(gtid);
        if let Gtid::MariaDb(MariaDbGtid { domain, server_id, sequence }) = *gtid {
            let newest = self.written.entry((domain, server_id)).or_default();
            *newest = sequence.max(*newest);
        }
    }

    pub fn has(&self, gtid: &Gtid) -> bool {
        match gtid {
            Gtid::MariaDb(gtid) => self
                .written
                .get(&(gtid.domain, gtid.server_id))
                .is_some_and(|newest| *newest >= gtid.sequence),
            Gtid::MySql(_) => self.position.has(gtid),
        }
    }

    /// Applies changes to the server's GTIDs that no transaction made, as the start of its next binlog file
    /// shows them. On MySQL, `gtid_purged` may have been set, and on MariaDB, domains may have been deleted.
    pub fn meet(&mut self, head: &GtidState) {
        self.position.set.unite(&head.position.set);
        self.position.domains.retain(|domain, _| head.position.domains.contains_key(domain));
        self.written.retain(|(domain, _), _| head.position.domains.contains_key(domain));
    }

    /// The MariaDB GTIDs. Within each domain, the newest comes last.
    pub fn list(&self) -> impl Iterator<Item = MariaDbGtid> {
        self.position.domains.values().flat_map(|newest| {
            let of_domain = self.written.range((newest.domain, 0)..=(newest.domain, u32::MAX));
            let all = of_domain.map(|(&(domain, server_id), &sequence)| MariaDbGtid {
                domain,
                server_id,
                sequence,
            });
            all.filter(move |gtid| gtid != newest).chain([*newest])
        })
    }
}

impl From<GtidPosition> for GtidState {
    fn from(position: GtidPosition) -> GtidState {
        let written = position.domains.values().map(|gtid| ((gtid.domain, gtid.server_id), gtid.sequence));
        GtidState { written: written.collect(), position }
    }
}

impl FromIterator<MariaDbGtid> for GtidState {
    fn from_iter<I: IntoIterator<Item = MariaDbGtid>>(list: I) -> GtidState {
        let mut state = GtidState::default();
        list.into_iter().for_each(|gtid| state.advance(&Gtid::MariaDb(gtid)));
        state
    }
}

impl fmt::Display for GtidState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let listed: Vec<String> = self.list().map(|gtid| gtid.to_string()).collect();
        write!(f, "{}{}", listed.join(","), self.position.set)
    }
}

impl FromStr for GtidState {
    type Err = NotAGtid;

    fn from_str(text: &str) -> Result<GtidState, NotAGtid> {
        if text.is_empty() || text.contains(':') {
            return text.parse::<GtidPosition>().map(GtidState::from);
        }
        text.split(',').map(str::parse::<MariaDbGtid>).collect()
    }
}

impl From<GtidState> for String {
    fn from(state: GtidState) -> String {
        state.to_string()
    }
}

impl TryFrom<String> for GtidState {
    type Error = NotAGtid;

    fn try_from(text: String) -> Result<GtidState, NotAGtid> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sequence_of_another_server_is_another_transaction_and_the_text_keeps_who_was_last() {
        let state: GtidState = "0-2-90,0-1-100,0-2-103,7-9-4,7-1-5".parse().expect("a state");
        assert_eq!(state.position().to_string(), "0-2-103,7-1-5");
        assert!(state.has(&Gtid::mariadb(0, 1, 100)) && !state.has(&Gtid::mariadb(0, 1, 101)));
        for text in ["0-1-100,0-2-103,7-9-4,7-1-5", "3e11fa47-71ca-11e1-9e33-c80aa9429562:1-5:7", ""] {
            assert_eq!(text.parse::<GtidState>().expect("a state").to_string(), text);
        }
    }

    #[test]
    fn a_deleted_domain_is_forgotten() {
        let mut state: GtidState = "0-1-100,7-1-5".parse().expect("a state");
        state.meet(&"0-1-100".parse().expect("a state"));
        assert_eq!(state, "0-1-100".parse().expect("a state"));
    }
}
